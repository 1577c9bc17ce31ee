package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// What a leader does when disks run short: it refuses new claims, before they are in the
// log. The state machine must never depend on a disk.

const roomEvery = 500 * time.Millisecond

func (n *Node) space() storage.Space {
	if n.cfg.space != nil {
		return n.cfg.space()
	}
	return n.store.Space()
}

// roomOf returns what a node tells the others about its disk.
func roomOf(space storage.Space) peerpb.Room {
	switch {
	case space.Short():
		return peerpb.Room_ROOM_SHORT
	case space.Tight():
		return peerpb.Room_ROOM_TIGHT
	}
	return peerpb.Room_ROOM_AMPLE
}

// roomWanted reports whether the disk of any node is tight.
func (n *Node) roomWanted() bool { return n.space().Tight() || n.view().RoomWanted() }

// watchRoom posts the facts about this node's disk, and which disks block writes.
func (n *Node) watchRoom(ctx context.Context) {
	var stuck snapshotWatch
	for was := false; !beat(ctx, roomEvery); {
		refused := n.facts.snapshotRefused.Swap(false)
		n.SetWarnings("snapshot", stuck.warnings(n.store.States.SnapshotLackedRoom() || refused, n.fsm.reached.Load())...)
		space := n.space()
		switch {
		case space.Short() && !was:
			n.log.Warn("the disk is nearly full: only the reserve is left", "free", space.Free, "reserve", space.Reserve())
		case was && !space.Short():
			n.log.Info("the disk has free space again", "free", space.Free)
		}
		was = space.Short()
		n.facts.disk.post(diskFacts{
			room: roomIn[roomOf(space)], almostShort: space.Free <= space.Reserve()*5/4,
			full: !n.diskRoom(), lacksSnapshot: stuck.stuck,
		})
		n.facts.disks.post(n.view().Disks())
	}
}

// snapshotLacksRoom is the kind of the warning of a snapshotWatch.
const snapshotLacksRoom = "snapshot_lacks_room"

// snapshotWatch knows whether this node cannot catch up, because the leader's snapshot does
// not fit. Between two tries its disk may look as if it had room.
type snapshotWatch struct {
	stuck bool
	index uint64 // the last entry that was applied then
}

// warnings returns one from a try that lacked room until the node has got further.
func (w *snapshotWatch) warnings(lackedRoom bool, index uint64) []idem.Warning {
	w.stuck = lackedRoom || w.stuck && index == w.index
	w.index = index
	if !w.stuck {
		return nil
	}
	return []idem.Warning{{
		Kind: snapshotLacksRoom, Summary: "too little space to catch up",
		Detail: "the node needs a snapshot from the leader, which does not fit beside its own state",
		Remedy: "free space on that disk or enlarge it, to three times the size of the state",
	}}
}

// shortOfRoom names the nodes whose disks keep this leader from granting new claims, or
// returns "".
func (n *Node) shortOfRoom() string {
	short := n.facts.disks.get().Short
	if short == "" && n.space().Short() {
		return n.cfg.NodeID
	}
	return short
}

// commitWithoutClaims is commit while the disks of the nodes in short are nearly full.
// All earlier entries are applied, so the state says which commands would add records.
// Once they are full, it refuses all that they would not take.
func (n *Node) commitWithoutClaims(ctx context.Context, term uint64, batch []*proposal, short string) outcome {
	cmds := commandsOf(batch)
	d := &fsm.Decision{Results: make([]fsm.Result, len(cmds))}
	e := &fsm.Entry{LeaseTerm: term}
	var places []int
	refusal := fsm.Result{
		Code: idem.CodeUnavailable, RetryAfter: retryAfter,
		Detail: "the disk is nearly full on " + short + ": new keys are refused until records expire or space is freed; commits and replays go on",
	}
	full := n.fullDisks()
	if full != "" {
		refusal.Detail = full
	}
	n.fsm.read(func(m *fsm.Machine) {
		d.Index, d.Time, d.Lease = m.Index(), n.clock.estimate(m.Now()), m.Moment().Lease
		for i, c := range cmds {
			if full != "" && !storage.PassesFullDisk(c) || m.NeedsRoom(c, d.Time) {
				d.Results[i] = refusal
			} else {
				e.Commands, places = append(e.Commands, c), append(places, i)
			}
		}
	})
	if len(places) == 0 {
		if !slices.ContainsFunc(batch, (*proposal).reads) {
			return outcome{fate: committed, decision: d}
		}
		e.Commands = []*fsm.Command{{Op: fsmpb.Op_OP_TICK}} // strong reads need an entry
	}
	o := n.appendEntry(ctx, e)
	if o.fate == committed {
		for from, to := range places {
			d.Results[to] = o.decision.Results[from]
		}
		o.decision.Results = d.Results
	}
	return o
}

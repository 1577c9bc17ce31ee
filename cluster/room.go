package cluster

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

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

// room returns what this node tells the others about its disk.
func (n *Node) room() peerpb.Room {
	switch space := n.space(); {
	case space.Short():
		return peerpb.Room_ROOM_SHORT
	case space.Tight():
		return peerpb.Room_ROOM_TIGHT
	}
	return peerpb.Room_ROOM_AMPLE
}

// roomWanted reports whether the disk of any node is tight.
func (n *Node) roomWanted() bool {
	return n.space().Tight() || slices.ContainsFunc(n.servers(), func(s raft.Server) bool {
		h, answers := n.peers.last(string(s.ID))
		room := h.pong.GetRoom()
		return answers && !h.missed && (room == peerpb.Room_ROOM_TIGHT || room == peerpb.Room_ROOM_SHORT)
	})
}

// watchRoom notes whether a majority has room. If it has, a leader that runs short hands
// over: one small disk must not stop the cluster.
func (n *Node) watchRoom(ctx context.Context) {
	var stuck snapshotWatch
	for was := false; !beat(ctx, roomEvery); {
		n.SetWarnings("snapshot", stuck.warnings(n.store.States.SnapshotLackedRoom(), n.fsm.reached.Load())...)
		space := n.space()
		switch {
		case space.Short() && !was:
			n.log.Warn("the disk is nearly full: only the reserve is left", "free", space.Free, "reserve", space.Reserve())
		case was && !space.Short():
			n.log.Info("the disk has room again", "free", space.Free)
		}
		was = space.Short()
		short, ample := n.countRoom()
		n.shortVoters.Store(strings.Join(short, ", "))
		if space.Tight() && len(short) == 0 && n.leads() == nil {
			n.yieldTo(ctx, ample)
		}
		if !n.diskRoom() && n.leads() == nil {
			n.yieldWhenFull(ctx)
		}
	}
}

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
		Kind: "snapshot_lacks_room", Summary: "no room to catch up",
		Detail: "the node needs a snapshot from the leader, which does not fit beside its own state",
		Remedy: "free space on that disk or enlarge it, to three times the size of the state",
	}}
}

// countRoom returns the voters that are short of room, if there is no majority without
// them, and those that have plenty.
func (n *Node) countRoom() (short []string, ample []raft.Server) {
	servers, able := n.servers(), 0
	for _, s := range servers {
		h, answers := n.peers.last(string(s.ID))
		room := h.pong.GetRoom()
		if string(s.ID) == n.cfg.NodeID {
			room, answers = n.room(), true
		}
		switch {
		case s.Suffrage != raft.Voter || !answers || h.missed:
		case room == peerpb.Room_ROOM_SHORT:
			short = append(short, string(s.ID))
		case room == peerpb.Room_ROOM_AMPLE:
			ample = append(ample, s)
			fallthrough
		default:
			able++
		}
	}
	if able > voters(servers)/2 {
		short = nil
	}
	return short, ample
}

// yieldTo hands over to one of the voters that have plenty of room. It does so a little
// before this node would refuse claims.
func (n *Node) yieldTo(ctx context.Context, ample []raft.Server) {
	if space := n.space(); space.Free > space.Reserve()*5/4 {
		return
	}
	to := slices.DeleteFunc(n.responsive(n.staying(ample)), func(s raft.Server) bool {
		pong, _ := n.peers.ping(ctx, s) // the last one may be two seconds old
		return pong.GetRoom() != peerpb.Room_ROOM_AMPLE
	})
	if len(to) == 0 {
		return
	}
	if err := n.transferTo(ctx, to); err != nil {
		n.log.Warn("leadership could not be handed to a node with more room", "error", err)
	}
}

// refusesClaims describes, from the replies of the servers, that the leader refuses new
// claims. It returns "" if it does not.
func refusesClaims(servers []raft.Server, pongs []*peerpb.Pong, leader string) string {
	var short []string
	able := 0
	for i, s := range servers {
		switch {
		case s.Suffrage != raft.Voter || pongs[i] == nil:
		case pongs[i].Room == peerpb.Room_ROOM_SHORT:
			short = append(short, string(s.ID))
		default:
			able++
		}
	}
	if len(short) == 0 || able > voters(servers)/2 && !slices.Contains(short, leader) {
		return ""
	}
	return "the disk is nearly full on " + strings.Join(short, ", ")
}

// shortOfRoom names the nodes whose disks keep this leader from granting new claims, or
// returns "".
func (n *Node) shortOfRoom() string {
	short, _ := n.shortVoters.Load().(string)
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
		Detail: "the disk is nearly full on " + short + ": new keys are refused until records expire or room is made; commits and replays go on",
	}
	full := n.fullDisks()
	if full != "" {
		refusal.Detail = fullDiskText(full)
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

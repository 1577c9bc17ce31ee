package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

// What a leader does when disks run short: it refuses new claims, before they are in the
// log. The state machine must never depend on a disk.

const diskSpaceCheckEvery = 500 * time.Millisecond

func (n *Node) diskSpace() storage.Space {
	if n.cfg.space != nil {
		return n.cfg.space()
	}
	return n.store.Space()
}

// freeSpaceLevelToProto returns what a node reports to the others about its disk.
func freeSpaceLevelToProto(space storage.Space) peerpb.Room {
	switch {
	case space.Short():
		return peerpb.Room_ROOM_SHORT
	case space.Tight():
		return peerpb.Room_ROOM_TIGHT
	}
	return peerpb.Room_ROOM_AMPLE
}

func (n *Node) isAnyDiskLowOnSpace() bool {
	return n.diskSpace().Tight() || n.healthView().IsAnyDiskLowOnSpace()
}

// watchDiskSpace posts the facts about this node's disk, and which disks block writes.
func (n *Node) watchDiskSpace(ctx context.Context) {
	var stuck snapshotDoesNotFitTracker
	for was := false; !sleep.UntilBoundary(ctx, diskSpaceCheckEvery); {
		refused := n.facts.snapshotRefused.Swap(false)
		n.SetWarnings("snapshot",
			stuck.updateWarnings(n.store.States.SnapshotLackedRoom() || refused, n.fsm.Index())...)
		space := n.diskSpace()
		switch {
		case space.Short() && !was:
			n.log.Warn("the disk is nearly full: only the reserve is left", "free", space.Free, "reserve", space.Reserve())
		case was && !space.Short():
			n.log.Info("the disk has free space again", "free", space.Free)
		}
		was = space.Short()
		n.facts.disk.Set(diskSpaceFacts{
			freeSpace: freeSpaceFromProto[freeSpaceLevelToProto(space)], almostNearlyFull: space.Free <= space.Reserve()*5/4,
			full: !n.hasDiskSpace(), lacksSnapshot: stuck.stuck,
		})
		n.facts.blockingDisks.Set(n.healthView().BlockingDisks())
	}
}

// snapshotSpaceWarningKind is the kind of the warning of a snapshotDoesNotFitTracker.
const snapshotSpaceWarningKind = "snapshot_lacks_room"

// snapshotDoesNotFitTracker knows whether this node cannot catch up, because the leader's snapshot does
// not fit. Between two tries its disk may seem to have enough free space.
type snapshotDoesNotFitTracker struct {
	stuck bool
	index uint64 // the last entry that was applied then
}

// updateWarnings returns a warning from the time that a snapshot did not fit until the node has applied more.
func (t *snapshotDoesNotFitTracker) updateWarnings(lackedSpace bool, index uint64) []idem.Warning {
	t.stuck = lackedSpace || t.stuck && index == t.index
	t.index = index
	if !t.stuck {
		return nil
	}
	return []idem.Warning{{
		Kind: snapshotSpaceWarningKind, Summary: "too little space to catch up",
		Detail: "the node needs a snapshot from the leader, which does not fit beside its own state",
		Remedy: "free space on that disk or enlarge it, to three times the size of the state",
	}}
}

// nodesWithNearlyFullDisks names the nodes whose disks keep this leader from granting new claims, or
// returns "".
func (n *Node) nodesWithNearlyFullDisks() string {
	short := n.facts.blockingDisks.Get().NearlyFull
	if short == "" && n.diskSpace().Short() {
		return n.cfg.NodeID
	}
	return short
}

func isForgetStep(c *fsm.Command) bool { return c.GetOp() == fsmpb.Op_OP_FORGET && c.Key == "" }

// appendBatchRefusingNewClaims is appendBatch while the disks of the nodes in short are nearly full.
// All earlier entries are applied (entryGoesAlone), so the state says which commands would add records.
// Once the disks are full, it refuses every command that a full disk would not store.
func (n *Node) appendBatchRefusingNewClaims(
	ctx context.Context, term uint64, batch []*proposal.Proposal, short string,
) proposal.Pending {
	cmds := proposal.CommandsOfBatch(batch)
	d := &fsm.Decision{Results: make([]fsm.Result, len(cmds))}
	e := &fsm.Entry{LeaseTerm: term}
	var positions []int

	refusal := fsm.Result{
		Code: idem.CodeUnavailable, RetryAfter: proposal.RetryAfter,
		Detail: "the disk is nearly full on " + short + ": " +
			"new keys are refused until records expire or space is freed; commits and replays go on",
	}
	whyFull := n.describeFullDisks()
	if whyFull != "" {
		refusal.Detail = whyFull
	}

	forgetMustWait := slices.ContainsFunc(cmds, isForgetStep) && !n.store.States.HasSpaceToForget(n.diskSpace())

	n.fsm.Read(func(m *fsm.Machine) {
		d.Index, d.Time, d.Lease = m.Index(), n.clock.EstimateNow(m.Now()), m.Moment().Lease
		for i, c := range cmds {
			if whyFull != "" && !storage.PassesFullDisk(c) || m.NeedsRoom(c, d.Time) {
				d.Results[i] = refusal
			} else if forgetMustWait && isForgetStep(c) {
				d.Results[i] = fsm.Result{
					Code: idem.CodeUnavailable, RetryAfter: proposal.RetryAfter,
					Detail: "the disk is nearly full on " + short + ", and the space of the keys that were just forgotten " +
						"is not free yet: retry, and if this lasts, free some space there first",
				}
			} else {
				e.Commands, positions = append(e.Commands, c), append(positions, i)
			}
		}
	})

	if len(positions) == 0 {
		if !slices.ContainsFunc(batch, (*proposal.Proposal).IncludesStrongRead) {
			return proposal.AtOnce(proposal.Outcome{Fate: proposal.Committed, Decision: d})
		}
		e.Commands = []*fsm.Command{{Op: fsmpb.Op_OP_TICK}} // strong reads need an entry
	}
	return n.stampAndAppendEntry(ctx, e).WithResultsAt(positions, d.Results)
}

package cluster

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/clock"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
)

// clock.Log reads no disk. Until it has an anchor, the node tells it at which time the log ends.

// nextTimestamp is clock.Log.NextTimestamp for this node's log. It logs a jump of log time.
func (n *Node) nextTimestamp() (stamp fsm.Time, at time.Time, ok bool) {
	if anchored, _ := n.clock.IsAnchored(); anchored {
		return n.clock.NextTimestamp(n.fsm.Moment().Time)
	}

	last := n.lastEntryTime()
	stamp, at, ok = n.clock.NextTimestamp(last)
	if jump := stamp.Sub(last); ok && last != 0 && jump > longestUnloggedJump {
		n.log.Warn("log time jumps to the median of the clocks, and every key ages by as much",
			"by", clock.FormatDifference(jump), "from", idem.Timestamp(last.Std()), "to", idem.Timestamp(stamp.Std()))
	}
	return stamp, at, ok
}

// lastEntryTime returns the log time at which the data ends. After a crash, the state is behind the log.
func (n *Node) lastEntryTime() fsm.Time {
	var logged fsm.Time
	for index, found := n.lastStoredLogIndex(), false; !found && index > n.fsm.Index(); index-- {
		var l raft.Log
		// The store itself reports an entry that it cannot read. An entry with extensions
		// stands in for the last one of a snapshot, and has no time.
		if n.store.Logs.GetLog(index, &l) != nil || len(l.Extensions) > 0 {
			break
		}
		logged, found = archive.EntryTime(&l)
	}
	return max(logged, n.fsm.Moment().Time)
}

// nodeAsClockHost implements clock.Host.
type nodeAsClockHost struct{ *Node }

func (n nodeAsClockHost) IsLeader() bool                  { return n.isLeader() }
func (n nodeAsClockHost) CheckIsEstablishedLeader() error { return n.checkIsEstablishedLeader() }
func (n nodeAsClockHost) LastEntryTime() fsm.Time         { return n.lastEntryTime() }

func (n nodeAsClockHost) LeadersPong() *peerpb.Pong {
	leader := n.followedLeader().Leader
	if leader == "" || !n.peers.isResponding(leader) {
		return nil
	}
	last, _ := n.peers.lastPong(leader)
	return last.pong
}

const longestUnloggedJump = time.Minute

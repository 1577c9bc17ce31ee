package cluster

import (
	"context"
	"time"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/sleep"
)

// How each node frees space on its disk: it truncates the log, and purges and compacts the state.

const (
	logTruncationEvery  = 500 * time.Millisecond
	purgeEvery          = 2 * time.Second
	minRecordsToCompact = 10_000 // swept records that are worth a compaction

	// The space of forgotten keys is freed in rounds, with pauses unless the disk is low on space.
	forgottenKeysRound = 10 * time.Second
	forgottenKeysPause = 30 * time.Second
)

// runLogTruncation keeps the log within its limit of bytes.
func (n *Node) runLogTruncation(ctx context.Context) {
	for !sleep.UntilBoundary(ctx, logTruncationEvery) {
		n.store.MeasureCompaction()
		n.retainLogForPeersAndArchive()
		var unmarked error // raft has logged it
		err := n.store.BoundLog(n.diskSpace(), func() { unmarked = proposal.AwaitFuture(ctx, n.raft.Load().Snapshot()) })
		if err != nil {
			n.log.Warn("cannot truncate the Raft log", "error", err)
		}
		if err != nil || unmarked != nil {
			_ = sleep.For(ctx, purgeEvery)
		}
	}
}

// retainLogForPeersAndArchive keeps the entries that other members or the archive lack.
func (n *Node) retainLogForPeersAndArchive() {
	n.store.KeepLog(append(n.peerLogIndexes(), n.archiver.neededLogIndexes()...), n.fsm.Moment().Time, n.diskSpace())
}

// peerLogIndexes returns, for each other member, the index of an entry that it certainly has, or 0. The
// witness remembers that across a restart of this node.
func (n *Node) peerLogIndexes() (held []uint64) {
	instances := n.id.Get().Instances
	for _, s := range n.peers.otherServers() {
		id := string(s.ID)
		index := n.rollback.Witness().HighestIndexOfNode(id, instances[id])
		if h, known := n.peers.lastPong(id); known && h.pong.LogIndex > 0 {
			index = min(index, h.pong.LogIndex) // after a snapshot its state is ahead of its log
		}
		held = append(held, index)
	}
	return held
}

// runPurgeAndCompaction removes from the state's files what the state machine has deleted.
func (n *Node) runPurgeAndCompaction(ctx context.Context) {
	var throttle purgeThrottle
	states := n.store.States
	var peakRecords int64 // records since the last compaction
	var nextForgottenRound time.Time
	// Nobody knows what was swept before the start.
	compact := n.diskSpace().Short()

	for !sleep.UntilBoundary(ctx, purgeEvery) {
		var records int64
		var backlog bool // a compaction now would rewrite records that are about to go
		n.fsm.Read(func(m *fsm.Machine) {
			due, ok := m.NextDue()
			records, backlog = m.RecordCount(), ok && due.Add(purgeEvery) < m.Now()
		})
		peakRecords = max(peakRecords, records)

		began, lowOnSpace := time.Now(), n.diskSpace().Tight()
		var err error
		due := states.PurgeDue()
		_, requested := states.PurgeBacklog()
		if allowed := throttle.canPurge(began, states.Written(), requested); due && (allowed || lowOnSpace) {
			err = states.Purge(ctx)
			throttle.recordPurge(began, time.Now(), states.Written(), states.FlushCost())
		}

		if err == nil && (lowOnSpace || began.After(nextForgottenRound)) {
			var found bool
			if found, err = states.CompactForgotten(ctx, forgottenKeysRound); found {
				nextForgottenRound = time.Now().Add(forgottenKeysPause)
			}
		}

		compact = compact || hasShrunkEnoughToCompact(peakRecords, records, lowOnSpace || n.facts.outgrowsDisk.Load())
		if compact && err == nil && (lowOnSpace || !backlog) {
			if err = states.Compact(ctx); err == nil {
				peakRecords, compact = records, false
			}
		}

		if err != nil && ctx.Err() == nil {
			n.log.Warn("deleted data cannot be removed from the disk yet", "error", err)
		}
	}
}

// hasShrunkEnoughToCompact reports whether the state has shrunk by so much that all its files
// should be rewritten. While new records replace the old ones, pebble does that itself.
func hasShrunkEnoughToCompact(most, records int64, lowOnSpace bool) bool {
	gone := most - records
	return gone >= minRecordsToCompact && (gone >= most/2 || lowOnSpace && gone >= most/20)
}

package cluster

import (
	"context"
	"time"

	"github.com/onced/onced/fsm"
)

// How each node gives room back to its disk.

const (
	boundLogEvery = 500 * time.Millisecond
	purgeEvery    = 2 * time.Second
	compactLeast  = 10_000 // swept records that are worth a compaction
)

// boundLog keeps the log within its bytes.
func (n *Node) boundLog(ctx context.Context) {
	for !beat(ctx, boundLogEvery) {
		n.store.MeasureCompaction()
		n.keepLog()
		var unmarked error // raft has logged it
		err := n.store.BoundLog(n.space(), func() { unmarked = await(ctx, n.raft.Load().Snapshot()) })
		if err != nil {
			n.log.Warn("cannot truncate the Raft log", "error", err)
		}
		if err != nil || unmarked != nil {
			sleep(ctx, purgeEvery)
		}
	}
}

// keepLog keeps the entries that other members or the archive lack.
func (n *Node) keepLog() {
	n.store.KeepLog(append(n.heldByOthers(), n.archiver.held()...), n.fsm.now().Time, n.space())
}

// heldByOthers returns, for each other member, an entry that it certainly has, or 0. The
// witness remembers that across a restart of this node.
func (n *Node) heldByOthers() (held []uint64) {
	instances := n.id.get().Instances
	for _, s := range n.peers.others() {
		id := string(s.ID)
		index := n.witness.index(id, instances[id])
		if h, heard := n.peers.last(id); heard && h.pong.LogIndex > 0 {
			index = min(index, h.pong.LogIndex) // after a snapshot its state is ahead of its log
		}
		held = append(held, index)
	}
	return held
}

// purgeState removes from the state's files what the state machine has deleted.
func (n *Node) purgeState(ctx context.Context) {
	var pace purgePace
	states := n.store.States
	var most int64 // records since the last compaction
	// Nobody knows what was swept before the start.
	compact := n.space().Short()
	for !beat(ctx, purgeEvery) {
		var records int64
		var backlog bool // a compaction now would rewrite records that are about to go
		n.fsm.read(func(m *fsm.Machine) {
			due, ok := m.NextDue()
			records, backlog = m.RecordCount(), ok && due.Add(purgeEvery) < m.Now()
		})
		most = max(most, records)
		began, tight := time.Now(), n.space().Tight()
		var err error
		due := states.PurgeDue()
		_, requested := states.PurgeBacklog()
		if allowed := pace.allows(began, states.Written(), requested); due && (allowed || tight) {
			err = states.Purge(ctx)
			pace.purged(began, time.Now(), states.Written(), states.FlushCost())
		}
		if compact = compact || worthCompacting(most, records, tight); compact && err == nil && (tight || !backlog) {
			if err = states.Compact(ctx); err == nil {
				most, compact = records, false
			}
		}
		if err != nil && ctx.Err() == nil {
			n.log.Warn("deleted data cannot be removed from the disk yet", "error", err)
		}
	}
}

// worthCompacting reports whether the state has shrunk by so much that all its files
// should be rewritten. While new records replace the old ones, pebble does that itself.
func worthCompacting(most, records int64, tight bool) bool {
	gone := most - records
	return gone >= compactLeast && (gone >= most/2 || tight && gone >= most/20)
}

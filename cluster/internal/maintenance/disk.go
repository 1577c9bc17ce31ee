package maintenance

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

const (
	logTruncationEvery  = 500 * time.Millisecond
	purgeEvery          = 2 * time.Second
	minRecordsToCompact = 10_000 // swept records that are worth a compaction

	// The space of forgotten keys is freed in rounds, with pauses unless the disk is low on space.
	forgottenKeysRound = 10 * time.Second
	forgottenKeysPause = 30 * time.Second
)

// DiskHost is what a Disk needs of its node.
type DiskHost interface {
	DiskSpace() storage.Space
	RetainLog()                     // tells the store which entries other members or the archive lack
	Snapshot(context.Context) error // makes raft take one, and waits for it
	SetWarnings(source string, warnings ...idem.Warning)
}

// Disk frees space on the disk of each node: it truncates the log, and purges and compacts the state.
// It also warns before the state outgrows the disk.
type Disk struct {
	Host        DiskHost
	State       *apply.State
	Store       *storage.Store
	Log         *slog.Logger
	MemoryLimit int64 // bytes; 0: any number

	outgrowsDisk atomic.Bool // posted by WatchGrowth
}

// RunLogTruncation keeps the log within its limit of bytes.
func (d *Disk) RunLogTruncation(ctx context.Context) {
	for !sleep.UntilBoundary(ctx, logTruncationEvery) {
		d.Store.MeasureCompaction()
		d.Host.RetainLog()
		var unmarked error // raft has logged it
		err := d.Store.BoundLog(d.Host.DiskSpace(), func() { unmarked = d.Host.Snapshot(ctx) })
		if err != nil {
			d.Log.Warn("cannot truncate the Raft log", "error", err)
		}
		if err != nil || unmarked != nil {
			_ = sleep.For(ctx, purgeEvery)
		}
	}
}

// RunPurgeAndCompaction removes from the state's files what the state machine has deleted.
func (d *Disk) RunPurgeAndCompaction(ctx context.Context) {
	var throttle purgeThrottle
	states := d.Store.States
	var peakRecords int64 // records since the last compaction
	var nextForgottenRound time.Time
	// Nobody knows what was swept before the start.
	compact := d.Host.DiskSpace().Short()

	for !sleep.UntilBoundary(ctx, purgeEvery) {
		var records int64
		var backlog bool // a compaction now would rewrite records that are about to go
		d.State.Read(func(m *fsm.Machine) {
			due, ok := m.NextDue()
			records, backlog = m.RecordCount(), ok && due.Add(purgeEvery) < m.Now()
		})
		peakRecords = max(peakRecords, records)

		began, lowOnSpace := time.Now(), d.Host.DiskSpace().Tight()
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

		compact = compact || hasShrunkEnoughToCompact(peakRecords, records, lowOnSpace || d.outgrowsDisk.Load())
		if compact && err == nil && (lowOnSpace || !backlog) {
			if err = states.Compact(ctx); err == nil {
				peakRecords, compact = records, false
			}
		}

		if err != nil && ctx.Err() == nil {
			d.Log.Warn("deleted data cannot be removed from the disk yet", "error", err)
		}
	}
}

// hasShrunkEnoughToCompact reports whether the state has shrunk by so much that all its files
// should be rewritten. While new records replace the old ones, pebble does that itself.
func hasShrunkEnoughToCompact(most, records int64, lowOnSpace bool) bool {
	gone := most - records
	return gone >= minRecordsToCompact && (gone >= most/2 || lowOnSpace && gone >= most/20)
}

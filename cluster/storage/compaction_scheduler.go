package storage

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A compaction needs space for a copy of what it reads, and pebble does not check whether there is
// enough. So a compaction is aborted before the disk is full, and pebble deletes what it has written.
// Because that space can be reclaimed at any time, all other writers count it as free.

const (
	// compactionMinFree is the free space at which a compaction is aborted. It is below
	// minFreeForMaintenance, because only compactions free the space of what sweeps have deleted.
	compactionMinFree = 16 << 20
	// compactionRetryDelay is the pause after an aborted compaction. pebble would repeat it at once.
	compactionRetryDelay = 20 * time.Second
	// compactionCleanupTime is how long pebble may take to delete the files of a compaction.
	compactionCleanupTime = time.Second

	compactionCategory vfs.DiskWriteCategory = "pebble-compaction"
)

var errCompactionAborted = fmt.Errorf("a compaction has given its room back: %w", syscall.ENOSPC)

// compactionSpaceUsage counts the output of the running compactions on one disk.
type compactionSpaceUsage struct {
	bytes atomic.Int64
	last  atomic.Pointer[finishedCompaction]
}

type finishedCompaction struct {
	bytes int64
	at    time.Time
}

// reclaimableBytes returns the output of the running compactions, and of the files that pebble is
// about to delete.
func (u *compactionSpaceUsage) reclaimableBytes() uint64 {
	if u == nil {
		return 0
	}
	bytes := u.bytes.Load()
	if last := u.last.Load(); last != nil && time.Since(last.at) < compactionCleanupTime {
		bytes += last.bytes
	}
	return uint64(bytes)
}

// compactionScheduler is a pebble.CompactionScheduler. It runs one compaction at a time, and pauses
// after one that was aborted. Meanwhile pebble still drops the files of deleted spans.
type compactionScheduler struct {
	spaceUsage *compactionSpaceUsage // nil: the output is not counted
	retryDelay time.Duration         // 0: compactionRetryDelay

	written atomic.Int64 // by the running compaction
	aborted atomic.Bool  // the running compaction was aborted

	granting sync.WaitGroup // calls of db

	mu         sync.Mutex // guards all below
	db         pebble.DBForCompaction
	running    bool
	retryTimer *time.Timer // nil: not pausing
	denied     bool        // TrySchedule has refused a compaction, which now waits
	watchers   map[*context.CancelCauseFunc]struct{}
}

// Register implements pebble.CompactionScheduler.
func (c *compactionScheduler) Register(_ int, db pebble.DBForCompaction) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.db = db
}

// Unregister implements pebble.CompactionScheduler.
func (c *compactionScheduler) Unregister() {
	c.mu.Lock()
	c.db = nil
	if c.retryTimer != nil {
		c.retryTimer.Stop()
	}
	c.mu.Unlock()
	c.granting.Wait()
}

// TrySchedule implements pebble.CompactionScheduler.
func (c *compactionScheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.tryMarkRunning() {
		c.denied = true
		return false, nil
	}
	return true, c
}

// tryMarkRunning reports whether a compaction may start, and counts it as running. It needs mu.
func (c *compactionScheduler) tryMarkRunning() bool {
	if c.running || c.retryTimer != nil || c.db == nil {
		return false
	}
	c.running, c.denied = true, false
	return true
}

// Done implements pebble.CompactionGrantHandle.
func (c *compactionScheduler) Done() {
	written := c.written.Swap(0)
	if c.spaceUsage != nil && written > 0 {
		c.spaceUsage.last.Store(&finishedCompaction{written, time.Now()})
		c.spaceUsage.bytes.Add(-written)
	}
	c.mu.Lock()
	c.running = false
	if c.aborted.Swap(false) && c.db != nil {
		c.pauseAfterAbort()
	}
	c.mu.Unlock()
	c.startWaitingCompaction()
}

// pauseAfterAbort cancels the contexts of contextUntilAbort, and allows no compaction for a while. It
// needs mu.
func (c *compactionScheduler) pauseAfterAbort() {
	for cancel := range c.watchers {
		(*cancel)(errCompactionAborted)
	}
	rest := c.retryDelay
	if rest == 0 {
		rest = compactionRetryDelay
	}
	c.retryTimer = time.AfterFunc(rest, func() {
		c.mu.Lock()
		c.retryTimer = nil
		c.mu.Unlock()
		c.startWaitingCompaction()
	})
}

// startWaitingCompaction starts the compaction that waits, if there is one. pebble does not ask again.
func (c *compactionScheduler) startWaitingCompaction() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.tryMarkRunning() {
		db := c.db
		c.granting.Add(1)
		c.mu.Unlock() // pebble's locks come first
		started := db.Schedule(c)
		c.granting.Done()
		c.mu.Lock()
		if started {
			return
		}
		c.running = false
		if !c.denied {
			return
		}
	}
}

// contextUntilAbort returns a context that ends when the next compaction is aborted. pebble prefers
// its own compactions, so one that does not fit would keep a purge waiting for ever.
func (c *compactionScheduler) contextUntilAbort(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watchers == nil {
		c.watchers = map[*context.CancelCauseFunc]struct{}{}
	}
	c.watchers[&cancel] = struct{}{}
	return ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.watchers, &cancel)
		cancel(nil)
	}
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler.
func (c *compactionScheduler) UpdateGetAllowedWithoutPermission() {}

// Started implements pebble.CompactionGrantHandle.
func (c *compactionScheduler) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (c *compactionScheduler) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle.
func (c *compactionScheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// compactionOutputFile is a table that a compaction writes. Unlike other files, it does not wait for
// free space, and it fails once the database is closing: pebble's Close waits for the compaction,
// which can take longer than a process manager waits for the node.
type compactionOutputFile struct {
	vfs.File
	fs *diskFullAwareFS
}

// Write implements vfs.File.
func (f compactionOutputFile) Write(b []byte) (int, error) {
	if f.fs.closing.Load() {
		return 0, pebble.ErrCancelledCompaction
	}
	c := &f.fs.compactions
	usage, err := f.fs.GetDiskUsage(f.fs.dir)
	if err == nil && usage.AvailBytes < compactionMinFree+uint64(len(b)) {
		return 0, c.abortCompaction()
	}
	c.written.Add(int64(len(b)))
	if c.spaceUsage != nil {
		c.spaceUsage.bytes.Add(int64(len(b)))
	}
	n, err := f.File.Write(b)
	if isDiskFullError(err) {
		return n, c.abortCompaction()
	}
	return n, err
}

func (c *compactionScheduler) abortCompaction() error {
	c.aborted.Store(true)
	return errCompactionAborted
}

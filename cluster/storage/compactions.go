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

// A compaction needs room for a copy of what it reads, and asks nobody. So it only borrows
// that room: it gives up before the disk is full, pebble deletes what it has written, and
// until then everybody else counts its output as free.

const (
	// compactionFloor is the free room at which a compaction gives up. It is below upkeepRoom,
	// because only compactions bring back the room of what sweeps have deleted.
	compactionFloor = 16 << 20
	// compactionRest follows a compaction that gave up. pebble would repeat it at once.
	compactionRest = 20 * time.Second
	// returnedWithin is how long pebble may take to delete the files of a compaction.
	returnedWithin = time.Second

	compactionCategory vfs.DiskWriteCategory = "pebble-compaction"
)

var errCompactionGaveUp = fmt.Errorf("a compaction has given its room back: %w", syscall.ENOSPC)

// borrowedRoom counts the output of the running compactions on one disk.
type borrowedRoom struct {
	bytes atomic.Int64
	last  atomic.Pointer[endedCompaction]
}

type endedCompaction struct {
	bytes int64
	at    time.Time
}

// soonFree also counts the files that pebble is about to delete.
func (b *borrowedRoom) soonFree() uint64 {
	if b == nil {
		return 0
	}
	bytes := b.bytes.Load()
	if last := b.last.Load(); last != nil && time.Since(last.at) < returnedWithin {
		bytes += last.bytes
	}
	return uint64(bytes)
}

// compactions is a pebble.CompactionScheduler. It runs one compaction at a time, and rests
// after one that gave up. Meanwhile pebble still drops the files of deleted spans.
type compactions struct {
	borrowed *borrowedRoom // nil: nobody counts
	rest     time.Duration // 0: compactionRest

	written atomic.Int64 // by the running compaction
	gaveUp  atomic.Bool  // the running compaction did

	granting sync.WaitGroup // calls of db

	mu       sync.Mutex // guards all below
	db       pebble.DBForCompaction
	running  bool
	resting  *time.Timer // nil: not resting
	denied   bool        // pebble has asked in vain
	watchers map[*context.CancelCauseFunc]struct{}
}

// Register implements pebble.CompactionScheduler.
func (c *compactions) Register(_ int, db pebble.DBForCompaction) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.db = db
}

// Unregister implements pebble.CompactionScheduler.
func (c *compactions) Unregister() {
	c.mu.Lock()
	c.db = nil
	if c.resting != nil {
		c.resting.Stop()
	}
	c.mu.Unlock()
	c.granting.Wait()
}

// TrySchedule implements pebble.CompactionScheduler.
func (c *compactions) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.begin() {
		c.denied = true
		return false, nil
	}
	return true, c
}

// begin reports whether a compaction may start, and counts it as running. It needs mu.
func (c *compactions) begin() bool {
	if c.running || c.resting != nil || c.db == nil {
		return false
	}
	c.running, c.denied = true, false
	return true
}

// Done implements pebble.CompactionGrantHandle.
func (c *compactions) Done() {
	written := c.written.Swap(0)
	if c.borrowed != nil && written > 0 {
		c.borrowed.last.Store(&endedCompaction{written, time.Now()})
		c.borrowed.bytes.Add(-written)
	}
	c.mu.Lock()
	c.running = false
	if c.gaveUp.Swap(false) && c.db != nil {
		c.beginRest()
	}
	c.mu.Unlock()
	c.grant()
}

// beginRest needs mu.
func (c *compactions) beginRest() {
	for cancel := range c.watchers {
		(*cancel)(errCompactionGaveUp)
	}
	rest := c.rest
	if rest == 0 {
		rest = compactionRest
	}
	c.resting = time.AfterFunc(rest, func() {
		c.mu.Lock()
		c.resting = nil
		c.mu.Unlock()
		c.grant()
	})
}

// grant starts the compaction that waits, if there is one. pebble does not ask again.
func (c *compactions) grant() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.begin() {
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

// untilGivenUp returns a context that ends when the next compaction gives up. pebble prefers
// its own compactions, so one that does not fit would keep a purge waiting for ever.
func (c *compactions) untilGivenUp(ctx context.Context) (_ context.Context, stop func()) {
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
func (c *compactions) UpdateGetAllowedWithoutPermission() {}

// Started implements pebble.CompactionGrantHandle.
func (c *compactions) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (c *compactions) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle.
func (c *compactions) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// compactionOutput is a table that a compaction writes. Unlike other files, it does not wait
// for room.
type compactionOutput struct {
	vfs.File
	fs *files
}

// Write implements vfs.File.
func (f compactionOutput) Write(b []byte) (int, error) {
	c := &f.fs.compactions
	usage, err := f.fs.GetDiskUsage(f.fs.dir)
	if err == nil && usage.AvailBytes < compactionFloor+uint64(len(b)) {
		return 0, c.giveUp()
	}
	c.written.Add(int64(len(b)))
	if c.borrowed != nil {
		c.borrowed.bytes.Add(int64(len(b)))
	}
	n, err := f.File.Write(b)
	if noSpace(err) {
		return n, c.giveUp()
	}
	return n, err
}

func (c *compactions) giveUp() error {
	c.gaveUp.Store(true)
	return errCompactionGaveUp
}

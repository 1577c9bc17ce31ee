package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

// fixedSizeDisk is a disk in memory. Its free space is its size less the files in the folder "state".
type fixedSizeDisk struct {
	vfs.FS
	total     atomic.Int64
	leastFree atomic.Int64 // the least free space that it has reported
}

func newFixedSizeDisk(total int64) *fixedSizeDisk {
	d := &fixedSizeDisk{FS: vfs.NewMem()}
	d.total.Store(total)
	d.leastFree.Store(total)
	return d
}

func (d *fixedSizeDisk) usedBytes() (bytes int64) {
	names, _ := d.List("state")
	for _, name := range names {
		if info, err := d.Stat("state/" + name); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

func (d *fixedSizeDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	free := max(0, d.total.Load()-d.usedBytes())
	if free < d.leastFree.Load() {
		d.leastFree.Store(free)
	}
	return vfs.DiskUsage{AvailBytes: uint64(free), TotalBytes: uint64(d.total.Load())}, nil
}

func openStateWithUnpacedCompaction(t *testing.T, disk vfs.FS, spaceUsage *compactionSpaceUsage) *diskState {
	t.Helper()
	s, err := openDiskState("state", stateOptions{
		FS: disk, compactionSpace: spaceUsage, Logger: slog.New(slog.DiscardHandler),
		Failed: func(err error) { panic(err) },
	})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	s.pacer.suspendPacing()
	return s
}

// flushRandomRecords writes one table's worth of random keys, with values that cannot be compressed.
func flushRandomRecords(t *testing.T, s *diskState, random *rand.ChaCha8, megabytes int) {
	t.Helper()
	for range megabytes * 256 {
		value := make([]byte, 4<<10)
		_, _ = random.Read(value)
		s.Commit([]fsm.Change{{Key: fmt.Appendf(nil, "r%016x", random.Uint64()), Value: value}})
	}
	must(t, s.Flush())
}

var allRecordsSpan = fsm.Span{From: []byte("r"), To: []byte("s")}

func TestAnAbortedCompactionFreesItsSpace(t *testing.T) {
	t.Parallel()
	disk, random := newFixedSizeDisk(1<<40), rand.NewChaCha8([32]byte{})
	s := openStateWithUnpacedCompaction(t, disk, new(compactionSpaceUsage))
	s.fs.compactions.retryDelay = 10 * time.Millisecond
	for range 4 {
		flushRandomRecords(t, s, random, 4)
	}
	before := disk.usedBytes()
	if need := s.largestCompactionBytes(); need < 16<<20 || need > uint64(before) {
		t.Errorf("space needed to compact a state of %d bytes = %d, want between 16 MiB and that size", before, need)
	}
	disk.total.Store(before + compactionMinFree + 8<<20)
	if err := s.compactSpan(t.Context(), allRecordsSpan); !errors.Is(err, errCompactionAborted) {
		t.Fatalf("compacting 16 MB with 8 MB to spare: err = %v, want errCompactionAborted", err)
	}
	nodetest.Eventually(t, "the aborted compaction's output is deleted", func() bool {
		return disk.usedBytes() < before+1<<20
	})
	if least := disk.leastFree.Load(); least < compactionMinFree-1<<20 {
		t.Errorf("the compaction took the free space down to %d bytes, want it aborted near %d",
			least, compactionMinFree)
	}

	// pebble returns the error before it calls Done, which ends every compactSpan that waits by then.
	nodetest.Eventually(t, "the scheduler knows of the abort", func() bool { return !s.fs.compactions.aborted.Load() })
	disk.total.Store(before + compactionMinFree + 20<<20)
	must(t, s.compactSpan(t.Context(), allRecordsSpan))
	if n := s.db.Metrics().Levels[0].TablesCount; n > 0 {
		t.Errorf("%d tables are left in level 0 after a compaction with enough free space, want 0", n)
	}
}

// heldCompactionDisk is a disk in memory, on which compactions wait before they create a table.
type heldCompactionDisk struct {
	vfs.FS
	held    atomic.Bool
	release chan struct{}
}

func (d *heldCompactionDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == compactionCategory {
		d.held.Store(true)
		<-d.release
	}
	return d.FS.Create(name, category)
}

func TestClosingTheStateCancelsItsCompactionAndLosesNothing(t *testing.T) {
	t.Parallel()
	disk, random := &heldCompactionDisk{FS: vfs.NewMem(), release: make(chan struct{})}, rand.NewChaCha8([32]byte{})
	spaceUsage := new(compactionSpaceUsage)
	s := openStateWithUnpacedCompaction(t, disk, spaceUsage)
	for range 2 {
		flushRandomRecords(t, s, random, 1)
	}
	ctx, cancel := context.WithCancel(t.Context())
	purged, closed := make(chan error), make(chan error)
	go func() { purged <- s.compactSpan(ctx, allRecordsSpan) }()
	nodetest.Eventually(t, "a compaction has begun", disk.held.Load)
	cancel()
	if err := nodetest.Receive(t, purged); !errors.Is(err, context.Canceled) {
		t.Errorf("the purge of a node that stops: err = %v, want it cancelled", err)
	}

	go func() { closed <- s.Close() }()
	nodetest.Eventually(t, "the state is closing", s.fs.closing.Load)
	close(disk.release)
	must(t, nodetest.Receive(t, closed))
	if written := spaceUsage.bytes.Load(); written > 0 || spaceUsage.last.Load() != nil {
		t.Error("the compaction went on writing while the state was closing")
	}

	records := 0
	openStateWithUnpacedCompaction(t, disk, nil).Scan(allRecordsSpan, func(_, _ []byte) bool { records++; return true })
	if records != 512 {
		t.Errorf("the reopened state has %d records, want all 512", records)
	}
}

func TestLogAppendsCountCompactionOutputAsFreeDiskSpace(t *testing.T) {
	t.Parallel()
	disk, spaceUsage := vfs.NewMem(), new(compactionSpaceUsage)
	l, err := OpenLog("log", LogOptions{
		FS: disk, compactionSpace: spaceUsage, Logger: slog.New(slog.DiscardHandler),
		Failed: func(err error) { panic(err) },
	})
	must(t, err)
	defer l.Close()
	state := &diskFullAwareFS{FS: vfs.NewMem()}
	state.compactions.spaceUsage = spaceUsage
	output, err := state.Create("000001.sst", compactionCategory)
	must(t, err)
	defer output.Close()

	disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: minFreeForWrite - 1<<20, TotalBytes: 1 << 30})
	commit := commandEntry(t, 1, &fsm.Command{Op: fsmpb.Op_OP_COMMIT})
	if err := l.StoreLog(commit); !isDiskFullError(err) {
		t.Errorf("appending a commit on a full disk: err = %v, want a disk-full error", err)
	}
	_, err = output.Write(make([]byte, 2<<20))
	must(t, err)
	must(t, l.StoreLog(commit))
}

// On a disk of 400 MB, the state grows to several times the reserve. No compaction may need more
// than that reserve.
func TestCompactionsFitIntoTheReservedDiskSpace(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	if nodetest.RaceDetector {
		t.Skip("it measures sizes, which takes minutes under the race detector")
	}
	t.Parallel()
	const total = 400 << 20
	disk, random, spaceUsage := newFixedSizeDisk(total), rand.NewChaCha8([32]byte{}), new(compactionSpaceUsage)
	s := openStateWithUnpacedCompaction(t, disk, spaceUsage)
	budget := Space{Total: total}.Reserve() - compactionMinFree - stateMemtableSize
	for i := range 12 {
		flushRandomRecords(t, s, random, 10)
		if need := s.largestCompactionBytes(); need > budget {
			t.Fatalf("after %d flushes a compaction needs %d bytes, and the reserve has %d for it", i+1, need, budget)
		}
		nodetest.Eventually(t, "the compactions are done", func() bool { return areCompactionsDone(s.db.Metrics()) })
	}
	if peak := total - disk.leastFree.Load(); peak > disk.usedBytes()+int64(budget) {
		t.Errorf("compactions took the disk usage to %d bytes for a state of %d, want at most %d more",
			peak, disk.usedBytes(), budget)
	}
}

func areCompactionsDone(m *pebble.Metrics) bool {
	return m.Compact.NumInProgress == 0 && !slices.ContainsFunc(m.Levels[:], func(l pebble.LevelMetrics) bool { return l.Score >= 1 })
}

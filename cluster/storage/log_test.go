package storage

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

// tryOpenLog opens the log on files; failed may be nil.
func tryOpenLog(files vfs.FS, began bool, failed func(error)) (*Log, error) {
	if failed == nil {
		failed = func(err error) { panic(err) }
	}
	return OpenLog("data/log", LogOptions{FS: files, Began: began, Logger: slog.New(slog.DiscardHandler), Failed: failed})
}

// newCrashableDisk returns a disk with a data directory.
func newCrashableDisk(t *testing.T) *vfs.MemFS {
	t.Helper()
	disk := vfs.NewCrashableMem()
	root, err := disk.OpenDir("/")
	if err == nil {
		err = errors.Join(disk.MkdirAll("data", 0o700), root.Sync(), root.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return disk
}

func mustOpenLog(t *testing.T, files vfs.FS, began bool) *Log {
	t.Helper()
	l, err := tryOpenLog(files, began, nil)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// randomLogEntries makes n entries that start at index.
func randomLogEntries(rnd *rand.Rand, index, term uint64, n int) (logs []*raft.Log) {
	for i := range n {
		size := rnd.IntN(300)
		if rnd.IntN(10) == 0 {
			size = rnd.IntN(20_000)
		}
		data := make([]byte, size)
		for j := range data {
			data[j] = byte(rnd.IntN(4)) // including zeros
		}
		logs = append(logs, &raft.Log{Index: index + uint64(i), Term: term, Type: raft.LogNoop, Data: data, Extensions: []byte("seal")})
	}
	return logs
}

// readAndCrossCheckLogEntries reads a log both by walking it and entry by entry.
func readAndCrossCheckLogEntries(t *testing.T, l *Log) (all []*raft.Log) {
	t.Helper()
	if err := l.Walk(func(e *raft.Log) error {
		own := *e
		own.Data, own.Extensions = bytes.Clone(e.Data), bytes.Clone(e.Extensions)
		all = append(all, &own)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	if n := len(all); n == 0 && first+last > 0 || n > 0 && (all[0].Index != first || all[n-1].Index != last) {
		t.Fatalf("the log reports the indexes %d to %d, but a walk finds %s", first, last, describeLogRange(all))
	}
	for _, e := range all {
		var got raft.Log
		if err := l.GetLog(e.Index, &got); err != nil || !equalLogEntries([]*raft.Log{e}, []*raft.Log{&got}) {
			t.Fatalf("GetLog(%d) does not return the entry that a walk of the log finds: err = %v", e.Index, err)
		}
	}
	return all
}

func equalLogEntries(a, b []*raft.Log) bool {
	return slices.EqualFunc(a, b, func(x, y *raft.Log) bool {
		return x.Index == y.Index && x.Term == y.Term && x.Type == y.Type && bytes.Equal(x.Data, y.Data) && bytes.Equal(x.Extensions, y.Extensions)
	})
}

func describeLogRange(l []*raft.Log) string {
	if len(l) == 0 {
		return "nothing"
	}
	return fmt.Sprintf("%d entries, %d to %d", len(l), l[0].Index, l[len(l)-1].Index)
}

// powerCutInjector is a disk that loses power before one of its operations, in the middle of
// whatever the log does. afterCut is what the disk has then.
type powerCutInjector struct {
	disk       *vfs.MemFS
	rnd        *rand.Rand
	writesLeft atomic.Int64
	afterCut   *vfs.MemFS
	once       sync.Once
}

func (c *powerCutInjector) MaybeError(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && c.writesLeft.Add(-1) == 0 {
		c.cutPower()
	}
	return nil
}

func (c *powerCutInjector) String() string { return "power cut" }

func (c *powerCutInjector) cutPower() {
	c.once.Do(func() {
		c.afterCut = c.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: []int{0, 100, c.rnd.IntN(101)}[c.rnd.IntN(3)], RNG: c.rnd})
	})
}

// TestLogKeepsAcknowledgedEntriesAcrossPowerCuts cuts the power at any operation on the disk, with any part of
// the unsynced data. Then the log must have everything that was acknowledged. It
// may also have what was under way, and the beginning that was just compacted, but
// nothing else.
func TestLogKeepsAcknowledgedEntriesAcrossPowerCuts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	var cuts atomic.Int64
	rounds := nodetest.ShortOrLong(30, 60)
	if nodetest.RaceDetector {
		rounds = nodetest.ShortOrLong(4, 30)
	}

	t.Run("seeds", func(t *testing.T) {
		for seed := range nodetest.ShortOrLong[uint64](2, 6) {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				rnd := rand.New(rand.NewPCG(seed, 11))
				disk := newCrashableDisk(t)
				began := false
				var m logModel
				for round := range rounds {
					c := &powerCutInjector{disk: disk, rnd: rand.New(rand.NewPCG(seed, uint64(round)))}
					c.writesLeft.Store(1 + rnd.Int64N(250))
					l := mustOpenLog(t, errorfs.Wrap(disk, c), began)
					began = true
					for c.writesLeft.Load() > 0 {
						m.applyRandomOperation(t, l, rnd)
						if c.writesLeft.Load() > 0 {
							m.maybe = nil
						}
					}

					c.cutPower()
					_ = l.Close()
					disk = c.afterCut
					cuts.Add(1)

					l = mustOpenLog(t, disk, false)
					m.assertAndAdoptRecoveredLog(t, l, fmt.Sprintf("round %d", round))
					if err := l.Close(); err != nil {
						t.Fatal(err)
					}
				}
			})
		}
	})
	t.Logf("%d power cuts", cuts.Load())
}

// logModel is the expected content of a log.
type logModel struct {
	want  []*raft.Log
	maybe [][]*raft.Log // what it may be instead if the power fails now
	older [][]*raft.Log // the same, until the next sync
	next  uint64
	term  uint64
}

// applyRandomOperation does one random thing that raft does.
func (m *logModel) applyRandomOperation(t *testing.T, l *Log, rnd *rand.Rand) {
	t.Helper()
	if m.next == 0 {
		m.next, m.term = 1, 1
	}

	n := len(m.want)
	var err error
	switch k := rnd.IntN(20); {
	case k == 0 && n > 1: // a conflicting suffix
		keep := rnd.IntN(n)
		m.term++
		m.maybe = [][]*raft.Log{m.want}
		m.next = m.want[keep].Index
		m.want = m.want[:keep]
		err = l.DeleteRange(m.next, m.maybe[0][n-1].Index)
		m.markSynced()
	case k == 1 && n > 1: // a compaction
		cut := 1 + rnd.IntN(n-1)
		m.older = append(m.older, m.want)
		err = l.DeleteRange(m.want[0].Index, m.want[cut-1].Index)
		m.want = m.want[cut:]
	case k == 2: // after an installed snapshot
		m.next += uint64(1 + rnd.IntN(50))
	default:
		batch := randomLogEntries(rnd, m.next, m.term, 1+rnd.IntN(5))
		m.maybe = [][]*raft.Log{m.want}
		m.next += uint64(len(batch))
		m.want = append(slices.Clip(m.want), batch...)
		err = l.StoreLogs(batch)
		m.markSynced()
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (m *logModel) markSynced() {
	m.maybe = append(m.maybe, m.older...)
	m.older = nil
}

func (m *logModel) assertAndAdoptRecoveredLog(t *testing.T, l *Log, when string) {
	t.Helper()
	got := readAndCrossCheckLogEntries(t, l)
	for _, w := range slices.Concat([][]*raft.Log{m.want}, m.maybe, m.older) {
		if equalLogEntries(got, w) {
			m.want, m.maybe, m.older = w, nil, nil
			if n := len(w); n > 0 {
				m.next = max(m.next, w[n-1].Index+1)
			}
			return
		}
	}
	t.Fatalf("%s: after a power cut the log holds %s, want %s", when, describeLogRange(got), describeLogRange(m.want))
}

// B21: the log occupies space for what is live, not for everything that was written
// (consul#21875, vault#11072).
func TestB21_LogFreesTheSpaceOfDeletedEntries(t *testing.T) {
	if nodetest.RaceDetector {
		t.Skip("it measures sizes, which takes minutes under the race detector")
	}
	t.Parallel()
	l := mustOpenLog(t, vfs.NewMem(), false)
	defer l.Close()
	const live, batch = 2000, 100
	all := nodetest.ShortOrLong[uint64](12_000, 30_000)
	data := make([]byte, 5000)
	for i := uint64(1); i < all; i += batch {
		var b []*raft.Log
		for j := range uint64(batch) {
			b = append(b, &raft.Log{Index: i + j, Data: data})
		}
		if err := l.StoreLogs(b); err != nil {
			t.Fatal(err)
		}
		if first, _ := l.FirstIndex(); i > first+2*live {
			if err := l.DeleteRange(first, i-live); err != nil {
				t.Fatal(err)
			}
		}
	}
	size := func() uint64 { return l.db.Metrics().DiskSpaceUsage() >> 20 }
	nodetest.Eventually(t,
		fmt.Sprintf("the log shrinks to 100 MiB after %d MiB were written", all*uint64(len(data))>>20),
		func() bool { return size() <= 100 })
}

// TestLogRefusesAppendsOnAFullDiskAndRecovers fills the disk. Appends are refused, nothing is lost, the log
// can still be read, and everything continues when there is free space.
func TestLogRefusesAppendsOnAFullDiskAndRecovers(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(1, 1))
	disk := vfs.NewMem()
	l := mustOpenLog(t, disk, false)
	defer l.Close()
	if err := l.StoreLogs(randomLogEntries(rnd, 1, 1, 10)); err != nil {
		t.Fatal(err)
	}
	want := readAndCrossCheckLogEntries(t, l)
	disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: minFreeForWrite - 1, TotalBytes: 1 << 30})
	if err := l.StoreLogs(randomLogEntries(rnd, 11, 1, 1)); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("append on a full disk: err = %v, want ENOSPC", err)
	}
	if l.hasFreeSpace() {
		t.Error("the log reports free space on a full disk")
	}
	if got := readAndCrossCheckLogEntries(t, l); !equalLogEntries(got, want) {
		t.Errorf("after a refused append the log holds %s, want %s", describeLogRange(got), describeLogRange(want))
	}
	if err := l.DeleteRange(1, 5); err != nil {
		t.Errorf("deleting old entries on a full disk: %v, want success", err)
	}
	disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: minFreeForWrite, TotalBytes: 1 << 30})
	if err := l.StoreLogs(randomLogEntries(rnd, 11, 1, 1)); err != nil {
		t.Errorf("append after space was freed: %v, want success", err)
	}
}

// TestLogReportsDiskErrorsAndRefusesLaterAppends makes syncs and writes of the log fail. The log reports it
// and accepts nothing more. If space that it had counted on is missing, it waits.
func TestLogReportsDiskErrorsAndRefusesLaterAppends(t *testing.T) {
	t.Parallel()
	for _, kind := range []errorfs.OpKind{errorfs.OpFileSyncData, errorfs.OpFileWriteAt} {
		for _, errno := range []syscall.Errno{syscall.EIO, syscall.ENOSPC} {
			rnd := rand.New(rand.NewPCG(1, 1))
			var left atomic.Int64
			files := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == kind && strings.HasSuffix(op.Path, ".log") && left.Add(-1) >= 0 {
					return errno
				}
				return nil
			}))
			var reported atomic.Pointer[error]
			l, err := tryOpenLog(files, false, func(err error) { reported.CompareAndSwap(nil, &err) })
			if err != nil {
				t.Fatal(err)
			}
			if err := l.StoreLogs(randomLogEntries(rnd, 1, 1, 10)); err != nil {
				t.Fatal(err)
			}

			left.Store(2)
			err = l.StoreLogs(randomLogEntries(rnd, 11, 1, 1))
			if kind == errorfs.OpFileWriteAt && errno == syscall.ENOSPC {
				if err != nil || reported.Load() != nil {
					t.Errorf("append whose write meets ENOSPC twice: err = %v, reported = %v; "+
						"want it to wait for free space and succeed", err, reported.Load())
				}
				continue
			}

			if err == nil || reported.Load() == nil || !errors.Is(*reported.Load(), errno) {
				t.Errorf("append with %q in disk operation %d: err = %v, reported = %v; "+
					"want the failure returned and reported", errno, kind, err, reported.Load())
			}
			if err := l.StoreLogs(randomLogEntries(rnd, 12, 1, 1)); err == nil {
				t.Errorf("the log accepts another append after %q in disk operation %d", errno, kind)
			}
		}
	}
}

// TestLogSyncsEntriesBeforeAnAppendReturns cuts the power and loses everything that was not synced.
func TestLogSyncsEntriesBeforeAnAppendReturns(t *testing.T) {
	t.Parallel()
	disk := newCrashableDisk(t)
	l := mustOpenLog(t, disk, false)
	if err := l.StoreLogs(randomLogEntries(rand.New(rand.NewPCG(1, 1)), 1, 1, 3)); err != nil {
		t.Fatal(err)
	}
	after := mustOpenLog(t, disk.CrashClone(vfs.CrashCloneCfg{}), true)
	if got := readAndCrossCheckLogEntries(t, after); len(got) != 3 {
		t.Errorf("after a power cut the log holds %s, want the 3 acknowledged entries", describeLogRange(got))
	}
	if err := errors.Join(l.Close(), after.Close()); err != nil {
		t.Error(err)
	}
}

func TestFullDiskAcceptsSweepsButRefusesReserves(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	l := mustOpenLog(t, disk, false)
	defer l.Close()
	disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: minFreeForWrite - 1, TotalBytes: 1 << 30})
	must(t, l.StoreLog(&raft.Log{Index: 1, Term: 2, Type: raft.LogNoop}))
	must(t, l.StoreLog(commandEntry(t, 2, &fsm.Command{Op: fsmpb.Op_OP_SWEEP})))
	if err := l.StoreLog(commandEntry(t, 3, &fsm.Command{Op: fsmpb.Op_OP_RESERVE})); !isDiskFullError(err) {
		t.Errorf("appending a reserve on a full disk: err = %v, want a disk-full error", err)
	}
}

func TestFullDiskAcceptsABatchThatEndsInADeletion(t *testing.T) {
	t.Parallel()
	const commit, tick, deletion = fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_TICK, fsmpb.Op_OP_NAMESPACE_DELETE
	window := slices.Repeat([]fsmpb.Op{commit}, MaxEntriesUnderWay)
	for _, c := range []struct {
		ops  []fsmpb.Op
		pass bool
	}{
		{[]fsmpb.Op{deletion}, true},
		{[]fsmpb.Op{fsmpb.Op_OP_REDACT}, true},
		{[]fsmpb.Op{fsmpb.Op_OP_FORGET}, true},
		{[]fsmpb.Op{commit}, false},
		{[]fsmpb.Op{commit, tick}, true},
		{window, false},
		{slices.Concat(window, []fsmpb.Op{tick}), true},
		{slices.Concat([]fsmpb.Op{tick}, window, []fsmpb.Op{commit}), true},
		{slices.Concat(window, []fsmpb.Op{commit, commit, tick}), false},
		{slices.Concat(window, []fsmpb.Op{commit, commit, deletion}), true},
	} {
		var entries []*raft.Log
		for i, op := range c.ops {
			entries = append(entries, commandEntry(t, uint64(i+1), &fsm.Command{Op: op}))
		}
		disk := vfs.NewMem()
		l := mustOpenLog(t, disk, false)
		disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: minFreeForMaintenance, TotalBytes: 1 << 30})
		if err := l.StoreLogs(entries); (err == nil) != c.pass {
			t.Errorf("appending %v on a full disk: err = %v, want success = %t", c.ops, err, c.pass)
		}
		must(t, l.Close())
	}
}

// The others go on without it. If it followed them, it would soon have no space left for a deletion.
func TestAFullDiskTakesOnlyAFewWindowsUntilItHasSpaceAgain(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	l := mustOpenLog(t, disk, false)
	defer l.Close()
	large := &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Response: make([]byte, maxWindowBytesOnFullDisk/8-1<<10)}
	tick := &fsm.Command{Op: fsmpb.Op_OP_TICK}
	window := []*fsm.Command{large, large, tick}
	const tooFull, full, ample = minFreeForMaintenance - 1, minFreeForMaintenance, 1 << 29

	for _, step := range []struct {
		name        string
		free        uint64
		commands    []*fsm.Command
		tries, want int
	}{
		{"no room for any", tooFull, window, 5, 0},
		{"windows", full, window, 6, 4},
		{"single entries", full, window[1:], 3, 3},
		{"a deletion", full, []*fsm.Command{large, large, {Op: fsmpb.Op_OP_NAMESPACE_DELETE}}, 1, 1},
		{"space is freed", ample, window, 1, 1},
		{"it is full again", full, window, 6, 4},
	} {
		disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: step.free, TotalBytes: 1 << 30})
		taken := 0
		for range step.tries {
			var entries []*raft.Log
			for i, c := range step.commands {
				entries = append(entries, commandEntry(t, l.last.Load()+uint64(i)+1, c))
			}
			if l.StoreLogs(entries) == nil {
				taken++
			}
		}
		if taken != step.want {
			t.Errorf("%s: %d of %d appends are taken, want %d", step.name, taken, step.tries, step.want)
		}
	}
}

// diskFault fails one kind of operation on the files with a suffix, while it is on.
type diskFault struct {
	kind   errorfs.OpKind
	suffix string
	on     atomic.Bool
}

func (f *diskFault) MaybeError(op errorfs.Op) error {
	if f.on.Load() && op.Kind == f.kind && strings.HasSuffix(op.Path, f.suffix) {
		return syscall.EIO
	}
	return nil
}

func (f *diskFault) String() string { return "disk fault" }

// Entries that conflict with the leader's must not come back, and the loss of the others must still be noticed.
func TestDeletionOfTheLogsEndIsDurableWhenItReturns(t *testing.T) {
	t.Parallel()
	disk, entries := newCrashableDisk(t), randomLogEntries(rand.New(rand.NewPCG(1, 1)), 1, 1, 3)
	l := mustOpenLog(t, disk, false)
	defer l.Close()
	must(t, l.StoreLogs(entries))

	for _, c := range []struct {
		first, last uint64
		lastEntry   []byte
	}{{3, 3, encodeLastEntry(2, entries[1].Extensions)}, {1, 2, nil}} {
		must(t, l.DeleteRange(c.first, c.last))
		if got := lastEntryAfterPowerCut(t, disk); !bytes.Equal(got, c.lastEntry) {
			t.Errorf("after a deletion from %d on and a power cut: last entry = %x, want %x", c.first, got, c.lastEntry)
		}

		after := mustOpenLog(t, disk.CrashClone(vfs.CrashCloneCfg{}), true)
		if got, want := readAndCrossCheckLogEntries(t, after), entries[:c.first-1]; !equalLogEntries(got, want) {
			t.Errorf("after a deletion from %d on and a power cut the log holds %s, want %s",
				c.first, describeLogRange(got), describeLogRange(want))
		}
		must(t, after.Close())
	}
}

func TestDeletionOfTheLogsEndFailsWithTheDisk(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]*diskFault{
		"write of the last entry": {kind: errorfs.OpFileWriteAt, suffix: lastEntryFileName},
		"sync of the last entry":  {kind: errorfs.OpFileSyncData, suffix: lastEntryFileName},
		"sync of the deletion":    {kind: errorfs.OpFileSyncData, suffix: ".log"},
	} {
		l, err := tryOpenLog(errorfs.Wrap(vfs.NewMem(), fault), false, func(error) {})
		must(t, err)
		must(t, l.StoreLogs(randomLogEntries(rand.New(rand.NewPCG(1, 1)), 1, 1, 3)))

		fault.on.Store(true)
		if err := l.DeleteRange(2, 3); !errors.Is(err, syscall.EIO) {
			t.Errorf("deleting the log's end with a failed %s: err = %v, want EIO", name, err)
		}
		_ = l.Close()
	}
}

// An entry that cannot be read must not pass for a missing one, or for the end of the log.
func TestLogReturnsAnErrorForAnUnreadableEntry(t *testing.T) {
	t.Parallel()
	for name, stored := range map[string][]byte{
		"a failing disk": nil,
		"a cut header":   make([]byte, entryHeaderLen-1),
		"cut extensions": append(make([]byte, entryHeaderLen-1), checksumLen),
	} {
		fault := &diskFault{kind: errorfs.OpFileReadAt, suffix: ".sst"}
		l, err := tryOpenLog(errorfs.Wrap(vfs.NewMem(), fault), false, func(error) {})
		must(t, err)
		must(t, l.StoreLogs(randomLogEntries(rand.New(rand.NewPCG(1, 1)), 1, 1, 3)))
		if stored != nil {
			must(t, l.db.Set(encodeLogIndexKey(2), stored, nil))
		} else {
			must(t, l.db.Flush())
			fault.on.Store(true)
		}

		for call, err := range map[string]error{
			"GetLog":                  l.GetLog(2, new(raft.Log)),
			"Walk":                    l.Walk(func(*raft.Log) error { return nil }),
			"deleting the next entry": l.DeleteRange(3, 3),
		} {
			if err == nil || errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("%s with %s: err = %v, want a failure to read", call, name, err)
			}
		}
		_ = l.Close()
	}
}

// pebble can refuse a write without an error of the disk. Here it does so because it is read-only.
func TestLogWritesNothingAfterPebbleHasRefusedAWrite(t *testing.T) {
	t.Parallel()
	halts := &haltRecorder{}
	l, err := tryOpenLog(vfs.NewMem(), false, halts.add)
	must(t, err)
	defer l.Close()

	for _, readOnly := range []bool{true, false} {
		must(t, l.db.Close())
		must(t, l.openDB(LogOptions{Logger: slog.New(slog.DiscardHandler)}, readOnly))
		err := l.StoreLog(&raft.Log{Index: 1, Term: 1})
		if got := readAndCrossCheckLogEntries(t, l); err == nil || len(halts.all()) != 1 || len(got) > 0 {
			t.Errorf("append (read-only = %t): err = %v, reported = %v, the log holds %s; want an error, one report and nothing",
				readOnly, err, halts.all(), describeLogRange(got))
		}
	}
}

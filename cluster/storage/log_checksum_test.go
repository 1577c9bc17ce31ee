package storage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// raft deletes entries that conflict with the leader's, and then appends those. It does not
// recover if only the deletion succeeds.
func TestFailedAppendAfterLogTruncationHaltsTheNode(t *testing.T) {
	t.Parallel()
	disk, halts := vfs.NewMem(), &haltRecorder{}
	free := func(bytes uint64) { disk.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: bytes, TotalBytes: 1 << 30}) }
	l := mustOpenLog(t, disk, false)
	defer l.Close()
	s := &checksumLogStore{inner: l, watchdog: diskWatchdog{onDamage: halts.add}}
	claim := func(index uint64) error {
		return s.StoreLog(commandEntry(t, index, &fsm.Command{Op: fsmpb.Op_OP_RESERVE}))
	}
	appendLogEntries(t, s, 1, 5)

	free(minFreeForMaintenance - 1)
	must(t, s.DeleteRange(4, 5))
	must(t, claim(4))
	if err := claim(5); !isDiskFullError(err) || len(halts.all()) > 0 {
		t.Fatalf("ordinary append on a full disk: err = %v, halts = %v; want a disk-full error and no halt",
			err, halts.all())
	}

	must(t, s.DeleteRange(4, 4))
	free(minFreeForDelete - 1)
	if err := claim(4); !isDiskFullError(err) || len(halts.all()) != 1 {
		t.Fatalf("append on a disk that filled up after the log's end was deleted: err = %v, halts = %v; "+
			"want a disk-full error and one halt", err, halts.all())
	}
	assertHaltError(t, halts.all()[0], ExitStalled, "start the node again")
}

// GetLog reports a byte that was flipped in a stored command after the start.
func TestB29_ReadingADamagedEntryHaltsTheNode(t *testing.T) {
	t.Parallel()
	mem, halts := raft.NewInmemStore(), &haltRecorder{}
	s := &checksumLogStore{inner: mem, watchdog: diskWatchdog{onDamage: halts.add}}
	appendLogEntries(t, s, 1, 3)
	wrong := map[string]func(l *raft.Log){
		"data":           func(l *raft.Log) { l.Data = append([]byte(nil), l.Data...); l.Data[len(l.Data)-1] ^= 1 },
		"term":           func(l *raft.Log) { l.Term ^= 1 },
		"type":           func(l *raft.Log) { l.Type = raft.LogNoop },
		"index":          func(l *raft.Log) { l.Index = 3 },
		"checksum":       func(l *raft.Log) { l.Extensions = nil },
		"other checksum": func(l *raft.Log) { l.Extensions = append([]byte{2}, l.Extensions[1:]...) },
		"link to the entry before": func(l *raft.Log) {
			l.Extensions = append([]byte(nil), l.Extensions...)
			l.Extensions[1] ^= 1
		},
		"the next entry":                  func(l *raft.Log) { _ = mem.GetLog(3, l) },
		"the next entry under this index": func(l *raft.Log) { _ = mem.GetLog(3, l); l.Index = 2 },
		"checksum made again": func(l *raft.Log) {
			l.Data = append([]byte(nil), l.Data...)
			l.Data[len(l.Data)-1] ^= 1
			l.Extensions = encodeEntryChecksum(l, previousChecksumStoredInEntry(l))
		},
	}

	for name, change := range wrong {
		good := raft.Log{}
		if err := mem.GetLog(2, &good); err != nil {
			t.Fatal(err)
		}
		bad := good
		// InmemStore keeps the pointer, so the entry stays at index 2 even if its Index changes.
		_ = mem.StoreLog(&bad)
		change(&bad)

		before := len(halts.all())
		out := raft.Log{Index: 77}
		if err := s.GetLog(2, &out); !errors.Is(err, errDamaged) || out.Index != 77 {
			t.Errorf("GetLog of a damaged entry (%s): err = %v, entry = %v; want errDamaged and no entry",
				name, err, out)
		}
		if got := halts.all(); len(got) != before+1 {
			t.Errorf("GetLog of a damaged entry (%s) has not reported the damage exactly once", name)
		} else {
			assertHaltError(t, got[before], ExitHalted, "log entry 2")
		}

		_ = mem.StoreLog(&good)
		if err := s.GetLog(2, &out); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLogStoreRefusesABatchWithAMalformedEntry(t *testing.T) {
	t.Parallel()
	s, halts := mustOpenStore(t, t.TempDir())
	good := encodeCommitEntry(t, "key-0001")
	bad := append([]byte(nil), good...)
	bad[len(bad)-1] ^= 1
	for _, l := range []*raft.Log{{Index: 2, Data: bad}, {Index: 2, Data: good, Extensions: []byte("x")}} {
		if err := s.Logs.StoreLogs([]*raft.Log{{Index: 1, Data: good}, l}); err == nil {
			t.Error("an entry with a damaged command or with extensions was stored, want it refused")
		}
	}
	if last, _ := s.Logs.LastIndex(); last != 0 || len(halts.all()) != 0 {
		t.Errorf("after refused batches: last index = %d, halts = %v; want nothing stored and no halt",
			last, halts.all())
	}
}

// Whatever raft wants to delete, the older of the two newest snapshots can still
// replace the newest, should that one be damaged.
func TestLogIsKeptBackToTheSecondNewestSnapshot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _ := mustOpenStore(t, dir)
	appendLogEntries(t, s.Logs, 1, 50)
	first := func() uint64 {
		i, err := s.Logs.FirstIndex()
		if err != nil {
			t.Fatal(err)
		}
		return i
	}
	for _, step := range []struct{ snapshot, first uint64 }{{10, 11}, {30, 11}, {40, 31}, {45, 41}} {
		addEmptySnapshot(t, dir, step.snapshot)
		if err := s.Logs.DeleteRange(first(), step.snapshot); err != nil {
			t.Fatal(err)
		}
		if got := first(); got != step.first {
			t.Fatalf("after the snapshot at %d the log begins at %d, want %d", step.snapshot, got, step.first)
		}
	}
	if err := s.Logs.DeleteRange(42, 50); err != nil { // a conflicting suffix can always be deleted
		t.Fatal(err)
	}
	if last, _ := s.Logs.LastIndex(); last != 41 {
		t.Fatalf("last index after deleting the entries 42 to 50 = %d, want 41", last)
	}

	must(t, s.Logs.DeleteRange(41, 41)) // even if it is the whole log
	if last, _ := s.Logs.LastIndex(); last != 0 {
		t.Fatalf("last index after deleting the only entry = %d, want 0", last)
	}
}

// An entry that was replaced must not come back, although it is undamaged: the
// entry after it does not match.
func TestChecksumChainDetectsAReappearedOldEntry(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _ := mustOpenStore(t, dir)
	if err := s.Stable.SetUint64([]byte("CurrentTerm"), 2); err != nil {
		t.Fatal(err)
	}
	appendLogEntries(t, s.Logs, 1, 10)
	var old raft.Log
	if err := s.log.GetLog(5, &old); err != nil {
		t.Fatal(err)
	}
	if err := s.Logs.DeleteRange(5, 10); err != nil {
		t.Fatal(err)
	}
	if err := s.Logs.StoreLog(&raft.Log{Index: 5, Term: 2, Data: encodeCommitEntry(t, "another")}); err != nil {
		t.Fatal(err)
	}
	appendLogEntries(t, s.Logs, 6, 10)
	last := raft.Log{}
	if err := errors.Join(s.log.GetLog(10, &last), s.log.StoreLogs([]*raft.Log{&old, &last})); err != nil {
		t.Fatal(err)
	}
	mustCloseStore(t, s)
	_, err := tryOpenStore(dir, &haltRecorder{})
	assertHaltError(t, err, ExitHalted, "log entry 6 does not follow on the one before")
}

// failingLogStore is a log of which one method fails.
type failingLogStore struct {
	raft.LogStore
	method string
}

func (s *failingLogStore) FirstIndex() (uint64, error) {
	if s.method == "FirstIndex" {
		return 0, syscall.EIO
	}
	return s.LogStore.FirstIndex()
}

func (s *failingLogStore) LastIndex() (uint64, error) {
	if s.method == "LastIndex" {
		return 0, syscall.EIO
	}
	return s.LogStore.LastIndex()
}

func (s *failingLogStore) GetLog(index uint64, l *raft.Log) error {
	if s.method == "GetLog" {
		return syscall.EIO
	}
	return s.LogStore.GetLog(index, l)
}

func (s *failingLogStore) StoreLogs(logs []*raft.Log) error {
	if s.method == "StoreLogs" {
		return syscall.EIO
	}
	return s.LogStore.StoreLogs(logs)
}

func (s *failingLogStore) DeleteRange(first, last uint64) error {
	if s.method == "DeleteRange" {
		return syscall.EIO
	}
	return s.LogStore.DeleteRange(first, last)
}

// raft takes a call without an error for done, and acknowledges it.
func TestLogStoreReturnsEveryFailureOfTheLog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		call  func(raft.LogStore) error
		needs []string
	}{
		"append": {
			func(s raft.LogStore) error { return s.StoreLog(&raft.Log{Index: 6, Term: 2, Type: raft.LogNoop}) },
			[]string{"GetLog", "StoreLogs"},
		},
		"read":       {func(s raft.LogStore) error { return s.GetLog(3, new(raft.Log)) }, []string{"GetLog"}},
		"truncation": {func(s raft.LogStore) error { return s.DeleteRange(4, 5) }, []string{"FirstIndex", "LastIndex", "DeleteRange"}},
		"compaction": {func(s raft.LogStore) error { return s.DeleteRange(1, 2) }, []string{"deletable"}},
	} {
		for _, method := range c.needs {
			mem := raft.NewInmemStore()
			appendLogEntries(t, &checksumLogStore{inner: mem}, 1, 5)
			s := &logCache{LogStore: &checksumLogStore{
				inner:     &failingLogStore{mem, method},
				watchdog:  diskWatchdog{onDamage: func(error) {}},
				deletable: func() (uint64, error) { return 0, syscall.EIO },
			}}

			if err := c.call(s); !errors.Is(err, syscall.EIO) {
				t.Errorf("%s while %s fails: err = %v, want EIO", name, method, err)
			}
			if s.GetLog(6, new(raft.Log)) == nil {
				t.Errorf("%s while %s fails: entry 6 can be read, want it missing", name, method)
			}
		}
	}
}

// Otherwise the next start would refuse the log as damaged.
func TestChecksumChainContinuesAfterTheLogsEndIsReplaced(t *testing.T) {
	t.Parallel()
	l := mustOpenLog(t, vfs.NewMem(), false)
	defer l.Close()
	s := &checksumLogStore{inner: l}
	appendLogEntries(t, s, 1, 5)
	must(t, s.DeleteRange(4, 5))
	appendLogEntries(t, s, 4, 6)

	if _, err := CheckLog(l); err != nil {
		t.Errorf("checking a log whose end was replaced: %v, want no damage", err)
	}
}

// The node must start, and report that it is too old. As damaged, its data would be thrown away.
func TestEntryOfALaterVersionIsNotDamage(t *testing.T) {
	t.Parallel()
	const laterFormat = 99
	data := binary.BigEndian.AppendUint32([]byte{laterFormat}, crc32.Checksum([]byte{laterFormat}, castagnoli))
	l := &raft.Log{Index: 1, Term: 2, Data: data}
	l.Extensions = encodeEntryChecksum(l, 0)

	if err := verifyAndStripEntryChecksum(1, l); err != nil {
		t.Errorf("verifying an entry in a later format: %v, want no damage", err)
	}
}

func TestClosedLogFailsWithoutReportingDamage(t *testing.T) {
	t.Parallel()
	l, halts := mustOpenLog(t, vfs.NewMem(), false), &haltRecorder{}
	s := &checksumLogStore{inner: l, watchdog: diskWatchdog{onDamage: halts.add}}
	appendLogEntries(t, s, 1, 2)
	must(t, s.DeleteRange(2, 2))
	must(t, l.Close())

	read, write := s.GetLog(1, new(raft.Log)), s.StoreLog(&raft.Log{Index: 2, Term: 3, Type: raft.LogNoop})
	if !errors.Is(read, errLogClosed) || !errors.Is(write, errLogClosed) || len(halts.all()) > 0 {
		t.Errorf("after Close: read = %v, append = %v, halts = %v; want errLogClosed twice and no halt", read, write, halts.all())
	}
}

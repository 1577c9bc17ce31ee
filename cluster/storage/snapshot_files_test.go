package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/lab/nodetest"
)

// makeDataDirWithSnapshots makes a data directory with a log from first to last, in term 2,
// and a snapshot at each of the indexes. It also returns the directory of the
// newest snapshot.
func makeDataDirWithSnapshots(t *testing.T, first, last uint64, at ...uint64) (dir, newest string) {
	t.Helper()
	dir = t.TempDir()
	s, _ := mustOpenStore(t, dir)
	if err := s.Stable.SetUint64([]byte("CurrentTerm"), 2); err != nil {
		t.Fatal(err)
	}
	appendLogEntries(t, s.Logs, 1, last)
	if first > 1 {
		if err := s.Logs.DeleteRange(1, first-1); err != nil {
			t.Fatal(err)
		}
	}
	mustCloseStore(t, s)
	for _, i := range at {
		addEmptySnapshot(t, dir, i)
	}
	names, err := filepath.Glob(filepath.Join(dir, SnapshotsDir, fmt.Sprintf("2-%d-*", at[len(at)-1])))
	if err != nil || len(names) != 1 {
		t.Fatalf("directories of the newest snapshot = %v, %v; want one", names, err)
	}
	return dir, names[0]
}

func flipByte(t *testing.T, path string, at int, mask byte) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[at] ^= mask
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Every byte of a snapshot's description, and of the checksum over it, counts: if
// one of them changes, raft sees only the older snapshot.
func TestB29_SnapshotWithDamagedMetadataIsIgnored(t *testing.T) {
	t.Parallel()
	dir, newest := makeDataDirWithSnapshots(t, 1, 40, 10, 30)
	snaps, err := openFileSnapshotStore(dir, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	indexes := func() (got []uint64) {
		list, err := snaps.List()
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range list {
			got = append(got, m.Index)
		}
		return got
	}

	if got := fmt.Sprint(indexes()); got != "[30 10]" {
		t.Fatalf("indexes of the undamaged snapshots = %s, want [30 10]", got)
	}

	for _, name := range []string{snapshotMetaFile, snapshotMetaSumFile} {
		path := filepath.Join(newest, name)
		size, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		for at := range int(size.Size()) {
			for _, mask := range nodetest.ShortOrLong([]byte{0x20}, []byte{1, 0x20, 0x80}) { // 0x20 changes the case of a letter
				flipByte(t, path, at, mask)
				if got := fmt.Sprint(indexes()); got != "[10]" {
					t.Errorf("byte %d of %s flipped by %#x: raft sees the snapshots %s, want only the undamaged [10]",
						at, name, mask, got)
				}
				if _, r, err := snaps.Open(filepath.Base(newest)); err == nil {
					t.Errorf("byte %d of %s flipped by %#x: the damaged snapshot was opened, want an error",
						at, name, mask)
					_ = r.Close()
				}
				flipByte(t, path, at, mask)
			}
		}
	}

	if got := fmt.Sprint(indexes()); got != "[30 10]" {
		t.Fatalf("indexes of the snapshots after the damage was undone = %s, want [30 10]", got)
	}
}

// A damaged snapshot is replaced by the older one, or by an empty state, if the log
// has all entries from there to its end. Otherwise the node does not start.
func TestDamagedSnapshotHaltsUnlessTheLogCoversIt(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, c := range map[string]struct {
		first, last uint64
		at          []uint64
		refused     bool
	}{
		"older and the log behind it":      {11, 40, []uint64{10, 30}, false},
		"older and all of the log":         {1, 40, []uint64{10, 30}, false},
		"no older, but all of the log":     {1, 40, []uint64{30}, false},
		"the log ends with the snapshot":   {11, 30, []uint64{10, 30}, false},
		"the log ends before the snapshot": {11, 29, []uint64{10, 30}, true},
		"the log begins behind it":         {31, 40, []uint64{10, 30}, true},
		"an entry is missing":              {12, 40, []uint64{10, 30}, true},
		"no older, and the log is cut off": {2, 40, []uint64{30}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			whole, newest := makeDataDirWithSnapshots(t, c.first, c.last, c.at...)
			for what, damage := range map[string]func(path string){
				"meta flipped":     func(p string) { flipByte(t, filepath.Join(p, snapshotMetaFile), 20, 1) },
				"meta removed":     func(p string) { _ = os.Remove(filepath.Join(p, snapshotMetaFile)) },
				"checksum removed": func(p string) { _ = os.Remove(filepath.Join(p, snapshotMetaSumFile)) },
				"checksum cut":     func(p string) { _ = os.Truncate(filepath.Join(p, snapshotMetaSumFile), 0) },
				"state changed":    func(p string) { _ = os.WriteFile(filepath.Join(p, "state.bin"), []byte("x"), 0o600) },
				"state removed":    func(p string) { _ = os.Remove(filepath.Join(p, "state.bin")) },
			} {
				dir := t.TempDir()
				if err := os.CopyFS(dir, os.DirFS(whole)); err != nil {
					t.Fatal(err)
				}
				path := filepath.Join(dir, SnapshotsDir, filepath.Base(newest))
				damage(path)

				s, err := tryOpenStore(dir, &haltRecorder{})
				if c.refused {
					assertHaltError(t, err, ExitHalted, path+" is damaged (")
					if _, err := os.Stat(path); err != nil {
						t.Errorf("%s: the refused start has removed the damaged snapshot, want it kept: %v", what, err)
					}
					continue
				}
				if err != nil {
					t.Fatalf("%s: opening the store: %v, want the log to stand in for the damaged snapshot", what, err)
				}

				list, err := s.snaps.List()
				if err != nil || len(list) != len(c.at)-1 || len(list) > 0 && list[0].Index != c.at[0] {
					t.Errorf("%s: raft sees the snapshots %v, %v; want all but the damaged one", what, list, err)
				}
				if _, err := os.Stat(path); err == nil {
					t.Errorf("%s: the damaged snapshot is still on disk, and counts when raft removes old ones", what)
				}
				mustCloseStore(t, s)
			}
		})
	}
}

// An installed snapshot can be above log entries of the same indexes that were
// never committed. Without the snapshot they would be applied.
func TestDamagedSnapshotAboveStaleEntriesHaltsTheNode(t *testing.T) {
	t.Parallel()
	dir, _ := makeDataDirWithSnapshots(t, 1, 40, 10)
	s, _ := mustOpenStore(t, dir)
	_, trans := raft.NewInmemTransport("n1")
	sink, err := s.snaps.Create(1, 30, 5, raft.Configuration{}, 1, trans)
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	mustCloseStore(t, s)
	s, _ = mustOpenStore(t, dir)
	mustCloseStore(t, s)
	path := filepath.Join(dir, SnapshotsDir, sink.ID())
	flipByte(t, filepath.Join(path, snapshotMetaFile), 20, 1)
	_, err = tryOpenStore(dir, &haltRecorder{})
	assertHaltError(t, err, ExitHalted, path+" is damaged (")
	assertHaltError(t, err, ExitHalted, "the log does not hold its entries 11 to 30")
}

// sinkWithCloseHook checks the disk when raft's own sink is closed.
type sinkWithCloseHook struct {
	raft.SnapshotSink
	before func()
}

func (c sinkWithCloseHook) Close() error {
	c.before()
	return c.SnapshotSink.Close()
}

// After a crash at any moment, a snapshot that has its name also has its checksum.
// No older snapshot is removed before that.
func TestSnapshotChecksumIsWrittenBeforeTheRename(t *testing.T) {
	t.Parallel()
	dir, _ := makeDataDirWithSnapshots(t, 1, 60, 10, 20, 30)
	snaps, err := openFileSnapshotStore(dir, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("n1")
	create := func() *snapshotChecksumSink {
		t.Helper()
		conf := raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "a<&>:1"}}}
		sink, err := snaps.Create(1, 40, 2, conf, 1, trans)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := sink.Write(bytes.Repeat([]byte("state"), 5000)); err != nil {
			t.Fatal(err)
		}
		return sink.(*snapshotChecksumSink)
	}
	listed := func(dir, want string) {
		t.Helper()
		started, err := openFileSnapshotStore(dir, hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		good, bad, err := started.listGoodAndDamaged()
		var got []uint64
		for _, m := range good {
			got = append(got, m.Index)
		}
		if fmt.Sprint(got) != want || len(bad) != 0 || err != nil {
			t.Errorf("intact snapshots = %v, damaged = %v, err = %v; want %s and none damaged", got, bad, err, want)
		}
	}
	crashed := func() string {
		t.Helper()
		copied := t.TempDir()
		if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		return copied
	}

	sink := create()
	listed(crashed(), "[30 20 10]")
	sink.SnapshotSink = sinkWithCloseHook{sink.SnapshotSink, func() {
		listed(crashed(), "[30 20 10]")
		if _, err := os.Stat(filepath.Join(sink.path+unfinishedSuffix, snapshotMetaSumFile)); err != nil {
			t.Errorf("the snapshot has no checksum file yet when raft gives it its final name: %v", err)
		}
	}}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	listed(dir, "[40 30 20]")
	if err := snaps.verifyChecksum(sink.ID()); err != nil {
		t.Error(err)
	}
	if err := errors.Join(sink.Close(), sink.Cancel()); err != nil {
		t.Errorf("Close and Cancel of a closed snapshot: %v, want no error", err)
	}
	listed(dir, "[40 30 20]")

	// Without space for the checksum the snapshot does not exist, and none is
	// removed for it.
	for range snapshotsKept + 1 {
		full := create()
		if err := os.Mkdir(filepath.Join(full.path+unfinishedSuffix, snapshotMetaSumFile), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := full.Close(); !errors.Is(err, os.ErrExist) {
			t.Fatalf("Close of a snapshot whose checksum cannot be written: err = %v, want ErrExist", err)
		}
		if _, err := os.Stat(full.path + unfinishedSuffix); err == nil {
			t.Error("the unfinished snapshot stays on disk after its checksum could not be written")
		}
		listed(dir, "[40 30 20]")
	}
}

// TestSnapshotIsFsyncedPeriodicallyWhileItIsWritten checks that little of a snapshot is left for its
// last sync, because log entries would have to wait for that. If a sync fails,
// nothing of the snapshot remains.
func TestSnapshotIsFsyncedPeriodicallyWhileItIsWritten(t *testing.T) {
	t.Parallel()
	snaps, err := openFileSnapshotStore(t.TempDir(), hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("n1")
	create := func() *snapshotChecksumSink {
		t.Helper()
		sink, err := snaps.Create(1, 40, 2, raft.Configuration{}, 1, trans)
		if err != nil {
			t.Fatal(err)
		}
		return sink.(*snapshotChecksumSink)
	}
	piece := bytes.Repeat([]byte("state"), 100_000)
	sink := create()
	written, synced := 0, 0
	sync := sink.sync
	sink.sync = func() error {
		info, err := os.Stat(filepath.Join(sink.path+unfinishedSuffix, snapshotStateFile))
		if err != nil || info.Size() < int64(synced)+snapshotSyncEach/2 {
			t.Errorf("snapshot file at a sync = %v, %v; want it to have grown by half of snapshotSyncEach or more",
				info, err)
		}
		synced = written
		return sync()
	}
	for range 50 {
		written += len(piece)
		if _, err := sink.Write(piece); err != nil {
			t.Fatal(err)
		}
		if written-synced >= snapshotSyncEach {
			t.Fatalf("%d of the snapshot's %d bytes are not synced, want fewer than %d",
				written-synced, written, snapshotSyncEach)
		}
	}
	if err := errors.Join(sink.Close(), snaps.verifyChecksum(sink.ID())); err != nil {
		t.Fatal(err)
	}

	sink, bad := create(), errors.New("bad sector")
	sink.sync = func() error { return bad }
	for err = nil; err == nil; _, err = sink.Write(piece) {
	}
	if !errors.Is(err, bad) {
		t.Fatalf("writing a snapshot whose sync fails: err = %v, want %v", err, bad)
	}
	if err := errors.Join(sink.Cancel(), sink.Cancel(), sink.Close()); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(sink.path + unfinishedSuffix); err == nil {
		t.Error("the unfinished snapshot stays on disk after a failed sync and Cancel")
	}
	if list, err := snaps.List(); len(list) != 1 || err != nil {
		t.Errorf("after a failed snapshot %d are listed (err = %v), want only the earlier one", len(list), err)
	}
}

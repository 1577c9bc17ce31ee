package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/lab/nodetest"
)

func TestStorageKeepsLogTermAndVoteAcrossARestart(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	s, _ := mustOpenStore(t, dir)
	if has, err := s.HasState(); has || err != nil {
		t.Fatalf("HasState of a new store = %t, %v; want false", has, err)
	}
	if _, err := s.Stable.GetUint64([]byte("CurrentTerm")); err == nil || err.Error() != "not found" {
		t.Fatalf("reading a missing term: err = %v, want exactly \"not found\", with which raft compares", err)
	}
	if err := s.Stable.SetUint64([]byte("CurrentTerm"), 7); err != nil {
		t.Fatal(err)
	}
	if err := s.Stable.Set([]byte("LastVoteCand"), []byte("n2")); err != nil {
		t.Fatal(err)
	}
	appendLogEntries(t, s.Logs, 1, 3000)
	mustCloseStore(t, s)

	s, halts := mustOpenStore(t, dir)
	if has, err := s.HasState(); !has || err != nil {
		t.Fatalf("HasState after a restart = %t, %v; want true", has, err)
	}
	term, err := s.Stable.GetUint64([]byte("CurrentTerm"))
	if term != 7 || err != nil {
		t.Fatalf("term after a restart = %d, %v; want 7", term, err)
	}
	if v, err := s.Stable.Get([]byte("LastVoteCand")); string(v) != "n2" || err != nil {
		t.Fatalf("vote after a restart = %q, %v; want n2", v, err)
	}
	var l raft.Log
	if err := s.Logs.GetLog(2000, &l); err != nil || l.Index != 2000 || l.Term != 2 || l.Extensions != nil ||
		!bytes.Equal(l.Data, encodeCommitEntry(t, "key-00002000")) {
		t.Fatalf("GetLog(2000) after a restart: err = %v, entry = %+v; want it as it was stored", err, l)
	}
	if err := s.Logs.GetLog(3001, &l); err != raft.ErrLogNotFound { //nolint:errorlint // raft compares in this way
		t.Fatalf("GetLog beyond the last entry: err = %v, want raft.ErrLogNotFound, not wrapped", err)
	}
	if logs, _ := s.Sizes(); logs < 3000*20 {
		t.Fatalf("size of a log of 3000 entries = %d bytes, want at least 60000", logs)
	}
	if len(halts.all()) != 0 {
		t.Fatalf("an intact store has reported damage: %v", halts.all())
	}
}

func TestStorageInMemoryStoresEntriesWithoutADisk(t *testing.T) {
	t.Parallel()
	s, _ := mustOpenStore(t, "")
	appendLogEntries(t, s.Logs, 1, 10)
	var l raft.Log
	if err := s.Logs.GetLog(10, &l); err != nil || l.Extensions != nil {
		t.Fatalf("GetLog(10) in memory: err = %v, entry = %+v; want the entry without extensions", err, l)
	}
	if has, err := s.HasState(); !has || err != nil {
		t.Fatalf("HasState of a store in memory with entries = %t, %v; want true", has, err)
	}
	if a, b := s.Sizes(); a != 0 || b != 0 {
		t.Fatalf("a store in memory reports %d bytes of log and %d of state on disk, want 0", a, b)
	}
}

func TestStorageKeepsFilesPrivateAndDropsPartialSnapshots(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	part := filepath.Join(dir, SnapshotsDir, "2-9-1.tmp")
	if err := os.MkdirAll(part, 0o700); err != nil {
		t.Fatal(err)
	}
	s, _ := mustOpenStore(t, dir)
	if _, err := os.Stat(part); err == nil {
		t.Fatal("an unfinished snapshot is still on disk after a start")
	}

	_, trans := raft.NewInmemTransport("n1")
	sink, err := s.snaps.Create(1, 5, 2, raft.Configuration{}, 1, trans)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write(make([]byte, 1000)); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}

	_ = filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		st, serr := os.Stat(path)
		if err != nil || serr != nil {
			t.Fatalf("cannot read %s: WalkDir error %v, Stat error %v", path, err, serr)
		}
		if path != dir && st.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v, want access only for its owner", path, st.Mode())
		}
		if e.Name() == LogDir {
			return filepath.SkipDir // other users have no access
		}
		return nil
	})

	if list, err := s.snaps.List(); err != nil || len(list) != 1 || list[0].Index != 5 {
		t.Fatalf("snapshots = %v, %v; want one at index 5", list, err)
	}
	if _, n := s.Sizes(); n < 1000 {
		t.Fatalf("size of the state with a snapshot of 1000 bytes = %d, want at least that", n)
	}
}

// A crash between the two writes of raft.BootstrapCluster.
func TestB12_InterruptedBootstrapCanBeRepeated(t *testing.T) {
	t.Parallel()
	s, _ := mustOpenStore(t, t.TempDir())
	_, trans := raft.NewInmemTransport("n1")
	conf := raft.DefaultConfig()
	conf.LocalID, conf.Logger = "n1", hclog.NewNullLogger()
	bootstrap := func() error {
		return raft.BootstrapCluster(conf, s.Logs, s.Stable, s.snaps, trans,
			raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}}})
	}

	if err := s.ForgetHalfBootstrap(); err != nil {
		t.Fatal(err)
	}
	if err := s.Stable.SetUint64([]byte("CurrentTerm"), 1); err != nil {
		t.Fatal(err)
	}
	if err := bootstrap(); !errors.Is(err, raft.ErrCantBootstrap) {
		t.Fatalf("bootstrap with a term but no entry, as after a crash: err = %v, want ErrCantBootstrap", err)
	}

	if err := s.ForgetHalfBootstrap(); err != nil {
		t.Fatal(err)
	}
	if err := bootstrap(); err != nil {
		t.Fatal(err)
	}

	if err := s.ForgetHalfBootstrap(); err != nil {
		t.Fatal(err)
	}
	if last, _ := s.Logs.LastIndex(); last != 1 {
		t.Fatalf("last index after a complete bootstrap and ForgetHalfBootstrap = %d, want 1", last)
	}
}

// storedRaftState is everything that raft can read.
type storedRaftState struct {
	First, Last uint64
	Logs        []raft.Log
	Term        uint64
	Vote        string
}

func readStoredRaftState(t *testing.T, s *Store) (st storedRaftState, err error) {
	t.Helper()
	if st.First, err = s.Logs.FirstIndex(); err != nil {
		return st, err
	}
	if st.Last, err = s.Logs.LastIndex(); err != nil {
		return st, err
	}
	for i := st.First; i > 0 && i <= st.Last; i++ {
		var l raft.Log
		if err := s.Logs.GetLog(i, &l); err != nil {
			return st, err
		}
		l.AppendedAt = time.Time{} // set by raft, used by nobody
		st.Logs = append(st.Logs, l)
	}
	if st.Term, err = s.Stable.GetUint64([]byte("CurrentTerm")); err != nil {
		return st, err
	}
	vote, err := s.Stable.Get([]byte("LastVoteCand"))
	st.Vote = string(vote)
	return st, err
}

// makeSampleDataDir makes a data directory with a log in tables and write-ahead logs. Entries
// were deleted at its beginning, and at its end because of a conflict. killed says
// whether the process was killed or closed the store. It also returns the
// content of the log.
func makeSampleDataDir(t *testing.T, killed bool) (dir string, want storedRaftState) {
	t.Helper()
	dir = t.TempDir()
	live := dir
	if killed {
		live = t.TempDir()
	}
	s, _ := mustOpenStore(t, live)
	store := func(index, term uint64, key string) {
		t.Helper()
		if err := s.Logs.StoreLog(&raft.Log{Index: index, Term: term, Data: encodeCommitEntry(t, key)}); err != nil {
			t.Fatal(err)
		}
	}

	for _, err := range []error{
		s.Stable.SetUint64([]byte("CurrentTerm"), 7),
		s.Stable.SetUint64([]byte("LastVoteTerm"), 7),
		s.Stable.Set([]byte("LastVoteCand"), []byte("n2")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	appendLogEntries(t, s.Logs, 1, 300)
	mustCloseStore(t, s)

	s, _ = mustOpenStore(t, live)
	if err := s.Logs.DeleteRange(250, 300); err != nil {
		t.Fatal(err)
	}
	store(250, 3, strings.Repeat("x", 10_000))
	mustCloseStore(t, s)

	s, _ = mustOpenStore(t, live)
	if err := s.Logs.StoreLog(&raft.Log{Index: 251, Term: 3, Type: raft.LogConfiguration, Data: []byte("whatever")}); err != nil {
		t.Fatal(err)
	}
	addEmptySnapshot(t, live, 100)
	if err := s.Logs.DeleteRange(1, 100); err != nil {
		t.Fatal(err)
	}
	for i := uint64(252); i < 260; i++ {
		store(i, 3, fmt.Sprint("single-", i))
	}

	want, err := readStoredRaftState(t, s)
	if err != nil {
		t.Fatal(err)
	}
	if killed {
		// The store still deletes old files in the background.
		nodetest.Eventually(t, "all files of the open store are copied", func() bool {
			dir = t.TempDir()
			err := os.CopyFS(dir, os.DirFS(live))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				t.Fatalf("copying the open store: %v", err)
			}
			return err == nil
		})
	} else {
		mustCloseStore(t, s)
	}
	return dir, want
}

// assertDamageRefusedOrHarmless opens a copy of dir after damage to a file of the log. It must be
// refused with one sentence, or have exactly the content want. Entries below the
// snapshot may be missing.
func assertDamageRefusedOrHarmless(
	t *testing.T, good string, want storedRaftState, what string, damage func(dir string) error,
) (refused bool) {
	t.Helper()
	dir := t.TempDir()
	if err := errors.Join(os.CopyFS(dir, os.DirFS(good)), damage(dir)); err != nil {
		t.Fatal(err)
	}

	halts := &haltRecorder{}
	s, err := tryOpenStore(dir, halts)
	if err != nil {
		assertHaltError(t, err, ExitHalted, "is damaged")
		return true
	}
	defer s.Close()

	got, err := readStoredRaftState(t, s)
	if err != nil {
		t.Fatalf("%s: the store opened without noticing the damage, and a later read fails: %v", what, err)
	}
	if !gocmp.Equal(got, want) {
		t.Fatalf("%s: the store opened without noticing that log, term or vote have changed (-want +got):\n%s",
			what, gocmp.Diff(want, got))
	}

	// It must also be possible to continue: writes use what the flip may have hit.
	if err := s.Logs.StoreLog(&raft.Log{Index: got.Last + 1, Term: 9, Data: encodeCommitEntry(t, "one-more")}); err != nil {
		t.Fatalf("%s: the store opened, but an append fails: %v", what, err)
	}
	if err := s.Logs.DeleteRange(got.First, got.First+50); err != nil {
		t.Fatalf("%s: the store opened, but deleting old entries fails: %v", what, err)
	}
	if len(halts.all()) != 0 {
		t.Fatalf("%s: the store opened, but reports damage later: %v", what, halts.all())
	}
	return false
}

// Every file of the log, and the one with term and vote, is damaged by flipped
// bits, cut short and removed.
func TestB29_DamagedLogIsRefusedOrReadsUnchanged(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, killed := range []bool{false, true} {
		t.Run(fmt.Sprint("killed=", killed), func(t *testing.T) {
			t.Parallel()
			good, want := makeSampleDataDir(t, killed)
			if assertDamageRefusedOrHarmless(t, good, want, "nothing", func(string) error { return nil }) {
				t.Fatal("an undamaged log is refused as damaged")
			}

			files, err := filepath.Glob(filepath.Join(good, LogDir, "*"))
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, filepath.Join(good, VoteFile))

			rnd := rand.New(rand.NewPCG(29, 1))
			refused := map[string]int{}
			for _, f := range files {
				b, err := os.ReadFile(f)
				name := filepath.Base(f)
				used := len(bytes.TrimRight(b, "\x00"))
				if err != nil || used == 0 {
					continue // a lock, or a marker that is only a name
				}
				change := func(what string, change func(path string) error) {
					if assertDamageRefusedOrHarmless(t, good, want, what+" of "+name, func(dir string) error {
						return change(filepath.Join(dir, strings.TrimPrefix(f, good)))
					}) {
						refused[strings.TrimLeft(name, "0123456789")]++
					}
				}
				flip := func(at int, bit int) {
					if name == VoteFile && nodetest.RaceDetector {
						return // as in TestB29_DamagedVoteFileIsRefusedOrReadsUnchanged
					}
					change(fmt.Sprintf("a flip of bit %d of byte %d", bit, at), func(path string) error {
						c := bytes.Clone(b)
						c[at] ^= 1 << bit
						return os.WriteFile(path, c, 0o600)
					})
				}

				for range bitFlipsPerFile {
					flip(rnd.IntN(used), rnd.IntN(8))
				}
				flip(used-1, 0)
				for _, n := range []int{0, used / 2} {
					change(fmt.Sprint("a cut to ", n), func(path string) error { return os.Truncate(path, int64(n)) })
				}
				change("the removal", os.Remove)
			}

			t.Logf("refused: %v", refused)
			// Not every byte of raft.db counts: bolt leaves old pages in it.
			for name, least := range map[string]int{"reach": bitFlipsPerFile + 4, VoteFile: 3} {
				if refused[name] < least {
					t.Errorf("%s was damaged %d times and refused %d times, want at least %d refusals",
						name, bitFlipsPerFile+4, refused[name], least)
				}
			}
		})
	}
}

var bitFlipsPerFile = nodetest.ShortOrLong(2, 3)

// An emptied log is not a new one if there is a snapshot, or if raft has run.
func TestB29_EmptiedLogIsRefusedAsDamaged(t *testing.T) {
	t.Parallel()
	good, want := makeSampleDataDir(t, true)
	if !assertDamageRefusedOrHarmless(t, good, want, "all removed", func(dir string) error {
		return errors.Join(os.RemoveAll(filepath.Join(dir, LogDir)), os.Remove(filepath.Join(dir, VoteFile)))
	}) {
		t.Error("a store with a snapshot opened although its log and votes were removed, want it refused as damaged")
	}
}

// raft panics on a gap after its newest snapshot; below it a gap is normal.
func TestStorageRefusesLogGapsAfterTheNewestSnapshot(t *testing.T) {
	t.Parallel()
	build := func(t *testing.T, snapshot uint64) error {
		dir := t.TempDir()
		s, _ := mustOpenStore(t, dir)
		if err := s.Stable.SetUint64([]byte("CurrentTerm"), 2); err != nil {
			t.Fatal(err)
		}
		appendLogEntries(t, s.Logs, 1, 20)
		appendLogEntries(t, s.Logs, 31, 40)
		if snapshot > 0 {
			addEmptySnapshot(t, dir, snapshot)
		}
		mustCloseStore(t, s)
		s, err := tryOpenStore(dir, &haltRecorder{})
		if err == nil {
			mustCloseStore(t, s)
		}
		return err
	}

	assertHaltError(t, build(t, 0), ExitHalted, "log entries 21 to 30 are missing")
	assertHaltError(t, build(t, 25), ExitHalted, "log entries 26 to 30 are missing")
	if err := build(t, 30); err != nil {
		t.Error(err)
	}

	t.Run("entries without a term", func(t *testing.T) {
		dir := t.TempDir()
		s, _ := mustOpenStore(t, dir)
		appendLogEntries(t, s.Logs, 1, 2)
		mustCloseStore(t, s)
		_, err := tryOpenStore(dir, &haltRecorder{})
		assertHaltError(t, err, ExitHalted, "no term")
	})
}

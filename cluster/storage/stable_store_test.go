package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/onced/onced/internal/lab/nodetest"
)

// A damaged raft.db is refused, or else term and vote are unchanged and can be
// written. bbolt alone would forget the last vote, or crash the process.
func TestB29_DamagedVoteFileIsRefusedOrReadsUnchanged(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	if nodetest.RaceDetector {
		t.Skip("a damaged file leads bbolt into memory that is not its own, which the race detector reports")
	}
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, VoteFile)
	open := func() (*stableStore, error) {
		return openStableStore(path, diskWatchdog{onDamage: func(error) {}})
	}
	s, err := open()
	if err != nil {
		t.Fatal(err)
	}

	for term := range uint64(9) {
		if err := s.SetUint64([]byte(keyTerm), term); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Set([]byte("LastVoteCand"), []byte("n2")); err != nil {
		t.Fatal(err)
	}
	if err := s.file.Close(); err != nil {
		t.Fatal(err)
	}
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	rnd := rand.New(rand.NewPCG(29, 2))
	refused := 0
	const times = 300 // raise it by hand for a thorough run
	for i := range times {
		path = filepath.Join(dir, fmt.Sprint(i)) // after a panic bbolt keeps the file locked
		bad := bytes.Clone(good)
		for range 1 + rnd.IntN(4) {
			bad[rnd.IntN(len(bytes.TrimRight(good, "\x00")))] ^= 1 << rnd.IntN(8)
		}
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}

		s, err := open()
		if err != nil || len(s.values) == 0 { // beside a log, a missing term is damage, too
			refused++
			continue
		}
		term, _ := s.GetUint64([]byte(keyTerm))
		vote, _ := s.Get([]byte("LastVoteCand"))
		if term != 8 || string(vote) != "n2" {
			t.Fatalf("a damaged raft.db was opened with term %d and vote %q, want a refusal, or 8 and n2", term, vote)
		}
		_ = s.SetUint64([]byte(keyTerm), 9) // may be refused, but must return
		_ = Recovered(s.file.Close)
		_ = os.Remove(path)
	}

	if refused == 0 || refused > times/2 { // most flips hit free pages
		t.Errorf("%d of %d damaged copies of raft.db were refused, want at least one and at most half", refused, times)
	}
}

// Random flips seldom hit the few bytes whose damage would change a vote, or bring back the one before.
func TestVoteFileIsRefusedIfItsVoteOrAMetaPageIsDamaged(t *testing.T) {
	t.Parallel()
	dir, vote := t.TempDir(), []byte("candidate")
	s, err := openStableStore(filepath.Join(dir, VoteFile), diskWatchdog{})
	must(t, err)
	must(t, s.Set([]byte("LastVoteCand"), vote))
	must(t, s.file.Close())
	good, err := os.ReadFile(filepath.Join(dir, VoteFile))
	must(t, err)
	flip := func(at int) []byte {
		bad := bytes.Clone(good)
		bad[at] ^= 1
		return bad
	}

	const transactionIDAt = 64 // in a meta page
	page := os.Getpagesize()
	for name, c := range map[string]struct {
		content []byte
		want    string
	}{
		"a flip in the vote":         {flip(bytes.Index(good, vote)), "term and vote have a wrong checksum"},
		"a flip in meta page 0":      {flip(transactionIDAt), "meta page 0"},
		"a flip in meta page 1":      {flip(page + transactionIDAt), "meta page 1"},
		"a cut in a meta page":       {good[:transactionIDAt], "truncated"},
		"a cut after the meta pages": {good[:2*page], "truncated"},
	} {
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path, c.content, 0o600))
		if _, err := openStableStore(path, diskWatchdog{}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("opening raft.db after %s: err = %v, want %q", name, err, c.want)
		}
	}

	if err := verifyBoltMetaPages(dir); !errors.Is(err, syscall.EISDIR) {
		t.Errorf("checking a file that cannot be read: err = %v, want EISDIR", err)
	}
}

type diskFullBoltStore struct{ *raftboltdb.BoltStore }

func (diskFullBoltStore) Set(_, _ []byte) error { return syscall.ENOSPC }

// raft panics when it cannot store its term. Before that, it is reported as a
// failed disk.
func TestFailedWriteOfAVoteHaltsTheNode(t *testing.T) {
	t.Parallel()
	s, halts := mustOpenStore(t, t.TempDir())
	if err := s.Stable.SetUint64([]byte("CurrentTerm"), 7); err != nil {
		t.Fatal(err)
	}
	s.stable.file = diskFullBoltStore{s.stable.file.(*raftboltdb.BoltStore)}
	if err := s.Stable.Set([]byte("LastVoteCand"), []byte("n2")); err == nil || len(halts.all()) != 1 {
		t.Fatalf("storing a vote on a full disk: err = %v, halts = %v; want an error and one halt", err, halts.all())
	}
	assertHaltError(t, halts.all()[0], ExitStalled, "LastVoteCand")
	if v, err := s.Stable.GetUint64([]byte("CurrentTerm")); v != 7 || err != nil {
		t.Errorf("term after the failed write = %d, %v; want 7", v, err)
	}
}

// A vote that is lost in a power cut could elect two leaders in one term.
func TestTheVoteFileIsOpenedWithFsyncEnabled(t *testing.T) {
	t.Parallel()
	s, _ := mustOpenStore(t, t.TempDir())
	db := reflect.ValueOf(s.stable.file).Elem().FieldByName("conn").Elem()
	if db.FieldByName("NoSync").Bool() {
		t.Error("raft.db is opened with NoSync, so a power cut can lose a vote")
	}
}

func TestAVoteKeepsItsCandidateOnlyWithinItsTerm(t *testing.T) {
	t.Parallel()
	s, err := openStableStore(filepath.Join(t.TempDir(), VoteFile), diskWatchdog{onDamage: func(error) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.file.Close()
	if err := errors.Join(s.SetUint64([]byte("LastVoteTerm"), 2), s.Set([]byte("LastVoteCand"), []byte("n2"))); err != nil {
		t.Fatal(err)
	}

	for _, step := range []struct {
		key  string
		term uint64
		want string
	}{{"LastVoteTerm", 2, "n2"}, {keyTerm, 3, "n2"}, {"LastVoteTerm", 3, ""}} {
		err := s.SetUint64([]byte(step.key), step.term)
		if got, _ := s.Get([]byte("LastVoteCand")); err != nil || string(got) != step.want {
			t.Errorf("after %s = %d: candidate = %q, error = %v, want %q", step.key, step.term, got, err, step.want)
		}
	}
}

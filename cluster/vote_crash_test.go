package cluster

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/storage"
)

// crashingStableStore loses all writes after the first few, as if its process had died there.
type crashingStableStore struct {
	raft.StableStore
	writesLeft atomic.Int64 // negative once a write was lost
}

func (s *crashingStableStore) Set(key, value []byte) error {
	if s.writesLeft.Add(-1) < 0 {
		return nil
	}
	return s.StableStore.Set(key, value)
}

func (s *crashingStableStore) SetUint64(key []byte, value uint64) error {
	if s.writesLeft.Add(-1) < 0 {
		return nil
	}
	return s.StableStore.SetUint64(key, value)
}

// writesPerVote are those of a vote in a new term: the term, the vote's term, and the candidate.
const writesPerVote = 3

// voteRequest is of a candidate whose log ends at lastIndex. The voter's ends at 1.
type voteRequest struct {
	candidate       string
	term, lastIndex uint64
}

// startVoterAndRequestVote runs raft on the vote file in dir for one request, and lets it crash after so many writes.
// It reports whether the vote was granted before the crash.
func startVoterAndRequestVote(t *testing.T, dir string, q voteRequest, writes int64) bool {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := storage.Open(storage.Options{
		Dir: dir, Logger: slog.New(slog.DiscardHandler), RaftLogger: hclog.NewNullLogger(),
		OnDamage: func(err error) { t.Errorf("the voter's store halts: %v", err) },
	})
	must(err)
	stable := &crashingStableStore{StableStore: store.Stable}
	stable.writesLeft.Store(1 + writes) // raft stores its term when it starts

	address, voter := raft.NewInmemTransport("voter")
	_, candidate := raft.NewInmemTransport(raft.ServerAddress(q.candidate))
	candidate.Connect(address, voter)
	conf := raft.DefaultConfig()
	conf.LocalID, conf.Logger = "voter", hclog.NewNullLogger()
	if last, _ := store.Logs.LastIndex(); last == 0 {
		must(store.Logs.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogNoop}))
		must(store.Stable.SetUint64([]byte("CurrentTerm"), 1))
	}
	r, err := raft.NewRaft(conf, noopFSM{}, store.Logs, stable, raft.NewInmemSnapshotStore(), voter)
	must(err)

	var response raft.RequestVoteResponse
	err = candidate.RequestVote("voter", address, &raft.RequestVoteRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte(q.candidate)},
		Term:      q.term, LastLogTerm: 1, LastLogIndex: q.lastIndex,
	}, &response)
	must(errors.Join(err, r.Shutdown().Error(), store.Close()))
	return response.Granted && stable.writesLeft.Load() >= 0
}

func TestB12_ACrashDuringAVoteAllowsNoSecondVote(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		dir := t.TempDir()
		for writes := range int64(writesPerVote + 1) {
			term := uint64(2 + writes)
			var granted []string
			if startVoterAndRequestVote(t, dir, voteRequest{"n1", term, 1}, writes) {
				granted = append(granted, "n1")
			}
			if startVoterAndRequestVote(t, dir, voteRequest{"n2", term, 1}, writesPerVote) {
				granted = append(granted, "n2")
			}

			if len(granted) != 1 {
				t.Errorf("crash after %d writes of a vote: the term's vote went to %v, want one candidate", writes, granted)
			}
		}
	})
}

// raft repeats a stored vote without comparing logs, so the new term must never be stored with the last term's candidate.
func TestB12_ACrashDuringAVoteElectsNoCandidateWithAShorterLog(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		dir := t.TempDir()
		if !startVoterAndRequestVote(t, dir, voteRequest{"n1", 2, 1}, writesPerVote) {
			t.Fatal("first vote: refused, want granted")
		}

		startVoterAndRequestVote(t, dir, voteRequest{"n2", 3, 1}, writesPerVote-1)
		if startVoterAndRequestVote(t, dir, voteRequest{"n1", 3, 0}, writesPerVote) {
			t.Error("vote for a candidate with a shorter log, after a crash: granted, want refused")
		}
	})
}

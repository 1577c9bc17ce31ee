package replication

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// fallBehind has the follower lack so many entries after entry 3, with no stream. It returns raft's call with entry 3.
func (l *replicationLink) fallBehind(r *raft.Raft, entries int, data []byte) raft.RPC {
	l.t.Helper()
	r.Apply(nil, 0)
	l.expectAppend("the stream's call", firstCommand).Respond(&raft.AppendEntriesResponse{Term: 2}, nil)
	own := l.expectAppend("raft's own call", firstCommand)
	applyOneByOne(r, entries, data)
	return *own
}

func TestCallsToAFollowerThatIsBehindGrowWithItsLatency(t *testing.T) {
	t.Parallel()
	const kib = 1 << 10
	for name, c := range map[string]struct {
		latency       time.Duration
		entries, size int
		want          []int
	}{
		"a near follower":            {0, 150, 0, []int{64, 64, 22}},
		"a far follower":             {10 * time.Millisecond, 400, 0, []int{164, 164, 72}},
		"the bytes fill a call":      {time.Second, 300, 8 * kib, []int{128, 128, 44}},
		"the next entry is too much": {time.Second, 200, 10 * kib, []int{102, 98}},
	} {
		for _, sender := range []string{"raft", "the stream"} {
			t.Run(name+"/"+sender, func(t *testing.T) {
				withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
					l.leader.appendLatency.Store(int64(c.latency))
					r, _ := l.electLeader()
					if sender == "raft" {
						acceptRaftRPC(l.fallBehind(r, c.entries, make([]byte, c.size)))
					} else {
						r.Apply(nil, 0)
						third := l.expectAppend("entry 3", firstCommand)
						applyOneByOne(r, c.entries, make([]byte, c.size))
						acceptRaftRPC(*third)
					}

					if got := l.acceptAllAppends(); !slices.Equal(got, c.want) || r.CommitIndex() != r.LastIndex() {
						t.Errorf("the calls have %v entries, and the commit index is %d; want %v and %d", got, r.CommitIndex(), c.want, r.LastIndex())
					}
				})
			})
		}
	}
}

// Small entries take much more memory than their bytes.
func TestEntryLimitIsBoundedBesideADiskThatHangs(t *testing.T) {
	t.Parallel()
	node := &switchableNode{}
	node.appendLatency.Store(int64(time.Hour))
	if got := (&Sender{node: node}).entryLimit(&follower{}); got != 10_064 {
		t.Errorf("entry limit at a latency of an hour = %d, want 10064", got)
	}
}

// withFarFollowerBehind runs test when a far follower is about to confirm entry 3, and lacks entries 4 to 103.
func withFarFollowerBehind(t *testing.T, test func(t *testing.T, l *replicationLink, r *raft.Raft, disk *holdableLogStore, third raft.RPC)) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		l.leader.appendLatency.Store(int64(regionsApart))
		r, disk := l.electLeader()
		l.leader.term.Store(2)
		test(t, l, r, disk, l.fallBehind(r, 100, nil))
	})
}

func TestALargeCallThatIsRefusedCommitsNothingAndIsNotRepeatedForLong(t *testing.T) {
	withFarFollowerBehind(t, func(t *testing.T, l *replicationLink, r *raft.Raft, _ *holdableLogStore, third raft.RPC) {
		acceptRaftRPC(third)
		large := l.nextAppend("the large call")
		time.Sleep(maxFollowerSilence)
		large.Respond(&raft.AppendEntriesResponse{Term: 2}, nil)
		r.Apply(nil, 0)
		time.Sleep(2 * refusedPause)

		l.expectAppend("after a refusal", appendSummary{prev: 3, prevTerm: 2, entries: raftAppendEntries, commit: 3})
		if got := r.CommitIndex(); got != 3 {
			t.Errorf("the follower has stored entries up to 3, and the commit index is %d", got)
		}
	})
}

// If the leader's write fails, raft's next index for the follower would be beyond its own log.
func TestALargeCallHasNoEntryThatTheLeaderIsStillWriting(t *testing.T) {
	withFarFollowerBehind(t, func(t *testing.T, l *replicationLink, _ *raft.Raft, disk *holdableLogStore, third raft.RPC) {
		if err := disk.StoreLog(&raft.Log{Index: 104, Term: 2}); err != nil {
			t.Fatal(err)
		}
		acceptRaftRPC(third)
		if got := l.acceptAllAppends(); !slices.Equal(got, []int{100}) {
			t.Errorf("the calls have %v entries, want the 100 whose write has returned", got)
		}
	})
}

// hookedLogStore calls beforeRead for each entry that is read, and fails the read with its error.
type hookedLogStore struct {
	raft.LogStore
	beforeRead func(index uint64) error
}

func (s hookedLogStore) GetLog(index uint64, l *raft.Log) error {
	if err := s.beforeRead(index); err != nil {
		return err
	}
	return s.LogStore.GetLog(index, l)
}

func TestALargeCallEndsBeforeAnEntryThatCannotBeRead(t *testing.T) {
	withFarFollowerBehind(t, func(t *testing.T, l *replicationLink, _ *raft.Raft, disk *holdableLogStore, third raft.RPC) {
		l.leader.net.raftLog.LogStore = hookedLogStore{disk, func(index uint64) error {
			if index == 84 {
				return raft.ErrLogNotFound
			}
			return nil
		}}
		acceptRaftRPC(third)
		if got := l.acceptAllAppends(); !slices.Equal(got, []int{80, 20}) {
			t.Errorf("the calls have %v entries, want 80 before the entry and 20 from it on", got)
		}
	})
}

func TestNoEntryIsReadForACallThatIsFull(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		l.leader.appendLatency.Store(int64(regionsApart))
		r, disk := l.electLeader()
		third := l.fallBehind(r, 100, make([]byte, maxAppendBytes/raftAppendEntries))
		l.leader.net.raftLog.LogStore = hookedLogStore{disk, func(index uint64) error {
			t.Errorf("entry %d is read for a call whose bytes are used up", index)
			return nil
		}}
		acceptRaftRPC(third)
		if got := l.acceptAllAppends(); !slices.Equal(got, []int{64, 36}) {
			t.Errorf("the calls have %v entries, want 64 and 36", got)
		}
	})
}

func TestALeaderThatIsDeposedWhileItReadsALargeCallSendsNothing(t *testing.T) {
	withFarFollowerBehind(t, func(t *testing.T, l *replicationLink, _ *raft.Raft, disk *holdableLogStore, third raft.RPC) {
		l.leader.net.raftLog.LogStore = hookedLogStore{disk, func(index uint64) error {
			if index < 103 {
				return nil
			}
			l.leader.term.Store(3)
			return disk.StoreLog(&raft.Log{Index: index, Term: 3})
		}}
		acceptRaftRPC(third)
		l.expectNoAppend("after the next leader has replaced the call's last entry")
		if got := l.leader.term.Load(); got != 3 {
			t.Errorf("the term is %d, want 3: the leader has not read the call's last entry", got)
		}
	})
}

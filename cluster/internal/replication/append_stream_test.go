package replication

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const regionsApart = 40 * time.Millisecond

// electDistantLeader is electLeader with entry 3 committed, too. Its reply took distance and storeTime.
func (l *replicationLink) electDistantLeader(distance, storeTime time.Duration) (*raft.Raft, *holdableLogStore) {
	l.t.Helper()
	l.leader.distance.Store(int64(distance))
	r, disk := l.electLeader()
	r.Apply(nil, 0)
	third := l.expectAppend("entry 3", firstCommand)
	time.Sleep(distance + storeTime)
	acceptRaftRPC(*third)
	synctest.Wait()
	return r, disk
}

// applyOneByOne proposes entries, and gives the stream the time to send each by itself.
func applyOneByOne(r *raft.Raft, entries int, data []byte) {
	for range entries {
		r.Apply(data, 0)
		synctest.Wait()
	}
}

func (l *replicationLink) acceptAndSummarizeAllAppends() (calls []appendSummary) {
	for synctest.Wait(); len(l.appends) > 0; synctest.Wait() {
		rpc := <-l.appends
		calls = append(calls, summarizeAppend(rpc.Command.(*raft.AppendEntriesRequest)))
		acceptRaftRPC(rpc)
	}
	return calls
}

// acceptAllAppends returns the number of entries in each call.
func (l *replicationLink) acceptAllAppends() (entries []int) {
	for _, call := range l.acceptAndSummarizeAllAppends() {
		entries = append(entries, call.entries)
	}
	return entries
}

// raft's call has all entries of the leader's log. If it counts one that is still on its way, a write is
// acknowledged without a quorum.
func TestRaftCountsOnlyTheEntriesThatTheStreamHasDelivered(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		resp raft.AppendEntriesResponse
		err  error
	}{
		"a broken connection": {raft.AppendEntriesResponse{Term: 2, Success: true}, errors.New("broken")},
		"a full disk":         {raft.AppendEntriesResponse{Term: 2}, nil},
		"another term":        {raft.AppendEntriesResponse{Term: 1, Success: true}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
				r, _ := l.electDistantLeader(regionsApart, time.Millisecond)
				applyOneByOne(r, 4, nil)
				for index := uint64(4); index <= 5; index++ {
					l.acceptAppend("one of four calls under way", appendSummary{prev: index - 1, prevTerm: 2, entries: 1, commit: 3})
					if got := r.CommitIndex(); got != index {
						t.Fatalf("after the follower has stored entry %d of 7: commit index = %d", index, got)
					}
				}

				l.expectAppend("entry 6", appendSummary{prev: 5, prevTerm: 2, entries: 1, commit: 3}).Respond(&c.resp, c.err)
				synctest.Wait()
				if got := r.CommitIndex(); got != 5 {
					t.Fatalf("after entry 6 has met %s: commit index = %d, want 5", name, got)
				}
				if calls := l.acceptAllAppends(); !slices.Contains(calls, 2) || r.CommitIndex() != 7 {
					t.Errorf("then the calls have %v entries, and the commit index is %d; want raft's own with 2, and 7", calls, r.CommitIndex())
				}
			})
		})
	}
}

func TestTheStreamHasOnlyAsManyCallsUnderWayAsKeepTheFollowerBusy(t *testing.T) {
	t.Parallel()
	const ms, entries = time.Millisecond, 20
	for name, c := range map[string]struct {
		distance, storeTime time.Duration
		calls               int
	}{
		"a near follower": {0, ms, 1},
		"zones":           {2 * ms, 2 * ms, 2},
		"far zones":       {10 * ms, 4 * ms, 4},
		"regions":         {regionsApart, 2 * ms, MaxStreamCalls},
		"no time at all":  {regionsApart, 0, MaxStreamCalls},
		"a slow disk":     {regionsApart, 60 * ms, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
				r, _ := l.electDistantLeader(c.distance, c.storeTime)
				applyOneByOne(r, entries, nil)
				want := append(slices.Repeat([]int{1}, c.calls), entries-c.calls)
				if got := l.acceptAllAppends(); !slices.Equal(got, want) || r.CommitIndex() != 3+entries {
					t.Errorf("the calls have %v entries, and the commit index is %d; want %v and %d", got, r.CommitIndex(), want, 3+entries)
				}
			})
		})
	}
}

// The time in the follower's queue says nothing about its disk.
func TestCallsThatHaveQueuedAtAQuickFollowerDoNotSlowTheStream(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electDistantLeader(regionsApart, time.Millisecond)
		applyOneByOne(r, 2, nil)
		time.Sleep(5 * regionsApart)
		l.acceptAllAppends()
		applyOneByOne(r, 5, nil)
		if got := l.acceptAllAppends(); len(got) != 5 {
			t.Errorf("after one late reply and a quick one, the calls have %v entries, want one each", got)
		}
	})
}

func TestTheStreamLimitsItsCallsAndTheBytesUnderWay(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		distance time.Duration
		entries  int
		data     []byte
		want     []int
	}{
		"bytes in a call": {0, 8, make([]byte, maxAppendBytes/4), []int{1, 4, 3}},
		"bytes under way": {regionsApart, 7, make([]byte, maxAppendBytes/4), []int{1, 1, 1, 1, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
				r, _ := l.electDistantLeader(c.distance, time.Millisecond)
				applyOneByOne(r, c.entries, c.data)
				if got := l.acceptAllAppends(); !slices.Equal(got, c.want) {
					t.Errorf("the calls have %v entries, want %v", got, c.want)
				}
			})
		})
	}
}

// Otherwise each response of 1 MiB would take a second round trip, for the reserves between it and the next.
func TestSmallEntriesShareTheCallOfALargeOne(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electDistantLeader(0, time.Millisecond)
		for range 3 {
			applyOneByOne(r, 1, make([]byte, maxAppendBytes+1))
			applyOneByOne(r, 1, []byte("reserve"))
		}
		if got, want := l.acceptAllAppends(), []int{1, 1, 2, 2}; !slices.Equal(got, want) {
			t.Errorf("the calls have %v entries, want %v", got, want)
		}
	})
}

// The other followers of a larger cluster commit entries that this one has not got yet. Its log may still have
// another leader's entries at those indexes.
func TestNoCallOfTheStreamHasACommitIndexBeyondWhatItVerifies(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		_, disk := l.electDistantLeader(0, time.Millisecond)
		var logs []*raft.Log
		for index := range uint64(3) {
			logs = append(logs, &raft.Log{Index: 4 + index, Term: 2, Data: largeData})
		}
		if err := disk.StoreLogs(logs[:2]); err != nil {
			t.Fatal(err)
		}

		l.leader.net.followers.byID["n2"].stream.offer(logs[2:], 5, 0)
		for prev := uint64(3); prev <= 5; prev++ {
			l.acceptAppend("a follower that is behind", appendSummary{prev: prev, prevTerm: 2, entries: 1, commit: min(prev+1, 5)})
		}
	})
}

func TestADeposedLeaderFillsNoGapWithAnotherLeadersEntries(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(raft.LogStore) error{
		"replaced": func(log raft.LogStore) error { return log.StoreLog(&raft.Log{Index: 6, Term: 3}) },
		"deleted":  func(log raft.LogStore) error { return log.DeleteRange(6, 6) },
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
				r, disk := l.electDistantLeader(regionsApart, time.Second)
				applyOneByOne(r, 4, nil) // 4 and 5 are under way, and 6 and 7 wait
				stepDownInSameTerm(t, r, disk)
				l.leader.term.Store(3)
				if err := change(disk); err != nil {
					t.Fatal(err)
				}
				for _, got := range l.acceptAndSummarizeAllAppends() { // raft may repeat a call that it had begun
					if got.prev+uint64(got.entries) > 5 {
						t.Errorf("the follower gets the append %+v, want none beyond entry 5", got)
					}
				}

				own := l.startAppend(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 5, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 6, Term: 3}}})
				l.expectNoAppend("raft's own call, after its term")
				if got := own(); !got.failed {
					t.Errorf("raft's own call after its term = %+v, want an error", got)
				}
			})
		})
	}
}

func TestRaftWaitsForNoStreamThatHasLostItsPurpose(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*replicationLink)
		after  time.Duration
	}{
		"the follower moves or leaves": {func(l *replicationLink) { l.leader.deposed.Store(true) }, maxFollowerSilence},
		"its disk is replaced":         {func(l *replicationLink) { l.leader.net.Followers().Forget("n2") }, 0},
		"no reply comes":               {func(*replicationLink) {}, transportCallTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
				r, _ := l.electDistantLeader(regionsApart, time.Millisecond)
				applyOneByOne(r, 2, nil)
				fourth := appendSummary{prev: 3, prevTerm: 2, entries: 1, commit: 3}
				l.expectAppend("the stream's call", fourth)
				l.expectNoAppend("while that is under way")

				c.change(l)
				time.Sleep(c.after)
				l.expectAppend("raft's own call", fourth)
			})
		})
	}
}

// With slow disks everywhere, the follower's next reply would come after the leader's lease has ended.
func TestRaftGetsAReplyThatCameDuringTheLeadersWriteWhenThatEnds(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, disk := l.electDistantLeader(regionsApart, time.Millisecond)
		disk.holdNextWrite()
		r.Apply(nil, 0)
		l.acceptAppend("during the leader's write", appendSummary{prev: 3, prevTerm: 2, entries: 1, commit: 3})
		l.leader.net.followers.byID["n2"].stream.offer([]*raft.Log{{Index: 5, Term: 2}}, 3, regionsApart)
		l.expectAppend("the next call, which gets no reply", appendSummary{prev: 4, prevTerm: 2, entries: 1, commit: 3})

		time.Sleep(150 * time.Millisecond)
		if disk.finishWrite(nil); r.CommitIndex() != 4 {
			t.Errorf("after both writes: commit index = %d, want 4", r.CommitIndex())
		}
	})
}

func TestRaftTakesOverFromAStreamThatAStallHasEnded(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electDistantLeader(regionsApart, time.Millisecond)
		l.leader.stalled.Store(true)
		r.Apply(nil, 0)
		l.expectNoAppend("during the stall")

		l.leader.stalled.Store(false)
		r.Apply(nil, 0)
		time.Sleep(regionsApart) // raft pauses after its own call has failed
		l.acceptAppend("after the stall", appendSummary{prev: 3, prevTerm: 2, entries: 2, commit: 3})
	})
}

// A follower that refuses entries would otherwise get a new connection for each.
func TestAStreamStartsAgainOnlyWhenRaftHasGotAnEntryThrough(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electDistantLeader(regionsApart, time.Millisecond)
		r.Apply(nil, 0)
		fourth := appendSummary{prev: 3, prevTerm: 2, entries: 1, commit: 3}
		l.expectAppend("the stream's call", fourth).Respond(&raft.AppendEntriesResponse{Term: 2}, nil)
		own := l.expectAppend("raft's own call", fourth)
		r.Apply(nil, 0)
		l.expectNoAppend("entry 5, after the refusal")

		acceptRaftRPC(*own)
		l.nextAppend("raft's call with entry 5")
		r.Apply(nil, 0)
		l.expectAppend("a new stream, beside raft's call", appendSummary{prev: 4, prevTerm: 2, entries: 2, commit: 4})
	})
}

// raft must learn from the follower itself whether that has a change of members, or is still there.
func TestRaftSendsWhatTheStreamDoesNotCarry(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electDistantLeader(regionsApart, time.Millisecond)
		empty := l.startAppend(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 2, PrevLogTerm: 2})
		l.acceptAppend("a call without entries", appendSummary{prev: 2, prevTerm: 2})
		empty()
		empty = l.startAppend(raft.AppendEntriesRequest{Term: 2, LeaderCommitIndex: 3})
		l.expectNoAppend("a call that verifies no entry, and so is a mere heartbeat")
		empty()

		r.Barrier(0)
		l.acceptAppend("an entry of raft's own", appendSummary{prev: 3, prevTerm: 2, entries: 1, commit: 3})
		r.Apply(nil, 0)
		l.acceptAppend("the stream's next call", appendSummary{prev: 3, prevTerm: 2, entries: 2, commit: 4})
		if got := r.CommitIndex(); got != 5 {
			t.Errorf("commit index = %d, want 5", got)
		}
	})
}

// Bytes that stayed counted after their reply would close the stream, and raft would wait for it for ever.
func TestAReplyFreesAllBytesOfItsCall(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electDistantLeader(0, time.Millisecond)
		for round := range 8 {
			applyOneByOne(r, 4, make([]byte, maxAppendBytes/8))
			if l.acceptAllAppends(); r.CommitIndex() != r.LastIndex() {
				t.Fatalf("round %d: commit index = %d, want %d", round, r.CommitIndex(), r.LastIndex())
			}
		}
	})
}

// A new stream tells raft that the follower has what follower.acked says. With a wrong value there, an entry is
// committed without a majority.
func TestANewStreamCountsOnlyTheEntriesThatTheFollowerHasAccepted(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electLeader()
		acceptRaftRPC(l.fallBehind(r, 3, largeData))
		fourth := l.nextAppend("entry 4")
		time.Sleep(appendsFor + time.Millisecond) // raft's call of three entries ends after its first part
		acceptRaftRPC(fourth)
		fifth := l.nextAppend("entry 5")

		applyOneByOne(r, 1, nil) // a new stream starts, and gets no reply
		fifth.Respond(&raft.AppendEntriesResponse{Term: 2}, errors.New("broken"))
		applyOneByOne(r, 1, nil)
		time.Sleep(100 * time.Millisecond) // raft pauses after the failure, and then asks the stream
		synctest.Wait()
		if got := r.CommitIndex(); got != 4 {
			t.Errorf("the follower has stored entries up to 4, and the commit index is %d", got)
		}
	})
}

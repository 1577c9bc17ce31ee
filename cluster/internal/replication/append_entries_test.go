package replication

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// largeData fills more than half of a call, so two entries with it are sent apart.
var largeData = make([]byte, maxAppendBytes/2+1)

// raft counts the entries that are left in its request as stored. If one was not, a write is
// acknowledged without a quorum.
func TestSplitAppendReportsOnlyTheEntriesThatWereStored(t *testing.T) {
	t.Parallel()
	type reply struct {
		resp  raft.AppendEntriesResponse
		err   error
		after time.Duration
	}
	var (
		stored   = reply{resp: raft.AppendEntriesResponse{Term: 3, Success: true}}
		slow     = reply{resp: stored.resp, after: 2 * appendsFor}
		broken   = reply{resp: stored.resp, err: errors.New("broken")}
		diskFull = reply{resp: raft.AppendEntriesResponse{Term: 3}}
		mismatch = reply{resp: raft.AppendEntriesResponse{Term: 3, NoRetryBackoff: true}}
		deposed  = reply{resp: raft.AppendEntriesResponse{Term: 4}}
	)
	args := raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 1, PrevLogTerm: 1, LeaderCommitIndex: 4, Entries: []*raft.Log{
		{Index: 2, Term: 1}, {Index: 3, Term: 2, Data: largeData}, {Index: 4, Term: 3, Data: largeData}, {Index: 5, Term: 3},
	}}
	parts := []appendSummary{{prev: 1, prevTerm: 1, entries: 2, commit: 3}, {prev: 3, prevTerm: 2, entries: 2, commit: 4}}

	for name, c := range map[string]struct {
		replies   []reply
		want      appendResult
		confirmed uint64 // for the witness
	}{
		"both parts are stored":         {[]reply{stored, stored}, appendResult{term: 3, success: true, counted: 4}, 4},
		"the first is slow":             {[]reply{slow}, appendResult{term: 3, success: true, counted: 2}, 3},
		"the second fails":              {[]reply{stored, broken}, appendResult{term: 3, success: true, counted: 2}, 3},
		"the second meets a full disk":  {[]reply{stored, diskFull}, appendResult{term: 3, success: true, counted: 2}, 3},
		"the second meets a later term": {[]reply{stored, deposed}, appendResult{term: 4}, 3},
		"the first fails":               {[]reply{broken}, appendResult{failed: true}, 0},
		"the first meets a full disk":   {[]reply{diskFull}, appendResult{failed: true}, 0},
		"the first meets another log":   {[]reply{mismatch}, appendResult{term: 3}, 0},
		"the first meets a later term":  {[]reply{deposed}, appendResult{term: 4}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
				result := l.startAppend(args)
				for i, reply := range c.replies {
					call := l.expectAppend("split append", parts[i])
					time.Sleep(reply.after)
					call.Respond(&reply.resp, reply.err)
				}
				l.expectNoAppend("after the last response")

				if got := result(); got != c.want {
					t.Errorf("split append: raft learns %+v, want %+v", got, c.want)
				}
				if got := l.leader.net.Followers().CommitIndexes()["n2"]; got != c.confirmed {
					t.Errorf("last committed entry that the follower is known to have = %d, want %d", got, c.confirmed)
				}
			})
		})
	}
}

func TestEntryAboveTheSizeLimitIsSentWithOnlySmallOnes(t *testing.T) {
	t.Parallel()
	entries := []*raft.Log{{Data: make([]byte, maxAppendBytes+1)}, {Data: make([]byte, bytesBehindFirstEntry)}, {Data: []byte{1}}}
	if got := entriesFittingOneAppend(entries); len(got) != 2 {
		t.Errorf("a call that begins with an entry above the limit has %d entries, want 2", len(got))
	}
}

// The cut of unsent entries works only as long as raft reads its request again after the call.
func TestLeaderCommitsOnlyTheStoredPartOfASplitAppend(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electLeader()
		r.Apply(nil, 0)
		third := l.expectAppend("entry 3", appendSummary{prev: 2, prevTerm: 2, entries: 1, commit: 2})
		r.Apply(largeData, 0)
		r.Apply(largeData, 0)
		l.expectNoAppend("while entry 3 is under way")

		third.Respond(&raft.AppendEntriesResponse{}, errors.New("broken"))
		l.expectAppend("raft's own call", appendSummary{prev: 2, prevTerm: 2, entries: 1, commit: 2}).
			Respond(&raft.AppendEntriesResponse{}, errors.New("broken"))
		time.Sleep(appendsFor / 2) // raft pauses, and then passes all three entries in one call
		l.acceptAppend("first part", appendSummary{prev: 2, prevTerm: 2, entries: 2, commit: 2})
		l.expectAppend("second part", appendSummary{prev: 4, prevTerm: 2, entries: 1, commit: 2}).
			Respond(&raft.AppendEntriesResponse{Term: 2}, nil)

		synctest.Wait()
		if got := r.CommitIndex(); got != 4 {
			t.Errorf("after the follower has stored entry 4 and refused entry 5: commit index = %d, want 4", got)
		}
	})
}

// The follower has an entry 3 of a deposed leader. The next leader has committed another entry 3.
func TestFollowerCommitsNoEntryBeyondThoseOfTheAppend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newReplicationLink(t)
		follower := l.startRaft(l.follower, raft.NewInmemStore())
		shared, stale := &raft.Log{Index: 2, Term: 2}, &raft.Log{Index: 3, Term: 2}

		for _, step := range []struct {
			name string
			args raft.AppendEntriesRequest
			want uint64
		}{
			{"the deposed leader's entries", raft.AppendEntriesRequest{Term: 2, Entries: []*raft.Log{shared, stale}}, 0},
			{"no entries", raft.AppendEntriesRequest{Term: 3, LeaderCommitIndex: 3}, 1},
			{"entry 2", raft.AppendEntriesRequest{Term: 3, LeaderCommitIndex: 3, Entries: []*raft.Log{shared}}, 2},
		} {
			step.args.PrevLogEntry, step.args.PrevLogTerm = 1, 1
			if got := l.startAppend(step.args)(); !got.success || follower.CommitIndex() != step.want {
				t.Fatalf("append with %s: result = %+v, the follower's commit index = %d; want success and %d",
					step.name, got, follower.CommitIndex(), step.want)
			}
			if got := follower.LastIndex(); got != 3 {
				t.Fatalf("append with %s: the follower's last index = %d, want 3, since no entry conflicts", step.name, got)
			}
		}
	})
}

func TestAppendRedialsOnlyForEntriesAndWhileTheNodeLeads(t *testing.T) {
	t.Parallel()
	entry := raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{Index: 1, Term: 3}}}
	for name, c := range map[string]struct {
		args        raft.AppendEntriesRequest
		afterSecond func(*replicationLink)
		takes       time.Duration
		failed      bool
	}{
		"the follower returns": {entry, func(l *replicationLink) {
			l.unreachable.Store(false)
			time.Sleep(redialEvery)
			l.acceptAppend("after the follower's return", appendSummary{entries: 1})
		}, time.Second, false},
		"the node is deposed": {entry, func(l *replicationLink) { l.leader.deposed.Store(true) }, time.Second, true},
		"the network closes":  {entry, func(l *replicationLink) { l.leader.net.Close() }, time.Second, true},
		"nothing changes":     {entry, nil, RedialAtMost, true},
		"a heartbeat":         {raft.AppendEntriesRequest{Term: 3}, nil, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
				l.unreachable.Store(true)
				began, result := time.Now(), l.startAppend(c.args)
				if c.afterSecond != nil {
					time.Sleep(time.Second)
					c.afterSecond(l)
				}

				got := result()
				if took := time.Since(began).Truncate(time.Second); got.failed != c.failed || took != c.takes {
					t.Errorf("append to an unreachable follower: %+v after %v, want failed = %t after %v", got, took, c.failed, c.takes)
				}
			})
		})
	}
}

// Any message would keep the follower from electing a leader that works.
func TestLeaderWithAStalledDiskSendsNothing(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electLeader()
		go l.leader.net.NotifyCommitIndex(t.Context(), r, r.LastIndex)
		l.leader.stalled.Store(true)

		l.leader.net.Commits().OnCommit(1, false)
		time.Sleep(commitQuiet)
		l.expectNoAppend("after a commit")

		r.Apply(nil, 0)
		l.expectNoAppend("after a proposal")
		if got := r.CommitIndex(); got != 2 {
			t.Errorf("commit index after an entry that was not sent = %d, want 2", got)
		}

		got := l.startAppend(raft.AppendEntriesRequest{Term: 2})()
		if silenced := l.leader.net.WasSilencedByDiskWithin(0); !got.failed || !silenced {
			t.Errorf("heartbeat: result = %+v, reported as silenced = %t; want a failure and true", got, silenced)
		}
	})
}

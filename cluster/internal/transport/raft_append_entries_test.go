package transport

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// TestEntriesAreSentEarlyOnlyToCaughtUpFollowers checks that entries are sent early only by this term's leader,
// only to a follower that has all earlier ones, and one message at a time. The
// early reply answers raft's own call only if that has the same entries.
func TestEntriesAreSentEarlyOnlyToCaughtUpFollowers(t *testing.T) {
	t.Parallel()
	entries := func(term uint64, indexes ...uint64) (logs []*raft.Log) {
		for _, i := range indexes {
			logs = append(logs, &raft.Log{Index: i, Term: term})
		}
		return logs
	}
	newNotifier := func() *CommitNotifier { // n2 has the log up to 7 in term 3, and knows that 5 is committed
		c := newCommitNotifier()
		c.recordFollowerAck("n2", "n2:1", &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 6, PrevLogTerm: 2, LeaderCommitIndex: 5, Entries: entries(3, 7)})
		return c
	}

	for _, tt := range []struct {
		name   string
		term   uint64
		logs   []*raft.Log
		commit uint64 // the commit index in the message; 0: nothing is sent
	}{
		{"the next entry", 3, entries(3, 8), 7},
		{"the next two", 3, entries(3, 8, 9), 7},
		{"a gap", 3, entries(3, 9), 0},
		{"entries that it has", 3, entries(3, 7), 0},
		{"a later term", 4, entries(4, 8), 0},
	} {
		c := newNotifier()
		calls := c.prepareAppendsBeforeLocalWrite(tt.term, 99, tt.logs)
		f, ok := calls["n2"]
		if ok != (tt.commit != 0) {
			t.Errorf("%s: %d appends are sent before the leader's own write, want one = %t",
				tt.name, len(calls), tt.commit != 0)
			continue
		}
		if !ok {
			continue
		}

		a := f.early.args
		if a.PrevLogEntry != 7 || a.PrevLogTerm != 3 || a.LeaderCommitIndex != tt.commit || len(a.Entries) != len(tt.logs) {
			t.Errorf("%s: early append = %+v, want it to follow entry 7 of term 3, with commit index %d and %d entries",
				tt.name, a, tt.commit, len(tt.logs))
		}
		if len(c.prepareAppendsBeforeLocalWrite(tt.term, 99, tt.logs)) != 0 {
			t.Errorf("%s: a second early append is prepared while the first is in flight", tt.name)
		}

		same := a
		if c.findAlreadySentAppend("n2", &same) != f.early || c.findAlreadySentAppend("n3", &same) != nil {
			t.Errorf("%s: raft's identical append must match the early one for n2, and for no other follower", tt.name)
		}
		for what, change := range map[string]func(*raft.AppendEntriesRequest){
			"another term":               func(r *raft.AppendEntriesRequest) { r.Term++ },
			"behind another":             func(r *raft.AppendEntriesRequest) { r.PrevLogEntry-- },
			"behind one of another term": func(r *raft.AppendEntriesRequest) { r.PrevLogTerm-- },
			"one entry more": func(r *raft.AppendEntriesRequest) {
				r.Entries = append(entries(3, 8), entries(3, 8, 9, 10)[len(r.Entries):]...)
			},
			"a heartbeat": func(r *raft.AppendEntriesRequest) { r.Entries = nil },
		} {
			other := a
			change(&other)
			if c.findAlreadySentAppend("n2", &other) != nil {
				t.Errorf("%s: the response to the early append is reused for a different append (%s)", tt.name, what)
			}
		}
	}
}

// TestStaleResponseToAnEarlyAppendIsNotReused checks that an old early reply is not used: raft
// takes a reply as a sign that the follower is alive now.
func TestStaleResponseToAnEarlyAppendIsNotReused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testStaleResponseToAnEarlyAppendIsNotReused)
}

func testStaleResponseToAnEarlyAppendIsNotReused(t *testing.T) {
	for _, tt := range []struct {
		ok   bool
		age  time.Duration
		want bool
	}{{true, 0, true}, {false, 0, false}, {true, 2 * earlyResponseMaxAge, false}} {
		a := &appendBeforeLocalWrite{done: make(chan struct{}), ok: tt.ok, at: time.Now().Add(-tt.age)}
		close(a.done)
		if a.awaitUsableResponse(nil) != tt.want {
			t.Errorf("response to an early append (success = %t, age %v): usable = %t, want %t",
				tt.ok, tt.age, !tt.want, tt.want)
		}
	}
}

func TestCommitNotificationCoversOnlyAcknowledgedEntries(t *testing.T) {
	t.Parallel()
	acknowledged := func(c *CommitNotifier, term, prev, commit uint64, entries ...uint64) {
		args := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: prev, PrevLogTerm: 1, LeaderCommitIndex: commit}
		for _, i := range entries {
			args.Entries = append(args.Entries, &raft.Log{Index: i, Term: term})
		}
		c.recordFollowerAck("n2", "n2:1", args)
	}

	for _, tt := range []struct {
		name         string
		term, commit uint64 // of the leader, now
		prev, told   uint64 // what the follower has acknowledged in term 3
		entries      []uint64
		want         uint64 // the commit index to send; 0: none
	}{
		{"committed since", 3, 7, 6, 6, []uint64{7}, 7},
		{"told already", 3, 7, 7, 7, nil, 0},
		{"not committed yet", 3, 6, 6, 6, []uint64{7}, 0},
		{"a follower that is behind", 3, 90, 6, 5, []uint64{7, 8}, 8},
		{"of an earlier term", 4, 7, 6, 6, []uint64{7}, 0},
		{"an empty log", 3, 7, 0, 0, nil, 0},
	} {
		c := newCommitNotifier()
		acknowledged(c, 3, tt.prev, tt.told, tt.entries...)
		due := c.prepareDueNotifications(tt.term, tt.commit)
		d, ok := due["n2"]
		switch {
		case !ok && tt.want != 0, ok && d.args.LeaderCommitIndex != tt.want:
			t.Errorf("%s: due commit notifications = %+v, want commit index %d (0 means none)", tt.name, due, tt.want)
			continue
		case !ok:
			continue
		}

		if last := tt.prev + uint64(len(tt.entries)); d.args.PrevLogEntry != last || len(d.args.Entries) != 0 || d.args.Term != tt.term {
			t.Errorf("%s: the commit notification follows entry %d in term %d with %d entries, want %d, %d and none",
				tt.name, d.args.PrevLogEntry, d.args.Term, len(d.args.Entries), last, tt.term)
		}

		if len(c.prepareDueNotifications(tt.term, tt.commit)) != 0 {
			t.Errorf("%s: a second commit notification is prepared while the first is in flight", tt.name)
		}
		c.finishNotification("n2", d, true)
		if len(c.prepareDueNotifications(tt.term, tt.commit)) != 0 {
			t.Errorf("%s: the commit index is sent again after the follower has acknowledged it", tt.name)
		}
	}
}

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
				if got := l.leader.net.Commits().FollowerCommitIndexes()["n2"]; got != c.confirmed {
					t.Errorf("last committed entry that the follower is known to have = %d, want %d", got, c.confirmed)
				}
			})
		})
	}
}

func TestEntryAboveTheSizeLimitIsSentAlone(t *testing.T) {
	t.Parallel()
	if got := entriesFittingOneAppend([]*raft.Log{{Data: make([]byte, maxAppendBytes+1)}, {}}); len(got) != 1 {
		t.Errorf("a call that begins with an entry above the limit has %d entries, want 1", len(got))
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

// firstCommand is the append with the first entry that is proposed after electLeader.
var firstCommand = appendSummary{prev: 2, prevTerm: 2, entries: 1, commit: 2}

func TestEarlyAppendCountsOnlyOnceBothNodesHaveStoredIt(t *testing.T) {
	t.Parallel()
	stored := raft.AppendEntriesResponse{Term: 2, Success: true}
	for name, c := range map[string]struct {
		resp       raft.AppendEntriesResponse
		err        error
		writeTakes time.Duration
		sentAgain  bool
	}{
		"stored":          {resp: stored},
		"stored long ago": {resp: stored, writeTakes: 2 * earlyResponseMaxAge, sentAgain: true},
		"refused":         {resp: raft.AppendEntriesResponse{Term: 2}, sentAgain: true},
		"failed":          {resp: stored, err: errors.New("broken"), sentAgain: true},
		"in another term": {resp: raft.AppendEntriesResponse{Term: 1, Success: true}, sentAgain: true},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
				r, disk := l.electLeader()
				expectCommitIndex := func(when string, want uint64) {
					t.Helper()
					l.expectNoAppend(when)
					if got := r.CommitIndex(); got != want {
						t.Fatalf("%s: commit index = %d, want %d", when, got, want)
					}
				}

				disk.holdNextWrite()
				r.Apply(nil, 0)
				l.expectAppend("during the leader's write", firstCommand).Respond(&c.resp, c.err)
				time.Sleep(c.writeTakes)
				expectCommitIndex("during the leader's write", 2)
				confirmed := l.leader.net.Commits().FollowerCommitIndexes()["n2"] == 2
				if want := !c.sentAgain || c.writeTakes > 0; confirmed != want {
					t.Errorf("the early append is recorded as acknowledged = %t, want %t", confirmed, want)
				}

				disk.finishWrite(nil)
				if c.sentAgain {
					again := l.expectAppend("after the leader's write", firstCommand)
					expectCommitIndex("before the second response", 2)
					acceptRaftRPC(*again)
				}
				expectCommitIndex("after both writes", 3)

				disk.holdNextWrite()
				r.Apply(nil, 0)
				l.expectAppend("during the next write", appendSummary{prev: 3, prevTerm: 2, entries: 1, commit: 3})
				disk.finishWrite(nil)
				expectCommitIndex("while the follower writes the next entry", 3)
			})
		})
	}
}

func TestEarlyAppendWithoutAResponseIsNotUsedAtAShutdown(t *testing.T) {
	t.Parallel()
	closed := make(chan struct{})
	close(closed)
	if a := (&appendBeforeLocalWrite{done: make(chan struct{})}); a.awaitUsableResponse(closed) {
		t.Error("an early append without a response is usable once the network is closed, want it ignored")
	}
}

// The follower has the entry that the leader could not write. A second entry with that index and
// term would pass for the same one, and the replicas would differ.
func TestLeaderWhoseWriteFailsMakesNoOtherEntryInItsTerm(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, disk := l.electLeader()
		disk.holdNextWrite()
		first := r.Apply([]byte("first"), 0)
		l.acceptAppend("during the leader's write", firstCommand)
		disk.finishWrite(syscall.ENOSPC)

		if err := first.Error(); !errors.Is(err, syscall.ENOSPC) || r.CommitIndex() != 2 {
			t.Errorf("proposal whose write fails: err = %v, commit index = %d; want ENOSPC and 2", err, r.CommitIndex())
		}
		if err := r.Apply([]byte("second"), 0).Error(); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("next proposal: err = %v, want ErrNotLeader", err)
		}
		l.expectNoAppend("after the failed write")
	})
}

func TestOnlyALeadersOwnCommandsAreSentEarly(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, disk := l.electLeader()
		command := &raft.Log{Index: 3, Term: 2}
		for name, logs := range map[string][]*raft.Log{
			"no entries":               nil,
			"an entry of another term": {{Index: 3, Term: 1}},
			"a membership change":      {command, {Index: 4, Term: 2, Type: raft.LogConfiguration}},
		} {
			l.leader.net.sendEntriesBeforeLocalWrite(r, logs)
			l.expectNoAppend("write of " + name)
		}

		l.leader.net.sendEntriesBeforeLocalWrite(nil, []*raft.Log{command})
		l.expectNoAppend("write before raft runs")

		stepDownInSameTerm(t, r, disk)
		l.leader.net.sendEntriesBeforeLocalWrite(r, []*raft.Log{command})
		l.expectNoAppend("write of a former leader")
	})
}

// stepDownInSameTerm fails the write of an entry that is not sent early.
func stepDownInSameTerm(t *testing.T, r *raft.Raft, disk *holdableLogStore) {
	t.Helper()
	disk.holdNextWrite()
	r.Barrier(0)
	disk.finishWrite(syscall.ENOSPC)
	if got := r.State(); got != raft.Follower {
		t.Fatalf("state after a failed write = %v, want Follower", got)
	}
}

// Any message would keep the follower from electing a leader that works.
func TestLeaderWithAStalledDiskSendsNothing(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, _ := l.electLeader()
		go l.leader.net.NotifyCommitIndex(t.Context(), r, r.LastIndex)
		l.leader.stalled.Store(true)

		l.leader.net.Commits().OnCommit(1)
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

func TestCommitIndexIsSentWhenNoEntryCarriesIt(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, disk := l.electLeader()
		var proposed atomic.Uint64
		go l.leader.net.NotifyCommitIndex(t.Context(), r, proposed.Load)
		commits := l.leader.net.Commits()
		commitAndWait := func(commands int) {
			commits.OnCommit(commands)
			time.Sleep(commitQuiet)
		}
		notification := appendSummary{prev: 2, prevTerm: 2, commit: 2}

		commits.OnCommit(1)
		l.expectNoAppend("right after a commit")
		proposed.Add(1)
		time.Sleep(commitQuiet)
		l.expectNoAppend("after an entry with a successor")

		commitAndWait(largeEntryCommands)
		commits.OnProposal()
		time.Sleep(largeEntryQuiet)
		l.expectNoAppend("after a large entry with a successor")

		commitAndWait(largeEntryCommands)
		time.Sleep(largeEntryQuiet)
		l.expectAppend("after a large entry", notification).Respond(&raft.AppendEntriesResponse{Term: 2}, nil)

		commitAndWait(1)
		l.expectAppend("after a refused notification", notification).
			Respond(&raft.AppendEntriesResponse{Term: 2, Success: true}, errors.New("broken"))
		commitAndWait(1)
		l.acceptAppend("after a failed notification", notification)

		disk.holdNextWrite()
		r.Apply(nil, 0)
		l.acceptAppend("during the leader's write", firstCommand)
		commitAndWait(1)
		l.expectNoAppend("while only the follower has entry 3")

		disk.finishWrite(nil)
		stepDownInSameTerm(t, r, disk)
		commitAndWait(1)
		l.expectNoAppend("after the leader has stepped down")
	})
}

// The witness takes these indexes for what a follower's disk has had. One that is too low lets an old
// copy of that disk vote, and one that is too high stops a healthy node.
func TestFollowerCommitIndexFollowsItsAcknowledgements(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		c := l.leader.net.Commits()
		acknowledge := func(term, last, commit uint64) {
			c.recordFollowerAck("n2", "n2:1", &raft.AppendEntriesRequest{Term: term, PrevLogEntry: last, LeaderCommitIndex: commit})
		}
		expect := func(after string, want uint64) {
			t.Helper()
			if got := c.FollowerCommitIndexes()["n2"]; got != want {
				t.Fatalf("after %s: the follower's last committed entry = %d, want %d", after, got, want)
			}
		}

		acknowledge(3, 9, 4)
		expect("an append", 4)
		acknowledge(3, 6, 5)
		expect("a late append with a higher commit index", 5)
		acknowledge(3, 6, 3)
		expect("a late append with a lower commit index", 5)
		l.startAppend(raft.AppendEntriesRequest{Term: 4})()
		expect("a heartbeat of a later term", 5)

		notification := c.prepareDueNotifications(3, 7)["n2"]
		acknowledge(3, 10, 8)
		c.finishNotification("n2", notification, true)
		expect("a notification that an append has overtaken", 8)

		notification = c.prepareDueNotifications(3, 9)["n2"]
		acknowledge(4, 9, 6)
		expect("an append of a later term, with a shorter log", 6)
		c.finishNotification("n2", notification, true)
		expect("a notification of the earlier term", 6)

		notification = c.prepareDueNotifications(4, 9)["n2"]
		c.ForgetFollower("n2")
		c.finishNotification("n2", notification, true)
		expect("its disk was replaced", 0)
	})
}

// Otherwise a strong read through that follower would wait for raft's CommitTimeout.
func TestFollowerThatMissedACommitWakesTheNotifier(t *testing.T) {
	t.Parallel()
	c := newCommitNotifier()
	acknowledge := func(index uint64) {
		c.recordFollowerAck("n2", "n2:1", &raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{Index: index, Term: 3}}})
	}
	expectWake := func(after string) {
		t.Helper()
		select {
		case <-c.wake:
		default:
			t.Errorf("after %s: the notifier sleeps, want it woken", after)
		}
	}

	acknowledge(7)
	upToSeven := c.prepareDueNotifications(3, 8)["n2"]
	if len(c.wake) > 0 {
		t.Error("after an ordinary acknowledgement: the notifier is woken, want it asleep")
	}

	acknowledge(8)
	expectWake("a late acknowledgement of a committed entry")

	c.finishNotification("n2", upToSeven, true)
	expectWake("a notification that lacked that entry")
}

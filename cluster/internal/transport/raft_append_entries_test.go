package transport

import (
	"testing"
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

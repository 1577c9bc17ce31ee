package replication

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestCommitNotificationCoversOnlyAcknowledgedEntries(t *testing.T) {
	t.Parallel()
	acknowledged := func(c *CommitNotifier, term, prev, commit uint64, entries ...uint64) *follower {
		args := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: prev, PrevLogTerm: 1, LeaderCommitIndex: commit}
		for _, i := range entries {
			args.Entries = append(args.Entries, &raft.Log{Index: i, Term: term})
		}
		return acknowledgeAsN2(c.followers, args)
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
		f := acknowledged(c, 3, tt.prev, tt.told, tt.entries...)
		due := c.prepareDueNotifications(tt.term, tt.commit)
		d, ok := due[f]
		switch {
		case !ok && tt.want != 0, ok && d.LeaderCommitIndex != tt.want:
			t.Errorf("%s: due commit notifications = %+v, want commit index %d (0 means none)", tt.name, due, tt.want)
			continue
		case !ok:
			continue
		}

		if last := tt.prev + uint64(len(tt.entries)); d.PrevLogEntry != last || len(d.Entries) != 0 || d.Term != tt.term {
			t.Errorf("%s: the commit notification follows entry %d in term %d with %d entries, want %d, %d and none",
				tt.name, d.PrevLogEntry, d.Term, len(d.Entries), last, tt.term)
		}

		if len(c.prepareDueNotifications(tt.term, tt.commit)) != 0 {
			t.Errorf("%s: a second commit notification is prepared while the first is in flight", tt.name)
		}
		c.finishNotification(f, d.LeaderCommitIndex, true)
		if len(c.prepareDueNotifications(tt.term, tt.commit)) != 0 {
			t.Errorf("%s: the commit index is sent again after the follower has acknowledged it", tt.name)
		}
	}
}

func TestCommitIndexIsSentWhenNoEntryCarriesIt(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		r, disk := l.electLeader()
		var proposed atomic.Uint64
		go l.leader.net.NotifyCommitIndex(t.Context(), r, proposed.Load)
		commits := l.leader.net.Commits()
		commitAndWait := func(commands int) {
			commits.OnCommit(commands, false)
			time.Sleep(commitQuiet)
		}
		notification := appendSummary{prev: 2, prevTerm: 2, commit: 2}

		commits.OnCommit(1, false)
		l.expectNoAppend("right after a commit")
		proposed.Add(1)
		time.Sleep(commitQuiet)
		l.expectNoAppend("after an entry with a successor")

		commits.OnCommit(1, true)
		time.Sleep(commitQuiet)
		l.expectNoAppend("while more commands are queued")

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

// Otherwise a strong read through that follower would wait for raft's CommitTimeout.
func TestFollowerThatMissedACommitWakesTheNotifier(t *testing.T) {
	t.Parallel()
	c := newCommitNotifier()
	acknowledge := func(index uint64) *follower {
		return acknowledgeAsN2(c.followers, &raft.AppendEntriesRequest{Term: 3, Entries: []*raft.Log{{Index: index, Term: 3}}})
	}
	expectWake := func(after string) {
		t.Helper()
		select {
		case <-c.wake:
		default:
			t.Errorf("after %s: the notifier sleeps, want it woken", after)
		}
	}

	f := acknowledge(7)
	upToSeven := c.prepareDueNotifications(3, 8)[f]
	if len(c.wake) > 0 {
		t.Error("after an ordinary acknowledgement: the notifier is woken, want it asleep")
	}

	acknowledge(8)
	expectWake("a late acknowledgement of a committed entry")

	c.finishNotification(f, upToSeven.LeaderCommitIndex, true)
	expectWake("a notification that lacked that entry")
}

package replication

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The witness takes these indexes for what a follower's disk has had. One that is too low lets an old
// copy of that disk vote, and one that is too high stops a healthy node.
func TestFollowerCommitIndexFollowsItsAcknowledgements(t *testing.T) {
	t.Parallel()
	withScriptedFollower(t, func(t *testing.T, l *replicationLink) {
		c := l.leader.net.Commits()
		acknowledge := func(term, last, commit uint64) *follower {
			return acknowledgeAsN2(c.followers, &raft.AppendEntriesRequest{Term: term, PrevLogEntry: last, LeaderCommitIndex: commit})
		}
		expect := func(after string, want uint64) {
			t.Helper()
			if got := c.followers.CommitIndexes()["n2"]; got != want {
				t.Fatalf("after %s: the follower's last committed entry = %d, want %d", after, got, want)
			}
		}

		f := acknowledge(3, 9, 4)
		expect("an append", 4)
		acknowledge(3, 6, 5)
		expect("a late append with a higher commit index", 5)
		acknowledge(3, 6, 3)
		expect("a late append with a lower commit index", 5)
		l.startAppend(raft.AppendEntriesRequest{Term: 4})()
		expect("a heartbeat of a later term", 5)

		acknowledge(3, 10, 8)
		c.finishNotification(f, 7, true)
		expect("a notification that an append has overtaken", 8)

		acknowledge(4, 9, 6)
		expect("an append of a later term, with a shorter log", 6)
		c.finishNotification(f, 9, true)
		expect("a notification of the earlier term", 6)
	})
}

func acknowledgeAsN2(fs *Followers, args *raft.AppendEntriesRequest) *follower {
	f := fs.findOrAdd("n2", "n2:1", args.Term)
	fs.recordAck(f, args)
	return f
}

func TestAReplyOfAnEarlierTermAddressOrDiskChangesNothing(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Followers){
		"a later term":    func(fs *Followers) { fs.findOrAdd("n2", "n2:1", 4) },
		"another address": func(fs *Followers) { fs.findOrAdd("n2", "n2:2", 3) },
		"another disk":    func(fs *Followers) { fs.Forget("n2") },
		"a call to another disk": func(fs *Followers) {
			fs.Forget("n2")
			fs.findOrAdd("n2", "n2:1", 3)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCommitNotifier()
			old := acknowledgeAsN2(c.followers, &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, LeaderCommitIndex: 5})
			old.stream = &appendStream{}
			old.stream.ctx, old.stream.end = context.WithCancel(t.Context())

			change(c.followers)
			c.followers.recordAck(old, &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 9, LeaderCommitIndex: 8})
			c.finishNotification(old, 9, true)
			if got := c.followers.CommitIndexes()["n2"]; got != 0 || len(c.prepareDueNotifications(3, 99)) > 0 {
				t.Errorf("after %s and a late reply: n2 counts as having entry %d, or gets a message; want neither", name, got)
			}
			if old.stream.ctx.Err() == nil {
				t.Errorf("after %s: the old stream goes on, want it ended", name)
			}
		})
	}
}

func TestACallThatBeginsInAnEarlierTermChangesNothing(t *testing.T) {
	t.Parallel()
	fs := newCommitNotifier().followers
	acknowledgeAsN2(fs, &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 7, LeaderCommitIndex: 5})
	acknowledgeAsN2(fs, &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 9, LeaderCommitIndex: 8})
	if got := fs.CommitIndexes()["n2"]; got != 5 {
		t.Errorf("the follower's last committed entry = %d, want 5, as in the later term", got)
	}
}

func TestAStreamStartsOnlyForAFollowerThatIsNearlyCaughtUp(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		next   raft.Log
		silent time.Duration
		starts bool
	}{
		"the next entry":          {raft.Log{Term: 3, Index: 8}, 0, true},
		"the largest gap":         {raft.Log{Term: 3, Index: 8 + maxStreamGap}, 0, true},
		"a larger gap":            {raft.Log{Term: 3, Index: 9 + maxStreamGap}, 0, false},
		"entries that it has":     {raft.Log{Term: 3, Index: 7}, 0, false},
		"a later term":            {raft.Log{Term: 4, Index: 8}, 0, false},
		"the longest silence":     {raft.Log{Term: 3, Index: 8}, maxFollowerSilence, true},
		"a follower that is gone": {raft.Log{Term: 3, Index: 8}, maxFollowerSilence + 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			fs := newCommitNotifier().followers
			acknowledgeAsN2(fs, &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7})
			time.Sleep(c.silent)
			start := func(*follower) *appendStream { return &appendStream{ctx: t.Context()} }
			if got := fs.streamsFor(&c.next, start); len(got) == 1 != c.starts {
				t.Errorf("%s: %d streams, want one = %t", name, len(got), c.starts)
			}
			if got := fs.streamsFor(&raft.Log{Term: 5, Index: 9}, start); len(got) > 0 {
				t.Errorf("%s: an entry of term 5 goes into the stream of term 3", name)
			}
		})
	}
}

package replication

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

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
		"stored long ago": {resp: stored, writeTakes: 150 * time.Millisecond},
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
				confirmed := l.leader.net.Followers().CommitIndexes()["n2"] == 2
				if want := !c.sentAgain; confirmed != want {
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
		send := func(r *raft.Raft, logs []*raft.Log) {
			sendWhileWritingLogStore{disk, l.leader.net.Sender, func() *raft.Raft { return r }}.sendBeforeWrite(logs)
		}
		command := &raft.Log{Index: 3, Term: 2}
		for name, logs := range map[string][]*raft.Log{
			"no entries":               nil,
			"an entry of another term": {{Index: 3, Term: 1}},
			"a membership change":      {command, {Index: 4, Term: 2, Type: raft.LogConfiguration}},
		} {
			send(r, logs)
			l.expectNoAppend("write of " + name)
		}

		send(nil, []*raft.Log{command})
		l.expectNoAppend("write before raft runs")

		stepDownInSameTerm(t, r, disk)
		send(r, []*raft.Log{command})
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

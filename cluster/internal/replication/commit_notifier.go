package replication

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/sleep"
)

const (
	commitQuiet = time.Millisecond // an entry without a successor for so long is followed by a message
	// The callers of an entry with so many commands need more than commitQuiet for their
	// next calls. So it gets largeEntryQuiet more: a message after each such entry would
	// double the messages between the nodes.
	largeEntryCommands, largeEntryQuiet = 16, 4 * time.Millisecond
	// CommitTimeout to twice CommitTimeout is how often raft itself sends the
	// commit index and retries what has failed. This is only a fallback: at raft's
	// usual 50 ms, these messages are a quarter of the work of an idle cluster.
	// Twice the value is less than maxFollowerSilence, so idle followers are not
	// forgotten.
	CommitTimeout = 250 * time.Millisecond
)

// CommitNotifier sends the commit index to followers when no entry carries it. raft
// sends it with the next entry, or after CommitTimeout. On an idle cluster, a
// strong read through a follower would wait that long, because it needs an entry to
// be applied there.
//
// The message is the one that raft would send, without entries. It claims no more
// than raft knows: the follower has acknowledged the leader's log up to some entry
// in this term, and the commit index is not beyond that entry. So the message may
// arrive late, twice or never.
type CommitNotifier struct {
	wake  chan struct{} // holds a value while there may be something to send
	later *time.Timer   // calls Wake

	followers *Followers
}

func newCommitNotifier() *CommitNotifier {
	c := &CommitNotifier{wake: make(chan struct{}, 1)}
	c.followers = &Followers{onLateAck: c.Wake, byID: map[raft.ServerID]*follower{}}
	c.later = time.AfterFunc(time.Hour, c.Wake)
	c.later.Stop()
	return c
}

// Commits returns what sends the commit index to the followers.
func (s *Sender) Commits() *CommitNotifier { return s.commits }

// OnProposal reports a next entry, which will carry the commit index.
func (c *CommitNotifier) OnProposal() { c.later.Stop() }

// OnCommit reports an entry with so many commands. If more are queued, the next entry is likely to carry the
// commit index, but they may all be refused.
func (c *CommitNotifier) OnCommit(commands int, moreQueued bool) {
	if commands < largeEntryCommands && !moreQueued {
		c.Wake()
		return
	}
	c.later.Reset(largeEntryQuiet)
}

// Wake wakes NotifyCommitIndex.
func (c *CommitNotifier) Wake() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// prepareDueNotifications returns the messages to send in term: to followers that have entries
// whose commit was not yet reported to them.
func (c *CommitNotifier) prepareDueNotifications(term, commit uint64) map[*follower]*raft.AppendEntriesRequest {
	c.followers.mu.Lock()
	defer c.followers.mu.Unlock()
	due := map[*follower]*raft.AppendEntriesRequest{}
	for _, f := range c.followers.byID {
		if !f.hasRespondedLately(term) {
			continue
		}
		known := min(commit, f.acked.PrevLogEntry) // the follower would believe a higher index
		f.behind = known < commit
		if f.notifying || known <= f.acked.LeaderCommitIndex {
			continue
		}
		f.notifying = true
		args := f.acked
		args.LeaderCommitIndex = known
		due[f] = &args
	}
	return due
}

// finishNotification records the result of a message with the commit index.
func (c *CommitNotifier) finishNotification(f *follower, commit uint64, ok bool) {
	c.followers.mu.Lock()
	defer c.followers.mu.Unlock()
	f.notifying = false
	if !ok {
		return
	}
	f.acked.LeaderCommitIndex = max(f.acked.LeaderCommitIndex, commit)
	if commit < f.acked.PrevLogEntry {
		c.Wake() // more may have been committed since
	}
}

// NotifyCommitIndex sends the commit index to the followers when an entry has had
// no successor for commitQuiet. A successor would have carried it. entries
// returns how many the node has proposed.
func (s *Sender) NotifyCommitIndex(ctx context.Context, r *raft.Raft, entries func() uint64) {
	for {
		select {
		case <-s.commits.wake:
		case <-ctx.Done():
			return
		}

		proposed := entries()
		if sleep.For(ctx, commitQuiet) != nil {
			return
		}
		if entries() != proposed {
			continue
		}

		// Read the index first. In the other order it could be one that a leader of
		// a later term committed.
		commit, term := r.CommitIndex(), r.CurrentTerm()
		if r.State() != raft.Leader {
			continue
		}
		for to, args := range s.commits.prepareDueNotifications(term, commit) {
			if !s.port.StartGoroutine(func() { s.sendCommitIndex(to, args) }) {
				return
			}
		}
	}
}

// sendCommitIndex sends one message of CommitNotifier. It ignores the reply, which raft's own
// calls handle.
func (s *Sender) sendCommitIndex(to *follower, args *raft.AppendEntriesRequest) {
	err := errStalledDisk
	var resp raft.AppendEntriesResponse
	if !s.node.DiskStalls() {
		err = s.port.Raft.AppendEntries(to.id, to.target, args, &resp)
	}
	s.commits.finishNotification(to, args.LeaderCommitIndex, err == nil && resp.Success)
}

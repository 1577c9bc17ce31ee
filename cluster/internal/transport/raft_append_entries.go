package transport

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/sleep"
)

// How a leader replicates its log: the AppendEntries calls that raft makes, the
// same entries sent while the leader's own disk still writes them
// (sendWhileWritingLogStore), and the commit index (CommitNotifier).

const (
	redialEvery  = 50 * time.Millisecond
	RedialAtMost = 30 * time.Second // raft counts one failure for each redial
)

var errStalledDisk = errors.New("the disk does not respond: this node stops acting as leader")

// UnreachableError means that a raft connection could not be opened. Nothing of the call was
// sent.
type UnreachableError struct{ err error }

func (e *UnreachableError) Error() string { return e.err.Error() }
func (e *UnreachableError) Unwrap() error { return e.err }

const (
	maxAppendBytes = 1 << 20                // in one call, which must cross a slow link within raftTimeout
	appendsFor     = 250 * time.Millisecond // then raft learns how far the follower has got
)

// AppendEntries implements raft.Transport. raft passes 64 entries of any size; they are
// sent in calls of limited bytes. Those that were not sent are cut from args, where raft
// counts them.
func (t raftTransport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	part, sent := *args, 0
	for began := time.Now(); ; {
		part.Entries = entriesFittingOneAppend(args.Entries[sent:])
		// A follower commits up to the end of its own log, which may not be the leader's.
		part.LeaderCommitIndex = min(args.LeaderCommitIndex, part.PrevLogEntry+uint64(len(part.Entries)))

		var reply raft.AppendEntriesResponse
		if err := t.appendEntriesWithRedial(id, target, &part, &reply); err != nil || !reply.Success {
			if sent > 0 && reply.Term <= args.Term {
				break // raft's next call meets the failure
			}
			if err == nil {
				err = t.handleFollowerStoreFailure(id, args, &reply)
			}
			*resp = reply
			return err
		}

		*resp = reply
		if sent += len(part.Entries); sent == len(args.Entries) || time.Since(began) > appendsFor {
			break
		}
		part.PrevLogEntry, part.PrevLogTerm = args.Entries[sent-1].Index, args.Entries[sent-1].Term
	}

	args.Entries = args.Entries[:sent]
	return nil
}

// entriesFittingOneAppend returns the entries that fit into one call: at least one, if there is any.
func entriesFittingOneAppend(entries []*raft.Log) []*raft.Log {
	bytes := 0
	for i, l := range entries {
		if bytes += len(l.Data); bytes > maxAppendBytes && i > 0 {
			return entries[:i]
		}
	}
	return entries
}

// appendEntriesWithRedial sends entries to a follower. While the follower cannot be reached,
// it keeps redialling instead of returning an error. raft doubles its pause after
// every failure, up to 10.24 s, and does not cut the pause short when the follower
// is back: the follower gets heartbeats, but no entries. If its vote is needed for
// the quorum, every write waits that long. The redialling ends when this node no
// longer leads, or when the follower has another address. Heartbeats fail at once,
// as raft expects: their pauses are short.
//
// A leader whose disk does not respond sends nothing. Its heartbeats would keep the others from
// electing a leader that works (hashicorp/raft#503). If the disk comes back in time, the node
// goes on as a follower.
func (t raftTransport) appendEntriesWithRedial(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	heartbeat := len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
	if a := t.n.commits.findAlreadySentAppend(id, args); a != nil && a.awaitUsableResponse(t.n.ctx.Done()) {
		*resp = a.resp
		return nil
	}
	began := time.Now()
	for {
		if t.n.node.DiskStalls() {
			t.n.silencedAt.Store(new(time.Now()))
			return errStalledDisk
		}
		err := retryOnBrokenConn(func() error { return t.NetworkTransport.AppendEntries(id, target, args, resp) })
		if err == nil && resp.Success && !heartbeat {
			t.n.commits.recordFollowerAck(id, target, args)
		}
		var gone *UnreachableError
		if heartbeat || !errors.As(err, &gone) || time.Since(began) > RedialAtMost {
			return err
		}
		if !t.n.node.LeadsAt(args.Term, id, target) || sleep.For(t.n.ctx, redialEvery) != nil {
			return err
		}
	}
}

// earlyResponseMaxAge is how long an early reply counts as current: raft takes a reply as
// a sign that the follower is alive now.
const earlyResponseMaxAge = 50 * time.Millisecond

// sendWhileWritingLogStore is the log store that raft writes to. It sends a leader's
// entries to the followers while the leader's own disk writes them. hashicorp/raft
// alone writes first and sends afterwards, so that an entry takes two writes, one
// after the other. A leader may do both at once (Ongaro's thesis, 10.2.1), if it
// counts its own copy only once that is written. raft makes sure of that: it counts
// no copy of an entry, not even a follower's, before StoreLogs has returned and
// raft itself has sent the entry. That second call finds its reply here
// (raftTransport.AppendEntries).
//
// If the leader's write fails, or its disk hangs, followers have an entry that the leader lacks,
// as after a crash between two messages. The next leader decides what becomes of it, and its
// proposer gets an unknown result. The leader cannot make another entry with that index and
// term: raft steps down when a write fails, and nobody leads twice in one term.
type sendWhileWritingLogStore struct {
	raft.LogStore
	send func([]*raft.Log)
}

// NewParallelLogStore returns the log store for raft. running returns nil until raft has started.
func (n *Network) NewParallelLogStore(logs raft.LogStore, running func() *raft.Raft) raft.LogStore {
	return sendWhileWritingLogStore{logs, func(logs []*raft.Log) { n.sendEntriesBeforeLocalWrite(running(), logs) }}
}

// StoreLogs implements raft.LogStore.
func (s sendWhileWritingLogStore) StoreLogs(logs []*raft.Log) error {
	s.send(logs)
	return s.LogStore.StoreLogs(logs)
}

// appendBeforeLocalWrite is an AppendEntries call with entries that are not yet in the
// leader's log.
type appendBeforeLocalWrite struct {
	args raft.AppendEntriesRequest // without the entries once the call has ended
	last uint64                    // index of the last entry
	done chan struct{}             // closed when the reply is there
	resp raft.AppendEntriesResponse
	ok   bool // the follower has stored all entries
	at   time.Time
}

// sendEntriesBeforeLocalWrite sends the entries that raft is about to store, if this node leads
// and made them. Only raft's main goroutine calls it, so state and term do not
// change meanwhile.
func (n *Network) sendEntriesBeforeLocalWrite(r *raft.Raft, logs []*raft.Log) {
	if r == nil || len(logs) == 0 || r.State() != raft.Leader {
		return
	}
	commit, term := r.CommitIndex(), r.CurrentTerm()
	for _, l := range logs {
		if l.Term != term || l.Type != raft.LogCommand {
			return // raft adopts a membership change only once it is stored
		}
	}
	for id, f := range n.commits.prepareAppendsBeforeLocalWrite(term, commit, logs) {
		if !n.startGoroutine(func() { n.trans.sendAppendBeforeLocalWrite(id, f.target, f.early) }) {
			close(f.early.done)
		}
	}
}

func (t raftTransport) sendAppendBeforeLocalWrite(id raft.ServerID, target raft.ServerAddress, a *appendBeforeLocalWrite) {
	err := errStalledDisk
	if !t.n.node.DiskStalls() {
		err = retryOnBrokenConn(func() error { return t.NetworkTransport.AppendEntries(id, target, &a.args, &a.resp) })
	}
	a.ok = err == nil && a.resp.Success && a.resp.Term == a.args.Term
	if a.ok {
		t.n.commits.recordFollowerAck(id, target, &a.args)
	}
	a.args.Entries = nil // they are part of the proposals' futures, and would keep those and their results in memory
	a.at = time.Now()
	close(a.done)
}

// awaitUsableResponse waits for the reply and reports whether raft may use it as the reply to
// its own call.
func (a *appendBeforeLocalWrite) awaitUsableResponse(closed <-chan struct{}) bool {
	select {
	case <-a.done:
		return a.ok && time.Since(a.at) < earlyResponseMaxAge
	case <-closed:
		return false
	}
}

func (a *appendBeforeLocalWrite) isDone() bool { return isClosed(a.done) }

// prepareAppendsBeforeLocalWrite returns the calls that send logs early. They go to followers that have
// acknowledged all earlier entries in term and have no other early call under way.
func (c *CommitNotifier) prepareAppendsBeforeLocalWrite(
	term, commit uint64, logs []*raft.Log,
) map[raft.ServerID]followerAckState {
	c.mu.Lock()
	defer c.mu.Unlock()
	calls := map[raft.ServerID]followerAckState{}
	for id, f := range c.followers {
		if f.args.Term != term || f.args.PrevLogEntry+1 != logs[0].Index || time.Since(f.at) > maxFollowerSilence ||
			f.early != nil && !f.early.isDone() {
			continue
		}
		a := &appendBeforeLocalWrite{args: f.args, last: logs[len(logs)-1].Index, done: make(chan struct{})}
		a.args.Entries = logs
		a.args.LeaderCommitIndex = max(f.args.LeaderCommitIndex, min(commit, f.args.PrevLogEntry))
		f.early = a
		calls[id] = *f
	}
	return calls
}

// findAlreadySentAppend returns the early call that carried exactly the entries of args, or
// nil.
func (c *CommitNotifier) findAlreadySentAppend(id raft.ServerID, args *raft.AppendEntriesRequest) *appendBeforeLocalWrite {
	n := len(args.Entries)
	if n == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.followers[id]
	if f == nil || f.early == nil {
		return nil
	}
	a := f.early
	if a.args.Term != args.Term || a.args.PrevLogEntry != args.PrevLogEntry || a.args.PrevLogTerm != args.PrevLogTerm ||
		a.last != args.Entries[n-1].Index {
		return nil
	}
	return a
}

const (
	commitQuiet        = time.Millisecond // an entry without a successor for so long is followed by a message
	maxFollowerSilence = time.Second      // a follower that was silent for so long is left to raft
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

	refused sync.Map // of followers: see handleFollowerStoreFailure

	mu        sync.Mutex
	followers map[raft.ServerID]*followerAckState
	behind    bool // some follower had not acknowledged all committed entries
}

func newCommitNotifier() *CommitNotifier {
	c := &CommitNotifier{wake: make(chan struct{}, 1), followers: map[raft.ServerID]*followerAckState{}}
	c.later = time.AfterFunc(time.Hour, c.Wake)
	c.later.Stop()
	return c
}

// Commits returns what sends the commit index to the followers, and knows what they have.
func (n *Network) Commits() *CommitNotifier { return n.commits }

// OnProposal reports a next entry, which will carry the commit index.
func (c *CommitNotifier) OnProposal() { c.later.Stop() }

// OnCommit reports an entry with so many commands, after which none is waiting.
func (c *CommitNotifier) OnCommit(commands int) {
	if commands < largeEntryCommands {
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

// followerAckState is what a follower has acknowledged to this node as leader.
type followerAckState struct {
	target raft.ServerAddress
	args   raft.AppendEntriesRequest // without entries; PrevLogEntry is the last entry that the follower has
	at     time.Time
	busy   bool                    // a commit message is under way
	early  *appendBeforeLocalWrite // the latest early call, or nil
}

// recordFollowerAck records an AppendEntries call that a follower has accepted.
func (c *CommitNotifier) recordFollowerAck(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.followers[id]
	if f == nil {
		f = &followerAckState{}
		c.followers[id] = f
	}
	now := *args
	now.Entries = nil
	if n := len(args.Entries); n > 0 {
		now.PrevLogEntry, now.PrevLogTerm = args.Entries[n-1].Index, args.Entries[n-1].Term
		if c.behind {
			c.Wake()
		}
	}
	// Calls run concurrently. Within a term, the one with the highest index counts.
	if f.args.Term == now.Term && f.args.PrevLogEntry > now.PrevLogEntry {
		f.args.LeaderCommitIndex = max(f.args.LeaderCommitIndex, now.LeaderCommitIndex)
	} else {
		f.args = now
	}
	f.target, f.at = target, time.Now()
}

// FollowerCommitIndexes returns the last committed entry that each follower is known to have.
func (c *CommitNotifier) FollowerCommitIndexes() map[string]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make(map[string]uint64, len(c.followers))
	for id, f := range c.followers {
		all[string(id)] = min(f.args.LeaderCommitIndex, f.args.PrevLogEntry)
	}
	return all
}

// ForgetFollower drops a follower that was removed, or now has another disk.
func (c *CommitNotifier) ForgetFollower(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.followers, raft.ServerID(id))
}

// prepareDueNotifications returns the messages to send in term: to followers that have entries
// whose commit was not yet reported to them.
func (c *CommitNotifier) prepareDueNotifications(term, commit uint64) map[raft.ServerID]*followerAckState {
	c.mu.Lock()
	defer c.mu.Unlock()
	due := map[raft.ServerID]*followerAckState{}
	c.behind = false
	for id, f := range c.followers {
		if f.args.Term != term || time.Since(f.at) > maxFollowerSilence {
			continue
		}
		known := min(commit, f.args.PrevLogEntry) // the follower would believe a higher index
		c.behind = c.behind || known < commit
		if f.busy || known <= f.args.LeaderCommitIndex {
			continue
		}
		f.busy = true
		d := *f
		d.args.LeaderCommitIndex = known
		due[id] = &d
	}
	return due
}

// finishNotification records the result of a message with the commit index.
func (c *CommitNotifier) finishNotification(id raft.ServerID, d *followerAckState, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.followers[id]
	if f == nil {
		return
	}
	f.busy = false
	if ok && f.args.Term == d.args.Term {
		f.args.LeaderCommitIndex = max(f.args.LeaderCommitIndex, d.args.LeaderCommitIndex)
	}
	if ok && d.args.LeaderCommitIndex < f.args.PrevLogEntry {
		c.Wake() // more may have been committed since
	}
}

// NotifyCommitIndex sends the commit index to the followers when an entry has had
// no successor for commitQuiet. A successor would have carried it. entries
// returns how many the node has proposed.
func (n *Network) NotifyCommitIndex(ctx context.Context, r *raft.Raft, entries func() uint64) {
	for {
		select {
		case <-n.commits.wake:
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
		for id, follower := range n.commits.prepareDueNotifications(term, commit) {
			if !n.startGoroutine(func() { n.trans.sendCommitIndex(id, follower) }) {
				return
			}
		}
	}
}

// sendCommitIndex sends one message of CommitNotifier. It ignores the reply, which raft's own
// calls handle.
func (t raftTransport) sendCommitIndex(id raft.ServerID, d *followerAckState) {
	err := errStalledDisk
	var resp raft.AppendEntriesResponse
	if !t.n.node.DiskStalls() {
		err = t.NetworkTransport.AppendEntries(id, d.target, &d.args, &resp)
	}
	t.n.commits.finishNotification(id, d, err == nil && resp.Success)
}

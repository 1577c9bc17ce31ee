package replication

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	maxFollowerSilence = time.Second // a follower that was silent for so long is left to raft
	maxStreamGap       = 64          // so is one that lacks more entries, unless it has a stream already
)

// Followers knows what each follower has acknowledged to this node as leader.
type Followers struct {
	onLateAck func() // a follower has stored entries that were committed without it

	refused sync.Map // of followers: see handleFollowerStoreFailure

	mu   sync.Mutex // guards byID and the followers. The lock of a stream is taken under it.
	byID map[raft.ServerID]*follower
}

// follower is one node in one term, at one address, and with one disk. Each call holds the follower that it was
// made to. If any of the three changes, another takes its place, so a late reply changes nothing that is in use.
type follower struct {
	id     raft.ServerID
	target raft.ServerAddress
	term   uint64

	// acked has no entries, and its PrevLogEntry is the last entry that the follower has stored. It decides commits:
	// a new stream tells raft that the follower has everything up to there. So only a call that the follower has
	// accepted may raise it, and only to that call's last entry.
	acked     raft.AppendEntriesRequest
	ackedAt   time.Time
	behind    bool          // it had not acknowledged all committed entries
	notifying bool          // a message of the CommitNotifier is under way
	stream    *appendStream // the latest, or nil
}

// Followers returns what knows the followers' acknowledgements.
func (s *Sender) Followers() *Followers { return s.followers }

// findOrAdd returns the follower that a call in term goes to.
func (fs *Followers) findOrAdd(id raft.ServerID, target raft.ServerAddress, term uint64) *follower {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	known := fs.byID[id]
	if known != nil && known.term == term && known.target == target {
		return known
	}

	f := &follower{id: id, target: target, term: term}
	if known == nil || known.term <= term {
		known.endStream()
		fs.byID[id] = f
	}
	return f
}

// Forget drops a follower that was removed, or now has another disk.
func (fs *Followers) Forget(id string) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.byID[raft.ServerID(id)].endStream()
	delete(fs.byID, raft.ServerID(id))
}

func (f *follower) endStream() {
	if f != nil && f.stream != nil {
		f.stream.end()
	}
}

// recordAck records a call that f has accepted. Calls run concurrently, so the highest indexes count.
func (fs *Followers) recordAck(f *follower, args *raft.AppendEntriesRequest) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	now := *args
	now.Entries = nil
	if n := len(args.Entries); n > 0 {
		now.PrevLogEntry, now.PrevLogTerm = args.Entries[n-1].Index, args.Entries[n-1].Term
		if f.behind {
			fs.onLateAck()
		}
	}

	commit := max(f.acked.LeaderCommitIndex, now.LeaderCommitIndex)
	if now.PrevLogEntry >= f.acked.PrevLogEntry {
		f.acked = now
	}
	f.acked.LeaderCommitIndex, f.ackedAt = commit, time.Now()
}

// hasRespondedLately reports whether f has accepted a call of term in the last maxFollowerSilence.
func (f *follower) hasRespondedLately(term uint64) bool {
	return f.term == term && time.Since(f.ackedAt) <= maxFollowerSilence
}

// acceptsAppends reports whether f has accepted a call in the last maxFollowerSilence.
func (fs *Followers) acceptsAppends(f *follower) bool {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return f.hasRespondedLately(f.term)
}

// CommitIndexes returns the last committed entry that each follower is known to have.
func (fs *Followers) CommitIndexes() map[string]uint64 {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	all := make(map[string]uint64, len(fs.byID))
	for id, f := range fs.byID {
		all[string(id)] = f.acked.LeaderCommitIndex // no call has one beyond its last entry
	}
	return all
}

func (fs *Followers) streamTo(f *follower) *appendStream {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return f.stream
}

// streamsFor returns the streams that can take the new entry next. It starts those that are missing.
func (fs *Followers) streamsFor(next *raft.Log, start func(*follower) *appendStream) (streams []*appendStream) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, f := range fs.byID {
		has := f.acked.PrevLogEntry
		if f.hasRespondedLately(next.Term) && next.Index-1-has <= maxStreamGap && (f.stream == nil || f.stream.endedBefore(has)) {
			f.stream = start(f)
		}
		if f.stream != nil && f.term == next.Term {
			streams = append(streams, f.stream)
		}
	}
	return streams
}

package replication

import "github.com/hashicorp/raft"

// sendWhileWritingLogStore is the log store that raft writes to. It sends a leader's
// entries to the followers while the leader's own disk writes them. hashicorp/raft
// alone writes first and sends afterwards, so that an entry takes two writes, one
// after the other. A leader may do both at once (Ongaro's thesis, 10.2.1), if it
// counts its own copy only once that is written. raft makes sure of that: it counts
// no copy of an entry, not even a follower's, before StoreLogs has returned and
// raft itself has sent the entry. That second call gets its reply from
// appendStream.answerFromStream.
//
// If the leader's write fails, or its disk hangs, followers have an entry that the leader lacks,
// as after a crash between two messages. The next leader decides what becomes of it, and its
// proposer gets an unknown result. The leader cannot make another entry with that index and
// term: raft steps down when a write fails, and nobody leads twice in one term.
type sendWhileWritingLogStore struct {
	raft.LogStore
	sender  *Sender
	running func() *raft.Raft
}

// NewParallelLogStore returns the log store for raft. Call it before raft starts. running returns nil until then.
func (s *Sender) NewParallelLogStore(logs raft.LogStore, running func() *raft.Raft) raft.LogStore {
	s.raftLog = sendWhileWritingLogStore{logs, s, running}
	return s.raftLog
}

// lastWrittenIndex returns the last entry whose write has returned, or 0 before raft runs. The store may already
// show a later one, which raft must not count yet.
func (s sendWhileWritingLogStore) lastWrittenIndex() uint64 {
	if r := s.running(); r != nil {
		return r.LastIndex()
	}
	return 0
}

// StoreLogs implements raft.LogStore.
func (s sendWhileWritingLogStore) StoreLogs(logs []*raft.Log) error {
	s.sendBeforeWrite(logs)
	return s.LogStore.StoreLogs(logs)
}

// sendBeforeWrite sends the entries that raft is about to store, if this node leads
// and made them. Only raft's main goroutine calls it, so state and term do not
// change meanwhile. It does not block.
func (s sendWhileWritingLogStore) sendBeforeWrite(logs []*raft.Log) {
	r := s.running()
	if r == nil || len(logs) == 0 || r.State() != raft.Leader {
		return
	}
	commit, term := r.CommitIndex(), r.CurrentTerm()
	for _, l := range logs {
		if l.Term != term || l.Type != raft.LogCommand {
			return // raft adopts a membership change only once it is stored
		}
	}

	start := func(to *follower) *appendStream { return startAppendStream(s.sender, to, s.LogStore) }
	for _, stream := range s.sender.followers.streamsFor(logs[0], start) {
		stream.offer(logs, commit, s.sender.node.OverlapDistance())
	}
}

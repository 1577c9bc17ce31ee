package replication

import (
	"time"

	"github.com/hashicorp/raft"
)

// How many entries one call to a follower carries.

const (
	maxAppendBytes = 1 << 20 // in one call, which must cross a slow link within Port.CallTimeout
	// bytesBehindFirstEntry always fit behind the first entry of a call, however large that is. A follower with
	// a full disk takes that entry only together with a later one that frees space.
	bytesBehindFirstEntry = 128 << 10
	// raftAppendEntries is raft's own limit for a call. Raising that would make raft read so many entries of any size.
	raftAppendEntries = 64
	// timePerEntry is less than a leader needs to make an entry, and more than a follower needs to apply a small one.
	timePerEntry = 100 * time.Microsecond
)

// entryLimit returns how many entries a call to a follower may carry. The limit grows with the time that any call
// takes, so a far or slow follower gets entries faster than the leader makes them. A near follower gets no larger
// calls, because it responds to no heartbeat while it applies one.
func (s *Sender) entryLimit(to *follower) int {
	return raftAppendEntries + int(min(s.node.AppendLatency(to.id), time.Second)/timePerEntry)
}

// addEntriesForCatchUp adds further entries of the leader's log to a call that raft has filled to its own limit.
// Unlike a stream, it also takes entries of earlier terms, as raft does.
func (s *Sender) addEntriesForCatchUp(to *follower, args *raft.AppendEntriesRequest) error {
	// A follower with another log or a full disk refuses call after call.
	if len(args.Entries) < raftAppendEntries || !s.followers.acceptsAppends(to) {
		return nil
	}

	index, bytes := args.Entries[len(args.Entries)-1].Index+1, dataBytes(args.Entries)
	last := min(s.raftLog.lastWrittenIndex(), args.PrevLogEntry+uint64(s.entryLimit(to)))
	for ; index <= last && bytes < maxAppendBytes; index++ {
		l := new(raft.Log)
		if s.raftLog.GetLog(index, l) != nil {
			break // raft's next call meets the failure
		}
		if bytes += len(l.Data); bytes <= maxAppendBytes {
			args.Entries = append(args.Entries, l)
		}
	}

	if args.Term < s.node.Term() { // the next leader may have rewritten the log meanwhile
		return errTermEnded
	}
	return nil
}

// entriesFittingOneAppend returns the entries that fit into one call: at least one, if there is any.
func entriesFittingOneAppend(entries []*raft.Log) []*raft.Log {
	bytes := 0
	for i, l := range entries {
		if bytes += len(l.Data); bytes > max(maxAppendBytes, len(entries[0].Data)+bytesBehindFirstEntry) {
			return entries[:i]
		}
	}
	return entries
}

func dataBytes(entries []*raft.Log) (bytes int) {
	for _, l := range entries {
		bytes += len(l.Data)
	}
	return bytes
}

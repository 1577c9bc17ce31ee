package replication

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// MaxStreamCalls limits the calls without a reply. It is one for each entry that a leader may have under way,
// so that no entry waits for a call. A follower that turns slow owes a sync for each.
const MaxStreamCalls = 16

// appendStream sends the entries that a leader makes in one term to one follower, in order and over one connection.
// To a distant follower it has several calls under way. raft does not know of it: it makes its own call for
// each entry, which answerFromStream answers. Any error or refusal ends the stream, and raft's calls
// then go to the follower.
//
// raft's main goroutine calls offer, and its goroutine for the follower calls answerFromStream. The stream
// has one goroutine that writes calls, and one that reads replies.
type appendStream struct {
	sender *Sender
	to     *follower
	log    raft.LogStore
	ctx    context.Context
	end    context.CancelFunc

	mu      sync.Mutex // guards all below; no other lock is taken under it
	changed sync.Cond

	next     raft.AppendEntriesRequest // without entries; PrevLogEntry is the last entry that was sent
	offered  uint64                    // the last entry to send
	newest   []*raft.Log               // the last that were offered, until they are sent. The earlier ones are in log.
	commit   uint64                    // the leader's commit index at that offer
	distance time.Duration             // see Node.OverlapDistance

	openCalls, openBytes int           // without a reply
	stored               uint64        // the last entry that the follower has acknowledged
	repliedAt            time.Time     // of that
	storeTime            time.Duration // what the follower needed for that call
}

// startAppendStream starts a stream behind what to has acknowledged. The caller holds the lock of Followers.
func startAppendStream(sender *Sender, to *follower, log raft.LogStore) *appendStream {
	has := to.acked.PrevLogEntry
	s := &appendStream{sender: sender, to: to, log: log, next: to.acked, offered: has, stored: has, storeTime: sender.port.CallTimeout}
	s.changed.L = &s.mu
	s.ctx, s.end = context.WithCancel(sender.ctx)
	context.AfterFunc(s.ctx, func() { s.update(func() { s.newest = nil }) })
	if !sender.port.StartGoroutine(s.writeCalls) {
		s.end()
	}
	return s
}

// update runs change under the lock, and wakes those that wait.
func (s *appendStream) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed.Broadcast()
}

// endedBefore reports whether the stream has ended, and raft has since got entries through, up to index.
func (s *appendStream) endedBefore(index uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ctx.Err() != nil && s.stored < index
}

// offer lets the stream send all entries up to the last of logs, which the leader is about to store.
func (s *appendStream) offer(logs []*raft.Log, commit uint64, distance time.Duration) {
	s.update(func() {
		if s.ctx.Err() == nil {
			s.offered, s.newest, s.commit, s.distance = logs[len(logs)-1].Index, logs, commit, distance
		}
	})
}

// answerFromStream answers raft's own call, if the stream carries its first entry. It cuts args to the
// entries that the follower has acknowledged, because raft counts those that are left as stored.
//
// raft also takes the answer as a sign of life, although the reply may be as old as the leader's own write. That only
// delays a step-down. Waiting for a newer reply would take a second sync, and make leaders with slow disks step down.
func (s *appendStream) answerFromStream(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; len(args.Entries) > 0 && s.offered > args.PrevLogEntry && s.ctx.Err() == nil; s.changed.Wait() {
		if s.stored > args.PrevLogEntry {
			args.Entries = args.Entries[:min(uint64(len(args.Entries)), s.stored-args.PrevLogEntry)]
			*resp = raft.AppendEntriesResponse{Term: s.to.term, LastLog: s.stored, Success: true}
			return true
		}
	}
	return false
}

func (s *appendStream) writeCalls() {
	defer s.end()
	conn, err := s.sender.port.Raft.AppendEntriesPipeline(s.to.id, s.to.target)
	if err != nil {
		return
	}
	context.AfterFunc(s.ctx, func() { _ = conn.Close() })
	if !s.sender.port.StartGoroutine(func() { s.readReplies(conn) }) {
		return
	}

	for {
		args, newest, ok := s.awaitNextCall()
		if !ok || s.sender.node.DiskStalls() {
			return
		}
		if args.Entries = s.entriesAfter(args.PrevLogEntry, newest); len(args.Entries) == 0 {
			return
		}
		// A follower commits up to the end of its own log, which may not be the leader's.
		args.LeaderCommitIndex = min(args.LeaderCommitIndex, args.PrevLogEntry+uint64(len(args.Entries)))
		s.recordCall(&args)
		if _, err := conn.AppendEntries(&args, new(raft.AppendEntriesResponse)); err != nil {
			return
		}
	}
}

// awaitNextCall waits until there are entries to send and the follower can take them. It returns the call
// without them. ok is false if the stream ends first.
func (s *appendStream) awaitNextCall() (args raft.AppendEntriesRequest, newest []*raft.Log, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; s.ctx.Err() == nil; s.changed.Wait() {
		if s.offered > s.next.PrevLogEntry && s.openCalls < s.callLimit() && s.openBytes < maxAppendBytes {
			args = s.next
			args.LeaderCommitIndex = s.commit
			return args, s.newest, true
		}
	}
	return args, nil, false
}

// callLimit returns how many calls keep the follower's disk busy. It syncs once for each. So more would only
// queue there, while the entries that wait here share one call.
func (s *appendStream) callLimit() int {
	inOneRoundTrip := (s.distance + s.storeTime - 1) / s.storeTime
	return min(1+int(inOneRoundTrip), MaxStreamCalls)
}

// entriesAfter returns the entries of a call, from the log and then from newest. It returns none if the log has one
// of another term: this node may no longer lead, and then that can be another leader's.
func (s *appendStream) entriesAfter(prev uint64, newest []*raft.Log) (entries []*raft.Log) {
	bytes, limit := 0, s.sender.entryLimit(s.to)
	for index := prev + 1; index <= newest[len(newest)-1].Index && len(entries) < limit && bytes <= maxAppendBytes+bytesBehindFirstEntry; index++ {
		var l raft.Log // a copy: the original is part of a proposal's future, and would keep its results in memory
		if index >= newest[0].Index {
			l = *newest[index-newest[0].Index]
		} else if s.log.GetLog(index, &l) != nil || l.Term != s.to.term {
			return nil
		}
		entries, bytes = append(entries, &l), bytes+len(l.Data)
	}
	return entriesFittingOneAppend(entries)
}

func (s *appendStream) recordCall(args *raft.AppendEntriesRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openCalls, s.openBytes = s.openCalls+1, s.openBytes+dataBytes(args.Entries)
	s.next.PrevLogEntry, s.next.PrevLogTerm = args.Entries[len(args.Entries)-1].Index, s.to.term
	if s.next.PrevLogEntry == s.offered {
		s.newest = nil
	}
}

// readReplies also ends the stream when this node no longer leads, or the follower has moved or left.
func (s *appendStream) readReplies(conn raft.AppendPipeline) {
	defer s.end()
	check := time.NewTicker(maxFollowerSilence)
	defer check.Stop()
	for {
		select {
		case call := <-conn.Consumer():
			if resp := call.Response(); call.Error() != nil || !resp.Success || resp.Term != s.to.term {
				return
			}
			s.sender.followers.recordAck(s.to, call.Request())
			s.update(func() { s.recordReply(call.Request().Entries, call.Start()) })
		case <-check.C:
			if !s.sender.node.LeadsAt(s.to.term, s.to.id, s.to.target) {
				return
			}
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *appendStream) recordReply(entries []*raft.Log, sent time.Time) {
	// The follower began with this call when that had arrived, and the one before it was done.
	s.storeTime = max(min(time.Since(sent)-s.distance, time.Since(s.repliedAt)), time.Microsecond)
	s.stored, s.repliedAt = entries[len(entries)-1].Index, time.Now()
	s.openCalls, s.openBytes = s.openCalls-1, s.openBytes-dataBytes(entries)
}

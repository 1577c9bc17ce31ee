package replication

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/sleep"
)

// The AppendEntries calls that raft makes. New entries have usually left before that, in an appendStream.

const (
	redialEvery  = 50 * time.Millisecond
	RedialAtMost = 30 * time.Second // raft counts one failure for each redial
)

var (
	errStalledDisk = errors.New("the disk does not respond: this node stops acting as leader")
	errTermEnded   = errors.New("the term of this call has ended")
)

// UnreachableError means that a raft connection could not be opened. Nothing of the call was
// sent.
type UnreachableError struct{ Err error }

func (e *UnreachableError) Error() string { return e.Err.Error() }
func (e *UnreachableError) Unwrap() error { return e.Err }

const appendsFor = 250 * time.Millisecond // then raft learns how far the follower has got

// AppendEntries is that of raft.Transport. raft passes up to 64 entries of any size, and a follower that lacks more
// may get more. The entries are sent in calls of limited bytes. In the end args has those that the
// follower has stored, because raft counts them there.
func (s *Sender) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if isHeartbeat(args) {
		return s.appendEntriesOnce(id, target, args, resp)
	}
	// raft's goroutine for a follower outlives its term, and may then have read some of args from the next leader's log.
	if args.Term < s.node.Term() {
		return errTermEnded
	}

	to := s.followers.findOrAdd(id, target, args.Term)
	if stream := s.followers.streamTo(to); stream != nil && stream.answerFromStream(args, resp) {
		return nil
	}
	if err := s.addEntriesForCatchUp(to, args); err != nil {
		return err
	}

	part, sent := *args, 0
	for began := time.Now(); ; {
		part.Entries = entriesFittingOneAppend(args.Entries[sent:])
		// A follower commits up to the end of its own log, which may not be the leader's.
		part.LeaderCommitIndex = min(args.LeaderCommitIndex, part.PrevLogEntry+uint64(len(part.Entries)))

		var reply raft.AppendEntriesResponse
		if err := s.appendEntriesWithRedial(to, &part, &reply); err != nil || !reply.Success {
			if sent > 0 && reply.Term <= args.Term {
				break // raft's next call meets the failure
			}
			if err == nil {
				err = s.handleFollowerStoreFailure(id, args, &reply)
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

func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}

// appendEntriesWithRedial sends entries to a follower. While the follower cannot be reached,
// it keeps redialling instead of returning an error. raft doubles its pause after
// every failure, up to 10.24 s, and does not cut the pause short when the follower
// is back: the follower gets heartbeats, but no entries. If its vote is needed for
// the quorum, every write waits that long. The redialling ends when this node no
// longer leads, or when the follower has another address. Heartbeats fail at once,
// as raft expects: their pauses are short.
func (s *Sender) appendEntriesWithRedial(to *follower, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for began := time.Now(); ; {
		err := s.appendEntriesOnce(to.id, to.target, args, resp)
		if err == nil && resp.Success {
			s.followers.recordAck(to, args)
		}
		var gone *UnreachableError
		if !errors.As(err, &gone) || time.Since(began) > RedialAtMost {
			return err
		}
		if !s.node.LeadsAt(to.term, to.id, to.target) || sleep.For(s.ctx, redialEvery) != nil {
			return err
		}
	}
}

// appendEntriesOnce makes one call. A leader whose disk does not respond sends nothing. Its heartbeats would keep
// the others from electing a leader that works (hashicorp/raft#503). If the disk comes back in time, the node
// goes on as a follower.
func (s *Sender) appendEntriesOnce(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if s.node.DiskStalls() {
		s.silencedAt.Store(new(time.Now()))
		return errStalledDisk
	}
	return s.port.AppendWithRetry(id, target, args, resp)
}

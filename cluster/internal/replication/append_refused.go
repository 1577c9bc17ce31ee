package replication

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/sleep"
)

// refusedPause is the pause after a follower could not store entries.
const refusedPause = 500 * time.Millisecond

var errEntriesRefused = errors.New("the follower cannot store the entries")

// handleFollowerStoreFailure makes raft offer its newest entries to a follower that could not store some, for
// they may have a deletion that a full disk takes. raft must not see the refusal: it would step one
// entry back each time, out of the log that is kept for the follower, and then send the whole state.
// After an error it pauses for up to 10 s. So it gets an error and an empty success in turn: the
// error makes it look for newer entries, and the success resets the pause.
func (s *Sender) handleFollowerStoreFailure(
	id raft.ServerID, args *raft.AppendEntriesRequest, reply *raft.AppendEntriesResponse,
) error {
	if len(args.Entries) == 0 || reply.Term > args.Term || reply.NoRetryBackoff {
		return nil // it has another log, or another leader
	}
	_ = sleep.For(s.ctx, refusedPause)
	if _, again := s.followers.refused.LoadAndDelete(id); again {
		args.Entries = nil // raft counts what is left here as stored
		reply.Success = true
		return nil
	}
	s.followers.refused.Store(id, true)
	return errEntriesRefused
}

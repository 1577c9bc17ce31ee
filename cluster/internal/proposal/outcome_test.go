package proposal

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestB07_RaftErrorsMapToRejectedOrIndeterminate has the meaning of each error of Apply for the
// command. "Leadership lost" must never be read as "did not happen".
func TestB07_RaftErrorsMapToRejectedOrIndeterminate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want Fate
	}{
		{nil, Committed},
		{raft.ErrNotLeader, Rejected},
		{raft.ErrEnqueueTimeout, Rejected},
		{raft.ErrLeadershipTransferInProgress, Rejected},
		{raft.ErrAbortedByRestore, Indeterminate}, // raft has appended the entry
		{raft.ErrLeadershipLost, Indeterminate},
		{raft.ErrRaftShutdown, Indeterminate},
		{errors.New("write the log: input/output error"), Indeterminate},
		{context.DeadlineExceeded, Indeterminate},
		{context.Canceled, Indeterminate},
	} {
		if got := FateOfRaftError(c.err); got != c.want {
			t.Errorf("raft's error %v: commit status %d, want %d", c.err, got, c.want)
		}
	}
}

// hungFuture is a future that raft never answers.
type hungFuture struct{}

func (hungFuture) Error() error { select {} }

// TestAwaitFutureTimesOutOnAHungFuture covers hashicorp/raft#498: at a shutdown, futures
// may hang for ever.
func TestAwaitFutureTimesOutOnAHungFuture(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := hungFuture{}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := AwaitFuture(ctx, f); !errors.Is(err, context.DeadlineExceeded) || FateOfRaftError(err) != Indeterminate {
			t.Fatalf("awaiting a future that hangs: %v, want the context's deadline, and an indeterminate status", err)
		}
	})
}

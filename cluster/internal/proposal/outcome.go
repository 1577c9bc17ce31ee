package proposal

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Fate says what is known about the fate of a proposal.
type Fate int

const (
	Committed     Fate = iota // it was decided; there is a decision
	Rejected                  // it certainly did nothing, and can safely be sent again anywhere
	Indeterminate             // it may have been applied, or may still be
)

// Outcome is the result of one proposal.
type Outcome struct {
	Fate     Fate
	Decision *fsm.Decision // if committed
	Err      error         // if rejected or indeterminate
}

// Pending is the outcome of a batch that has left. Its place in the log, if it gets one, is settled.
type Pending func() Outcome

// Wait returns the outcome. Call it once.
func (p Pending) Wait() Outcome { return p() }

// AtOnce returns an outcome for which nobody has to wait.
func AtOnce(o Outcome) Pending { return func() Outcome { return o } }

// WithResultsAt is for an entry that has only some commands of a batch. It puts their results at their
// positions among all.
func (p Pending) WithResultsAt(positions []int, all []fsm.Result) Pending {
	return func() Outcome {
		o := p.Wait()
		if o.Fate == Committed {
			for from, to := range positions {
				all[to] = o.Decision.Results[from]
			}
			o.Decision.Results = all
		}
		return o
	}
}

// Why a proposal was rejected or is indeterminate. These errors stay inside the
// cluster; callers get an *idem.Error.
var (
	ErrOverloaded      = errors.New("the propose queue is full")
	errLate            = errors.New("the call's deadline passed before it was proposed")
	ErrNoResponse      = errors.New("no response before the deadline")
	errHungUp          = errors.New("the client closed the connection")
	ErrLeaderWasPaused = errors.New("the leader was paused while the call waited there")
)

// FateOfRaftError says what an error of raft's Apply, or of its future, means for the
// command. Everything that did not certainly do nothing is indeterminate. After a
// failed write the entry may still be on the disk, and raft returns ErrRaftShutdown
// for committed entries, too.
func FateOfRaftError(err error) Fate {
	switch {
	case err == nil:
		return Committed
	case errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return Rejected
	default: // ErrLeadershipLost, ErrRaftShutdown, an error of the store, no response
		return Indeterminate
	}
}

// AwaitFuture is the only place that waits for a raft future. When raft shuts down, a
// future may never complete (hashicorp/raft#498), so AwaitFuture also returns when the
// node closes. The waiting goroutine then stays until the process ends.
func AwaitFuture(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		// The result may have arrived at the same moment.
		select {
		case err := <-done:
			return err
		default:
			return context.Cause(ctx)
		}
	}
}

// RetryAfter is how long callers are asked to wait when the cluster could not
// decide: about one election.
const RetryAfter = time.Second

// NewUnavailableError returns the error for a call that was not decided in time.
func NewUnavailableError(f Fate, cause error) *idem.Error {
	e := &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo, RetryAfter: RetryAfter}
	if f == Indeterminate {
		e.Applied = idem.AppliedUnknown
	}
	e.Detail = "the cluster could not decide in time"
	if cause != nil {
		e.Detail += ": " + cause.Error()
	}
	return e
}

// NewOverloadedError returns the error for a call that a full queue has refused.
func NewOverloadedError() *idem.Error {
	return &idem.Error{
		Code: idem.CodeOverloaded, Applied: idem.AppliedNo, RetryAfter: RetryAfter,
		Detail: ErrOverloaded.Error() + "; nothing was proposed",
	}
}

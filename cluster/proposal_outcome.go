package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// proposalCommitStatus says what is known about the fate of a proposal.
type proposalCommitStatus int

const (
	committed     proposalCommitStatus = iota // it was decided; there is a decision
	rejected                                  // it certainly did nothing, and can safely be sent again anywhere
	indeterminate                             // it may have been applied, or may still be
)

// proposalOutcome is the result of one proposal.
type proposalOutcome struct {
	fate     proposalCommitStatus
	decision *fsm.Decision // if committed
	err      error         // if rejected or indeterminate
}

// pendingOutcome is the outcome of a batch that has left. Its place in the log, if it gets one, is settled.
type pendingOutcome func() proposalOutcome

// wait returns the outcome. Call it once.
func (p pendingOutcome) wait() proposalOutcome { return p() }

// atOnce returns an outcome for which nobody has to wait.
func atOnce(o proposalOutcome) pendingOutcome { return func() proposalOutcome { return o } }

// withResultsAt is for an entry that has only some commands of a batch. It puts their results at their
// positions among all.
func (p pendingOutcome) withResultsAt(positions []int, all []fsm.Result) pendingOutcome {
	return func() proposalOutcome {
		o := p.wait()
		if o.fate == committed {
			for from, to := range positions {
				all[to] = o.decision.Results[from]
			}
			o.decision.Results = all
		}
		return o
	}
}

// Why a proposal was rejected or is indeterminate. These errors stay inside the
// cluster; callers get an *idem.Error.
var (
	errOverloaded      = errors.New("the propose queue is full")
	errLate            = errors.New("the call's deadline passed before it was proposed")
	errNoResponse      = errors.New("no response before the deadline")
	errHungUp          = errors.New("the client closed the connection")
	errLeaderWasPaused = errors.New("the leader was paused while the call waited there")
)

// commitStatusOfRaftError says what an error of raft's Apply, or of its future, means for the
// command. Everything that did not certainly do nothing is indeterminate. After a
// failed write the entry may still be on the disk, and raft returns ErrRaftShutdown
// for committed entries, too.
func commitStatusOfRaftError(err error) proposalCommitStatus {
	switch {
	case err == nil:
		return committed
	case errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return rejected
	default: // ErrLeadershipLost, ErrRaftShutdown, an error of the store, no response
		return indeterminate
	}
}

// awaitFuture is the only place that waits for a raft future. When raft shuts down, a
// future may never complete (hashicorp/raft#498), so awaitFuture also returns when the
// node closes. The waiting goroutine then stays until the process ends.
func awaitFuture(ctx context.Context, f raft.Future) error {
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

// retryAfter is how long callers are asked to wait when the cluster could not
// decide: about one election.
const retryAfter = time.Second

// newUnavailableError returns the error for a call that was not decided in time.
func newUnavailableError(f proposalCommitStatus, cause error) *idem.Error {
	e := &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo, RetryAfter: retryAfter}
	if f == indeterminate {
		e.Applied = idem.AppliedUnknown
	}
	e.Detail = "the cluster could not decide in time"
	if cause != nil {
		e.Detail += ": " + cause.Error()
	}
	return e
}

// newOverloadedError returns the error for a call that a full queue has refused.
func newOverloadedError() *idem.Error {
	return &idem.Error{
		Code: idem.CodeOverloaded, Applied: idem.AppliedNo, RetryAfter: retryAfter,
		Detail: errOverloaded.Error() + "; nothing was proposed",
	}
}

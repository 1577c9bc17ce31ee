package apicall

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/onced/onced/idem"
)

// callError is the problem of a call with its cause, such as the last node's failure or
// the end of the context.
type callError struct {
	problem *idem.Error
	cause   error
}

func (e *callError) Error() string {
	if e.cause == nil {
		return e.problem.Error()
	}
	return e.problem.Error() + ": " + e.cause.Error()
}

func (e *callError) Unwrap() []error {
	if e.cause == nil {
		return []error{e.problem}
	}
	return []error{e.problem, e.cause}
}

// failedTriesSummary is what has happened in the tries of one call.
type failedTriesSummary struct {
	reads            bool // the call changes nothing
	maybeApplied     bool // a try may have been applied
	crowded          bool // see Request
	last             *idem.Error
	cause            error
	wrongCluster     *WrongCluster // explains more than any later cause
	nonNodeResponses int           // tries that got a response from something that is not a node
}

// finalError returns the error of a call that ended without a decision. If one try may
// have been applied, the result is unknown, even if a later try was certainly not
// applied.
func (tries *failedTriesSummary) finalError(ctx context.Context) error {
	p := &idem.Error{Code: idem.CodeUnavailable, Detail: "no decision within the budget"}
	if tries.last != nil {
		copied := *tries.last
		p = &copied
	}

	switch {
	case tries.reads:
		p.Applied = ""
	case tries.maybeApplied:
		p.Applied = idem.AppliedUnknown
	default:
		p.Applied = idem.AppliedNo
	}

	cause := tries.cause
	if tries.crowded && cause == nil {
		cause = errCrowded
	} else if tries.crowded {
		cause = fmt.Errorf("%w: %w", errCrowded, cause)
	}
	if tries.wrongCluster != nil && asWrongCluster(cause) == nil {
		cause = errors.Join(tries.wrongCluster, cause)
	}
	if ended := context.Cause(ctx); ended != nil && !errors.Is(cause, ended) {
		cause = errors.Join(ended, cause)
	}
	return &callError{p, cause}
}

// Cause returns why the last tries of a call got no response from a node, or nil.
func Cause(err error) error {
	if other := asWrongCluster(err); other != nil {
		return other
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e
	}
	return nil
}

// WithCause returns an error that is both problem and its cause.
func WithCause(problem *idem.Error, cause error) error { return &callError{problem, cause} }

func newInvalidRequestError(detail string) error {
	return &idem.Error{Code: idem.CodeInvalidRequest, Detail: detail}
}

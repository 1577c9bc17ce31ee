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

// attemptLog is what has happened in the tries of one call.
type attemptLog struct {
	reads   bool // the call changes nothing
	unknown bool // a try may have been applied
	crowded bool // see Request
	last    *idem.Error
	cause   error
	other   *WrongCluster // explains more than any later cause
	strange int           // tries that were answered by something that is not a node
}

// verdict returns the error of a call that ended without a decision. If one try may
// have been applied, the result is unknown, even if a later try was certainly not
// applied.
func (t *attemptLog) verdict(ctx context.Context) error {
	p := &idem.Error{Code: idem.CodeUnavailable, Detail: "no decision within the budget"}
	if t.last != nil {
		copied := *t.last
		p = &copied
	}
	switch {
	case t.reads:
		p.Applied = ""
	case t.unknown:
		p.Applied = idem.AppliedUnknown
	default:
		p.Applied = idem.AppliedNo
	}
	cause := t.cause
	if t.crowded && cause == nil {
		cause = errCrowded
	} else if t.crowded {
		cause = fmt.Errorf("%w: %w", errCrowded, cause)
	}
	if t.other != nil && wrongCluster(cause) == nil {
		cause = errors.Join(t.other, cause)
	}
	if ended := context.Cause(ctx); ended != nil && !errors.Is(cause, ended) {
		cause = errors.Join(ended, cause)
	}
	return &callError{p, cause}
}

// Cause returns why the last tries of a call got no response from a node, or nil.
func Cause(err error) error {
	if other := wrongCluster(err); other != nil {
		return other
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e
	}
	return nil
}

// Because returns an error that is both problem and its cause.
func Because(problem *idem.Error, cause error) error { return &callError{problem, cause} }

func invalid(detail string) error {
	return &idem.Error{Code: idem.CodeInvalidRequest, Detail: detail}
}

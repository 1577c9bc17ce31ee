package client

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"time"

	"github.com/onced/onced/idem"
)

// The results of a run besides a value and ErrUncertain, for errors.Is.
var (
	// ErrNotStarted means that the effect certainly did not start.
	ErrNotStarted = errors.New("client: not started")
	// ErrFailed means that the work failed for good, now or in an earlier attempt.
	ErrFailed = errors.New("client: failed")
	// ErrUnrecorded means that the result of the run is known, but could not be
	// recorded.
	ErrUnrecorded = errors.New("client: the outcome was not recorded")
	// ErrLeaseLost means that another attempt may hold the key. It is the cause of the
	// run's context when the lease is lost.
	ErrLeaseLost = errors.New("client: the lease is lost")
	// ErrReplay means that the work was done, but the recorded value cannot be
	// returned: it was too large to keep, JSON would have altered it, secrets were
	// redacted from it, or it cannot be decoded into T. The error is a *ReplayError.
	ErrReplay = errors.New("client: the recorded outcome cannot be given as a value")
)

// notStartedErrorMark and failedErrorMark wrap the error of a run to say how it ended. They count
// only in the error that this run returns itself, never in an error of a nested Do.
type notStartedErrorMark struct {
	err     error
	unbound bool
}

func (e *notStartedErrorMark) Error() string { return "not started: " + e.err.Error() }
func (e *notStartedErrorMark) Unwrap() error { return e.err }

type failedErrorMark struct {
	code     string
	err      error
	response any

	allAttempts bool
}

func (e *failedErrorMark) Error() string { return e.code + ": " + e.err.Error() }
func (e *failedErrorMark) Unwrap() error { return e.err }

// NotStarted marks an error of a run whose effect certainly did not start and will not:
// the connection was refused, or a check before the effect failed. The key is released,
// and the next attempt is executed. If you are not certain, return the error without a
// mark: after a timeout, or after a connection broke while the request was being sent,
// the effect may have happened.
func NotStarted(err error) error {
	if err == nil {
		err = errors.New("no cause given")
	}
	return &notStartedErrorMark{err: err}
}

// Unbound marks an error like NotStarted, for a request that was refused without any
// effect, as for a declined card or wrong credentials. The next attempt may use the key
// for a different request. So put the card and the id of the customer's submission into
// the request, never into the key.
func Unbound(err error) error {
	if err == nil {
		err = errors.New("no cause given")
	}
	return &notStartedErrorMark{err, true}
}

// Failed marks an error of a run that has failed for good and must not be retried:
// not allowed, or no such order. The failure is recorded with code, 1 to 128
// printable ASCII characters, and every later call gets a *FailedError with that code.
// err itself is not recorded. If code is not valid, "failed" is recorded.
func Failed(code string, err error) error { return FailedWith(code, err, nil) }

// FailedWith is like Failed, and also records response, which replays then return.
func FailedWith(code string, err error, response any) error {
	if err == nil {
		err = errors.New("no cause given")
	}
	if idem.CheckErrorCode(code) != nil {
		code = "failed"
	}
	return &failedErrorMark{code: code, err: err, response: response}
}

// findNotStartedOrFailedMark returns the outermost mark in the error of a run. It does not look into
// joined errors: if one part did not start, that says nothing about the others. Do
// returns joined errors for the same reason: a run that returns the error of a nested
// Do says nothing about the rest of its work.
func findNotStartedOrFailedMark(err error) (*notStartedErrorMark, *failedErrorMark) {
	for err != nil {
		switch e := err.(type) {
		case *notStartedErrorMark:
			return e, nil
		case *failedErrorMark:
			return nil, e
		}
		one, ok := err.(interface{ Unwrap() error })
		if !ok {
			return nil, nil
		}
		err = one.Unwrap()
	}
	return nil, nil
}

// NotStartedError means that the effect did not start and the key was released. It
// matches ErrNotStarted.
type NotStartedError struct {
	Key string
	Err error // the error of the run
}

func (e *NotStartedError) Error() string   { return e.Key + ": " + e.Err.Error() }
func (e *NotStartedError) Unwrap() []error { return []error{ErrNotStarted, e.Err} }

// FailedError means that the work failed for good. It matches ErrFailed.
type FailedError struct {
	Key      string
	Code     string
	Replayed bool           // an earlier attempt has failed, and nothing was executed now
	Response jsontext.Value // the recorded response; nil: none
	Err      error          // the error of the run; nil if Replayed
}

func (e *FailedError) Error() string {
	if e.Err == nil {
		return e.Key + ": failed before with " + e.Code
	}
	return e.Key + ": failed with " + e.Err.Error()
}

func (e *FailedError) Unwrap() []error {
	if e.Err == nil {
		return []error{ErrFailed}
	}
	return []error{ErrFailed, e.Err}
}

// UncertainError means that the run started, and that it is not known whether its
// effect has happened. It matches ErrUncertain.
//
// Other callers get ErrUncertain at once, and the work is not executed again. (If the
// cluster could not be told, they get ErrInFlight until the lease ends. If the
// namespace has onLeaseExpiry: rerun, another attempt may be executed after the lease
// has ended.) As soon as the outcome is known, record it with Key and Token by Commit,
// Fail or Release, or a person can resolve the key.
type UncertainError struct {
	Key       string
	Token     string
	AttemptID string
	Err       error // the error of the run
	LeaseLost error // why the lease was lost during the run; nil: it was not
	// RedriveUntil is until when a retry of the call can settle the key. Zero: it needs
	// an operator.
	RedriveUntil time.Time
}

func (e *UncertainError) Error() string {
	return fmt.Sprintf("%s: left uncertain: %v", e.Key, e.Err)
}

func (e *UncertainError) Unwrap() []error {
	all := []error{ErrUncertain, e.Err}
	if e.LeaseLost != nil {
		all = append(all, e.LeaseLost)
	}
	return all
}

// UnrecordedError means that this caller knows the result of the run, but the cluster
// does not. There the key is uncertain until the result arrives, or it belongs to another
// attempt. It matches ErrUnrecorded.
type UnrecordedError struct {
	Key       string
	Token     string
	AttemptID string
	// Run is the error that Do would have returned. It is nil if the run returned a
	// value, which is then in Outcome.Value.
	Run error
	// Err is why the result was not recorded, such as ErrStaleToken or
	// ErrAlreadySettled. If it is ErrUnavailable, the Client keeps sending a commit or a
	// failure until it is closed. You may also call Commit, Fail or Release with Key
	// and Token.
	Err       error
	LeaseLost error // why the lease was lost during the run; nil: it was not
}

func (e *UnrecordedError) Error() string {
	return fmt.Sprintf("%s: the outcome was not recorded: %v", e.Key, e.Err)
}

func (e *UnrecordedError) Unwrap() []error {
	all := []error{ErrUnrecorded, e.Err}
	for _, err := range []error{e.Run, e.LeaseLost} {
		if err != nil {
			all = append(all, err)
		}
	}
	return all
}

// ReplayError means that the work was done, but that its result cannot be returned as the first
// caller got it. It matches ErrReplay.
type ReplayError struct {
	Key string
	// Stored is the result as the cluster has it, or nil if it has none. A caller that does not
	// need the Redacted values can decode the rest.
	Stored jsontext.Value
	// Redacted has the JSON pointers of the values that were replaced by "[REDACTED]". The
	// pointer "" stands for any other place.
	Redacted []string
	Err      error // why the result cannot be returned
}

func (e *ReplayError) Error() string   { return e.Key + ": " + e.Err.Error() }
func (e *ReplayError) Unwrap() []error { return []error{ErrReplay, e.Err} }

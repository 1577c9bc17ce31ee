package client

import (
	"errors"

	"github.com/onced/onced/idem"
)

// The errors of calls, for errors.Is. Each stands for one code in docs/SEMANTICS.md or
// docs/API.md. The *idem.Error in the error's tree has the details: Record, Verdict,
// RetryAfter and AttemptID.
var (
	ErrKeyMissing        = sentinel(idem.CodeKeyMissing)        // the call has no key
	ErrKeyInvalid        = sentinel(idem.CodeKeyInvalid)        // the key is malformed
	ErrExpired           = sentinel(idem.CodeKeyExpired)        // the key has expired and cannot be executed again
	ErrConflict          = sentinel(idem.CodeKeyConflict)       // the key was used for another request; this is a bug of the caller: do not retry
	ErrInFlight          = sentinel(idem.CodeInFlight)          // another attempt holds the key; try again later
	ErrUncertain         = sentinel(idem.CodeUncertain)         // the work may have been done, and nobody knows yet
	ErrCancelled         = sentinel(idem.CodeCancelled)         // the key was cancelled and will never be executed
	ErrDuplicate         = sentinel(idem.CodeDuplicate)         // the key is settled, and the namespace refuses duplicates
	ErrAttemptSpent      = sentinel(idem.CodeAttemptSpent)      // the claim of this attemptId was released; use a new attemptId
	ErrOtherCredentials  = sentinel(idem.CodeOtherCredentials)  // only callers with the credentials of the first call get the outcome
	ErrCallerChanged     = sentinel(idem.CodeCallerChanged)     // the caller rule has changed; read the namespace again, and form the key anew
	ErrHeld              = sentinel(idem.CodeHeld)              // the work may have been done before the namespace was held
	ErrNotFound          = sentinel(idem.CodeNotFound)          // there is no record of the key
	ErrStaleToken        = sentinel(idem.CodeStaleToken)        // the caller no longer holds the key
	ErrTokenMissing      = sentinel(idem.CodeTokenMissing)      // the call has no token
	ErrAlreadySettled    = sentinel(idem.CodeAlreadySettled)    // another outcome was recorded
	ErrStaleVersion      = sentinel(idem.CodeStaleVersion)      // the record or namespace has changed since the expected version
	ErrUnavailable       = sentinel(idem.CodeUnavailable)       // there is no decision: do not execute
	ErrOverloaded        = sentinel(idem.CodeOverloaded)        // too many calls are waiting, and nothing was changed; try again later
	ErrQuota             = sentinel(idem.CodeQuotaExceeded)     // the namespace is full
	ErrInvalid           = sentinel(idem.CodeInvalidRequest)    // the call is not valid
	ErrTooLarge          = sentinel(idem.CodeRequestTooLarge)   // the call is larger than a node accepts
	ErrUnauthorized      = sentinel(idem.CodeUnauthorized)      // the token is missing or not known
	ErrForbidden         = sentinel(idem.CodeForbidden)         // the credentials do not allow this call
	ErrNamespaceNotFound = sentinel(idem.CodeNamespaceNotFound) // the namespace does not exist
	ErrNamespaceRetired  = sentinel(idem.CodeNamespaceRetired)  // the namespace was deleted
	ErrWrongCluster      = sentinel(idem.CodeWrongCluster)      // with ErrUnavailable: an endpoint belongs to another cluster
	ErrInternal          = sentinel(idem.CodeInternal)          // a node has an internal error
)

func sentinel(code idem.Code) error { return &idem.Error{Code: code} }

func invalid(detail string) error {
	return &idem.Error{Code: idem.CodeInvalidRequest, Detail: detail}
}

// asError returns a nil error for a nil *idem.Error.
func asError(err *idem.Error) error {
	if err == nil {
		return nil
	}
	return err
}

// noDecision reports whether err leaves a call undecided. Otherwise a node has refused
// the call.
func noDecision(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOverloaded) || errors.Is(err, ErrInternal)
}

// problemOf returns the *idem.Error in err, or nil.
func problemOf(err error) *idem.Error {
	p, _ := errors.AsType[*idem.Error](err)
	return p
}

package client

import (
	"errors"

	"github.com/onced/onced/idem"
)

// The errors of calls, for errors.Is. Each stands for one code in docs/reference/semantics.md or
// docs/reference/api.md. The *idem.Error in the error's tree has the details: Record, Verdict,
// RetryAfter and AttemptID.
var (
	ErrKeyMissing        = newSentinelError(idem.CodeKeyMissing)        // the call has no key
	ErrKeyInvalid        = newSentinelError(idem.CodeKeyInvalid)        // the key is malformed
	ErrExpired           = newSentinelError(idem.CodeKeyExpired)        // the key has expired and cannot be executed again
	ErrConflict          = newSentinelError(idem.CodeKeyConflict)       // the key was used for another request; this is a bug of the caller: do not retry
	ErrInFlight          = newSentinelError(idem.CodeInFlight)          // another attempt holds the key; try again later
	ErrUncertain         = newSentinelError(idem.CodeUncertain)         // the work may have been done, and nobody knows yet
	ErrCancelled         = newSentinelError(idem.CodeCancelled)         // the key was cancelled and will never be executed
	ErrDuplicate         = newSentinelError(idem.CodeDuplicate)         // the key is settled, and the namespace refuses duplicates
	ErrAttemptSpent      = newSentinelError(idem.CodeAttemptSpent)      // the claim of this attemptId was released; use a new attemptId
	ErrOtherCredentials  = newSentinelError(idem.CodeOtherCredentials)  // only callers with the credentials of the first call get the outcome
	ErrCallerChanged     = newSentinelError(idem.CodeCallerChanged)     // the caller rule has changed; read the namespace again, and form the key anew
	ErrHeld              = newSentinelError(idem.CodeHeld)              // the work may have been done before the namespace was held
	ErrNotFound          = newSentinelError(idem.CodeNotFound)          // there is no record of the key
	ErrStaleToken        = newSentinelError(idem.CodeStaleToken)        // the caller no longer holds the key
	ErrTokenMissing      = newSentinelError(idem.CodeTokenMissing)      // the call has no token
	ErrAlreadySettled    = newSentinelError(idem.CodeAlreadySettled)    // another outcome was recorded
	ErrStaleVersion      = newSentinelError(idem.CodeStaleVersion)      // the record or namespace has changed since the expected version
	ErrUnavailable       = newSentinelError(idem.CodeUnavailable)       // there is no decision: do not execute
	ErrOverloaded        = newSentinelError(idem.CodeOverloaded)        // too many calls are waiting, and nothing was changed; try again later
	ErrQuota             = newSentinelError(idem.CodeQuotaExceeded)     // the namespace is full
	ErrInvalid           = newSentinelError(idem.CodeInvalidRequest)    // the call is not valid
	ErrTooLarge          = newSentinelError(idem.CodeRequestTooLarge)   // the call is larger than a node accepts
	ErrUnauthorized      = newSentinelError(idem.CodeUnauthorized)      // the token is missing or not known
	ErrForbidden         = newSentinelError(idem.CodeForbidden)         // the credentials do not allow this call
	ErrNamespaceNotFound = newSentinelError(idem.CodeNamespaceNotFound) // the namespace does not exist
	ErrNamespaceRetired  = newSentinelError(idem.CodeNamespaceRetired)  // the namespace was deleted
	ErrWrongCluster      = newSentinelError(idem.CodeWrongCluster)      // with ErrUnavailable: an endpoint belongs to another cluster
	ErrInternal          = newSentinelError(idem.CodeInternal)          // a node has an internal error
)

func newSentinelError(code idem.Code) error { return &idem.Error{Code: code} }

func newInvalidRequestError(detail string) error {
	return &idem.Error{Code: idem.CodeInvalidRequest, Detail: detail}
}

// errorOrNil returns a nil error for a nil *idem.Error.
func errorOrNil(err *idem.Error) error {
	if err == nil {
		return nil
	}
	return err
}

// isUndecidedCallError reports whether err leaves a call undecided. Otherwise a node has refused
// the call.
func isUndecidedCallError(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOverloaded) || errors.Is(err, ErrInternal)
}

// asIdemError returns the *idem.Error in err, or nil.
func asIdemError(err error) *idem.Error {
	p, _ := errors.AsType[*idem.Error](err)
	return p
}

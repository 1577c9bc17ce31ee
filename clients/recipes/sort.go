package recipes

import (
	"errors"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// next is what to do after client.Do.
type next int

const (
	again  next = iota // it has not run, or a retry can settle it
	done               // it has run, now or before
	failed             // it has failed for good
	person             // repeating it cannot help, and it is not known to be done
)

// after sorts the error of client.Do. Copy it with the recipe that you use.
func after(err error) next {
	// These wrap the error of your function, which may be that of another call of Do. So
	// they go by their type, not by errors.Is.
	switch err := err.(type) {
	case nil:
		return done
	case *client.NotStartedError:
		return again
	case *client.FailedError:
		return failed
	case *client.UncertainError:
		if !err.RedriveUntil.IsZero() { // after the window, the error has none
			return again
		}
		return person
	case *client.UnrecordedError:
		return person
	}
	if errors.Is(err, client.ErrReplay) { // only its result is gone
		return done
	}
	refusal, ok := errors.AsType[*idem.Error](err)
	if !ok {
		return again
	}
	switch refusal.Code {
	case idem.CodeKeyExpired, idem.CodeDuplicate:
		verdict := refusal.Verdict
		if verdict == "" && refusal.Record != nil {
			verdict = refusal.Record.Status
		}
		switch verdict {
		case "committed":
			return done
		case "failed":
			return failed
		}
		return person
	case idem.CodeUncertain, idem.CodeKeyConflict, idem.CodeOtherCredentials, idem.CodeCancelled,
		idem.CodeKeyMissing, idem.CodeKeyInvalid, idem.CodeInvalidRequest, idem.CodeRequestTooLarge:
		return person
	}
	return again // in flight, held, full, unavailable, not allowed, or a code of a later version
}

package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
)

// errorWithDoubtReason is an error of a guard that supplies the reason for its doubt itself.
type errorWithDoubtReason interface{ DoubtReason() string }

// doubtUnbinds reports whether err is an error of a guard that asks for DoubtRequest.Unbound.
func doubtUnbinds(err error) bool {
	own, ok := err.(interface{ DoubtUnbinds() bool })
	return ok && own.DoubtUnbinds()
}

// maxTypeNameLength limits the name of a type in a reason.
const maxTypeNameLength = 200

// doubtReasonFor returns the reason that is recorded for the error of a run. It never has the
// error's text, which may contain secrets.
func doubtReasonFor(err error) string {
	if own, ok := err.(errorWithDoubtReason); ok {
		return sanitizeToOneLine(own.DoubtReason(), 2*maxTypeNameLength)
	}
	timeout, ok := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded), ok && timeout.Timeout():
		return "the run ended with a timeout, and does not know whether it took effect"
	case errors.Is(err, context.Canceled):
		return "the run was interrupted by context.Canceled, and does not know whether it took effect"
	}
	name := sanitizeToOneLine(fmt.Sprintf("%T", firstNonWrapperError(err)), maxTypeNameLength)
	return "the run failed with " + name + ", and does not know whether it took effect"
}

// firstNonWrapperError returns the outermost error in a chain that does more than add text or a mark. Of
// joined errors it follows the first.
func firstNonWrapperError(err error) error {
	for err != nil && isWrapperError(err) {
		inner := errors.Unwrap(err)
		if joined, ok := err.(interface{ Unwrap() []error }); ok && len(joined.Unwrap()) > 0 {
			inner = joined.Unwrap()[0]
		}
		if inner == nil {
			break
		}
		err = inner
	}
	return err
}

func isWrapperError(err error) bool {
	switch err.(type) {
	case *notStartedErrorMark, *failedErrorMark:
		return true
	}
	from := derefType(reflect.TypeOf(err)).PkgPath()
	return from == "fmt" || from == "errors" || from == "github.com/pkg/errors"
}

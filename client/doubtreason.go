package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
)

// explained is an error of a guard that words the reason of its doubt itself.
type explained interface{ DoubtReason() string }

// longestTypeName limits the name of a type in a reason.
const longestTypeName = 200

// whyUncertain returns the reason that is recorded for the error of a run. It never has the
// error's text, which may contain secrets.
func whyUncertain(err error) string {
	if own, ok := err.(explained); ok {
		return oneLine(own.DoubtReason(), 2*longestTypeName)
	}
	timeout, ok := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded), ok && timeout.Timeout():
		return "the run ended with a timeout, and does not know whether it took effect"
	case errors.Is(err, context.Canceled):
		return "the run was interrupted by context.Canceled, and does not know whether it took effect"
	}
	name := oneLine(fmt.Sprintf("%T", telling(err)), longestTypeName)
	return "the run failed with " + name + ", and does not know whether it took effect"
}

// telling returns the outermost error in a chain that does more than add text or a mark. Of
// joined errors it follows the first.
func telling(err error) error {
	for err != nil && onlyWraps(err) {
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

func onlyWraps(err error) bool {
	switch err.(type) {
	case *notStarted, *failure:
		return true
	}
	from := pointedTo(reflect.TypeOf(err)).PkgPath()
	return from == "fmt" || from == "errors" || from == "github.com/pkg/errors"
}

package nodetest

import (
	"iter"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/timeouts"
)

// shortenedTimeout is the argument of WithShortTimeouts, or zero.
var shortenedTimeout atomic.Int64

// LengthenTimeouts raises to WaitLimit each timeout that the product passes through timeouts.Of.
// Tests in virtual time keep the product's values. Call it in TestMain.
func LengthenTimeouts() {
	timeouts.Of = func(timeout time.Duration) time.Duration {
		if isVirtualTime() {
			return timeout
		}
		if short := shortenedTimeout.Load(); short > 0 {
			return time.Duration(short)
		}
		return max(timeout, WaitLimit)
	}
}

// isVirtualTime relies on the documented start of the clock of testing/synctest.
func isVirtualTime() bool { return time.Now().Year() == 2000 }

// WithShortTimeouts sets the timeouts of LengthenTimeouts to short while step runs into them. That
// holds for the whole process, so call it before t.Parallel.
func WithShortTimeouts(short time.Duration, step func()) {
	shortenedTimeout.Store(int64(short))
	defer shortenedTimeout.Store(0)
	step()
}

// GrowingTimeouts yields first, and ever longer times up to WaitLimit. It is for a timeout that must
// expire, but only after something has happened on a real socket. Leave the loop once it has.
func GrowingTimeouts(first time.Duration) iter.Seq[time.Duration] {
	return func(yield func(time.Duration) bool) {
		for timeout := first; yield(timeout) && timeout < WaitLimit; {
			timeout = min(4*timeout, WaitLimit)
		}
	}
}

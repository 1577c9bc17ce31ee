package apicall

import (
	"context"
	"errors"
	"time"
)

const (
	// slowDecisionsPerConnection is how many slow decisions raise the limit by one. So handshakes stay
	// a small part of the work of a node, even if it is slow for many clients at once.
	slowDecisionsPerConnection = 32
	maxSpareRequests           = 3
)

// adaptiveInFlightLimit says how many requests of one kind a batch queue may have in flight at an
// endpoint, unless batches are full or tries run out of time. It begins at one, and grows for a
// cluster that is always slow, such as a distant one. It must not grow at once: the handshakes
// would slow an overloaded cluster further.
type adaptiveInFlightLimit struct {
	spare int // requests beyond the first
	slow  int // decisions that held others back, since spare last grew
}

// adjustAfterResponse updates the limit for a request that got a or err after took. held says
// whether tries were waiting for it.
func (l *adaptiveInFlightLimit) adjustAfterResponse(took time.Duration, held bool, a *Response, err error) {
	switch {
	case a == nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled):
		*l = adaptiveInFlightLimit{} // the connections may all be gone
	case a == nil || a.isUndecided() || !held || took < linger || l.spare == maxSpareRequests:
	case l.slow+1 < slowDecisionsPerConnection:
		l.slow++
	default:
		*l = adaptiveInFlightLimit{spare: l.spare + 1}
	}
}

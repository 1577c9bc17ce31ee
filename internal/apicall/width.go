package apicall

import (
	"context"
	"errors"
	"time"
)

const (
	// earnedBy is how many slow decisions earn a connection. So handshakes stay a small part of a
	// node's work, however many clients it makes late at once.
	earnedBy  = 32
	mostSpare = 3
)

// width says how many requests of one kind a lane may have under way at an endpoint, unless batches
// are full or tries run out of time. It begins at one, and grows for a cluster that is always slow,
// such as a distant one. It must not grow at once: handshakes would make a late cluster later.
type width struct {
	spare int // requests beyond the first
	slow  int // decisions that held others back, since spare last grew
}

// hear takes note of a request that got a or err after took. held says whether tries wait for it.
func (w *width) hear(took time.Duration, held bool, a *Answer, err error) {
	switch {
	case a == nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled):
		*w = width{} // the connections may all be gone
	case a == nil || a.undecided() || !held || took < linger || w.spare == mostSpare:
	case w.slow+1 < earnedBy:
		w.slow++
	default:
		*w = width{spare: w.spare + 1}
	}
}

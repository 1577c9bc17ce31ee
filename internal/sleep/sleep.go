// Package sleep waits for a time, or until a context ends.
package sleep

import (
	"context"
	"time"
)

// For waits for d, or until ctx ends. It returns ctx.Err(), so nil means that ctx has lasted.
func For(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// FastTick is the shortest interval of periodic work. Each tick wakes an idle process.
const FastTick = 100 * time.Millisecond

// UntilBoundary waits for the next multiple of every, and reports whether ctx ended first.
// All periodic work of a node shares these moments: waking an idle process costs more than
// the work does.
func UntilBoundary(ctx context.Context, every time.Duration) (ended bool) {
	return For(ctx, TimeToBoundary(every)) != nil
}

// TimeToBoundary returns the time until the next multiple of every.
func TimeToBoundary(every time.Duration) time.Duration {
	return every - time.Duration(time.Now().UnixNano())%every
}

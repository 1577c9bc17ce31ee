package apicall

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A try that waits in this process, for a batch or a connection, stays there for as long as its
// node decides other calls. So a burst queues until each call's deadline, and a node that hangs is
// still left after one timeout.

var (
	// errStayed means that a try ended before it was sent.
	errStayed = errors.New("this try was not sent")
	// errQueued means that it has waited behind other tries.
	errQueued = errors.New("the call waited behind others")
	// errCrowded means that the cluster has decided some of those meanwhile.
	errCrowded = errors.New("the cluster is deciding, but more calls came than it could decide in time")
)

// stayed returns the error of a try that ended with cause before it was sent.
func stayed(cause error) error { return fmt.Errorf("%w; %w", cause, errStayed) }

// stayedInQueue is stayed for a try that has waited behind others.
func stayedInQueue(cause error) error { return stayed(fmt.Errorf("%w; %w", cause, errQueued)) }

// Crowded reports whether a call has failed after it lost time in a queue for a cluster that works.
func Crowded(err error) bool { return errors.Is(err, errCrowded) }

// progressed takes note that the log has decided a call to e.
func (e *endpoint) progressed() {
	if last := e.progress.Load(); last == nil || time.Since(*last) >= time.Millisecond { // once for a batch
		e.progress.Store(new(time.Now()))
	}
}

// decidedWithin reports whether the log has decided a call to e in the last d.
func (e *endpoint) decidedWithin(d time.Duration) bool {
	last := e.progress.Load()
	return last != nil && time.Since(*last) < d
}

// waitEnds returns when a wait that began at since has seen no progress for limit.
func (e *endpoint) waitEnds(since time.Time, limit time.Duration) time.Time {
	if last := e.progress.Load(); last != nil {
		since = later(since, *last)
	}
	return since.Add(limit)
}

// queued takes note that a try of r has waited in this process, from since to until, for e.
func (r *Request) queued(e *endpoint, since, until time.Time) {
	if until.Sub(since) < shortestJoined {
		return
	}
	if last := e.progress.Load(); last != nil && last.After(since) {
		r.crowded = true
	}
}

// wait waits until done is closed, ctx ends, or the time that ends returns has come. That is first
// asked after limit, and can only move later.
func wait(ctx context.Context, done <-chan struct{}, limit time.Duration, ends func() time.Time) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-timer.C:
		}
		left := time.Until(ends())
		if left <= 0 {
			return context.DeadlineExceeded
		}
		timer.Reset(left)
	}
}

// within returns t, or the deadline of ctx if that is earlier.
func within(ctx context.Context, t time.Time) time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return earlier(t, deadline)
	}
	return t
}

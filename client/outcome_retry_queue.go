package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/internal/apicall"
)

// maxUnrecordedBytes bounds the responses that wait for the cluster. Beyond it, an outcome is
// kept without its response. It holds 1,024 responses at the default limit of a namespace.
var maxUnrecordedBytes = 256 << 20

const (
	maxUnrecordedOutcomes = 100_000

	maxConcurrentResends = 64
	maxResentBytes       = 4 << 20         // of concurrent calls, so that each can end within resendTimeout
	resendTimeout        = 5 * time.Second // of one call
	resendPause          = 500 * time.Millisecond
	// flushStallTimeout is how long Flush waits without progress. It outlasts an election.
	flushStallTimeout = 5 * time.Second
)

var errRestored = errors.New("the cluster was restored since, and an attempt that it has lost may have succeeded")

// isWorthResending reports whether an outcome that failed with err may be recorded later. An API
// token can be revoked shortly before its file has the new one.
func isWorthResending(err error) bool {
	return isUndecidedCallError(err) || errors.Is(err, ErrUnauthorized)
}

// outcomeRetryQueue holds the outcomes that Do could not record in time, and sends them until the
// cluster decides. Otherwise their keys would wait for an operator, although this process
// knows what happened.
type outcomeRetryQueue struct {
	log  *slog.Logger
	ctx  context.Context
	stop context.CancelFunc

	mu      sync.Mutex         // guards all below
	queue   []*outcomeToRecord // including those that are being sent
	bytes   int
	idle    chan struct{} // closed while the queue is empty
	waiting time.Time     // since when Flush has waited without progress; zero: it has not
}

func newOutcomeRetryQueue(log *slog.Logger) *outcomeRetryQueue {
	q := &outcomeRetryQueue{log: log, idle: make(chan struct{})}
	q.ctx, q.stop = context.WithCancel(context.Background())
	close(q.idle)
	return q
}

// add queues o, which the cluster did not decide for the given cause.
func (q *outcomeRetryQueue) add(o outcomeToRecord, cause error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.ctx.Err() != nil:
		q.logLostOutcome(&o, fmt.Errorf("the client is closed: %w", cause))
		return
	case len(q.queue) >= maxUnrecordedOutcomes:
		q.logLostOutcome(&o, fmt.Errorf("%d outcomes wait already: %w", len(q.queue), cause))
		return
	case o.response != nil && q.bytes+len(o.response) > maxUnrecordedBytes:
		o.omitResponse()
		o.c.warnOnce("so many outcomes wait for the cluster that further ones are kept without their responses, "+
			"and their retries get an error", "limit", "256 MiB")
	}
	o.response = slices.Clone(o.response) // it may be the caller's own
	q.queue, q.bytes, q.waiting = append(q.queue, &o), q.bytes+len(o.response), time.Time{}
	if len(q.queue) == 1 {
		q.log.Warn("outcomes cannot be recorded now; they are kept in memory and sent until the cluster decides", "cause", cause)
		q.idle = make(chan struct{})
		go q.resendLoop(q.idle, cause)
	}
}

// resendLoop sends outcomes until none is left. While the cluster decides nothing, it sends one
// at a time. undecided is the error of the last call.
func (q *outcomeRetryQueue) resendLoop(idle chan struct{}, undecided error) {
	defer close(idle)
	for {
		atOnce := maxConcurrentResends
		if undecided != nil {
			atOnce = 1
			_ = apicall.Pause(q.ctx, max(resendPause, min(asIdemError(undecided).RetryAfter, time.Minute)))
		}

		q.mu.Lock()
		batch := nextOutcomesToResend(q.queue[:min(atOnce, len(q.queue))])
		q.mu.Unlock()

		errs := make([]error, len(batch))
		var sending sync.WaitGroup
		for i, o := range batch {
			sending.Go(func() { errs[i] = q.resend(*o) })
		}
		sending.Wait()

		progress, left := q.removeOrRequeue(batch, errs)
		if left == 0 {
			return
		}
		if undecided = errs[0]; progress {
			undecided = nil
		}
	}
}

// nextOutcomesToResend returns a copy of the first outcomes, until they reach maxResentBytes.
func nextOutcomesToResend(waiting []*outcomeToRecord) []*outcomeToRecord {
	n := 0
	for size := 0; n < len(waiting) && size < maxResentBytes; n++ {
		size += len(waiting[n].response)
	}
	return slices.Clone(waiting[:n])
}

func (q *outcomeRetryQueue) resend(o outcomeToRecord) error {
	ctx, cancel := context.WithTimeout(q.ctx, resendTimeout)
	defer cancel()
	if o.errorCode != "" {
		// A commit stays true after a restore, and a failure may not. The read shows
		// whether there was one.
		if _, err := o.c.Get(ctx, GetRequest{Key: o.key}); isWorthResending(err) {
			return err
		}
		if o.c.api.Generation() != o.generation {
			return errRestored
		}
	}
	_, err := o.send(ctx)
	return err
}

// removeOrRequeue takes batch off the head of the queue, and puts the undecided at its end.
func (q *outcomeRetryQueue) removeOrRequeue(batch []*outcomeToRecord, errs []error) (progress bool, left int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	clear(q.queue[:len(batch)])
	q.queue = q.queue[len(batch):]
	for i, o := range batch {
		if isWorthResending(errs[i]) {
			q.queue = append(q.queue, o)
			continue
		}
		if errs[i] != nil {
			q.logLostOutcome(o, errs[i])
		}
		q.bytes -= len(o.response)
		progress, q.waiting = true, time.Time{}
	}
	if q.ctx.Err() != nil {
		for _, o := range q.queue {
			q.logLostOutcome(o, errors.New("the client was closed before the cluster decided"))
		}
		q.queue, q.bytes = nil, 0
	}
	return progress, len(q.queue)
}

// logLostOutcome logs an outcome that is given up. That line is all that an operator has of it.
func (q *outcomeRetryQueue) logLostOutcome(o *outcomeToRecord, cause error) {
	q.log.Error("an outcome is not recorded: check the key, and resolve it with this verdict",
		"namespace", o.c.namespace, "key", o.key, "verdict", o.verdictName(), "cause", cause)
}

// waitUntilEmptyOrStalled waits until nothing is left, ctx ends, or the cluster has decided nothing for a
// while. That time counts from began, or from an earlier flush that saw no progress.
func (q *outcomeRetryQueue) waitUntilEmptyOrStalled(ctx context.Context, began time.Time) error {
	for {
		q.mu.Lock()
		if q.waiting.IsZero() {
			q.waiting = began
		}
		n, idle, left := len(q.queue), q.idle, flushStallTimeout-time.Since(q.waiting)
		q.mu.Unlock()
		if n == 0 {
			return nil
		}
		if left <= 0 {
			return fmt.Errorf("the cluster does not respond, so %d outcomes are not recorded yet", n)
		}
		select {
		case <-idle:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case began = <-time.After(left):
		}
	}
}

// close logs the outcomes that are left, and drops them.
func (q *outcomeRetryQueue) close() {
	q.mu.Lock()
	q.stop()
	idle := q.idle
	q.mu.Unlock()
	<-idle
}

// Unrecorded returns how many outcomes wait in memory, because the cluster did not decide
// them within the settle timeout. They are sent until it does, or until Close.
func (c *Client) Unrecorded() int {
	c.unrecorded.mu.Lock()
	defer c.unrecorded.mu.Unlock()
	return len(c.unrecorded.queue)
}

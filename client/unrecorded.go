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

// unrecordedBytes bounds the responses that wait for the cluster. Beyond it, an outcome is
// kept without its response.
var unrecordedBytes = 64 << 20

const (
	unrecordedOutcomes = 100_000

	unrecordedAtOnce = 64
	unrecordedBudget = 5 * time.Second // of one call
	unrecordedPause  = 500 * time.Millisecond
	// unrecordedStall is how long Flush waits without progress. It outlasts an election.
	unrecordedStall = 5 * time.Second
)

var errRestored = errors.New("the cluster was restored since, and an attempt that it has lost may have succeeded")

// worthResending reports whether an outcome that failed with err may be recorded later. An API
// token can be revoked shortly before its file has the new one.
func worthResending(err error) bool { return noDecision(err) || errors.Is(err, ErrUnauthorized) }

// unrecorded holds the outcomes that Do could not record in time, and sends them until the
// cluster decides. Otherwise their keys would wait for an operator, although this process
// knows what happened.
type unrecorded struct {
	log  *slog.Logger
	ctx  context.Context
	stop context.CancelFunc

	mu      sync.Mutex // guards all below
	queue   []*verdict // including those that are being sent
	bytes   int
	idle    chan struct{} // closed while the queue is empty
	waiting time.Time     // since when Flush has waited without progress; zero: it has not
}

func newUnrecorded(log *slog.Logger) *unrecorded {
	u := &unrecorded{log: log, idle: make(chan struct{})}
	u.ctx, u.stop = context.WithCancel(context.Background())
	close(u.idle)
	return u
}

// keep takes v, which the cluster did not decide for the given cause.
func (u *unrecorded) keep(v verdict, cause error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case u.ctx.Err() != nil:
		u.lose(&v, fmt.Errorf("the client is closed: %w", cause))
		return
	case len(u.queue) >= unrecordedOutcomes:
		u.lose(&v, fmt.Errorf("%d outcomes wait already: %w", len(u.queue), cause))
		return
	case v.response != nil && u.bytes+len(v.response) > unrecordedBytes:
		v.omit()
		v.c.warnOnce("so many outcomes wait for the cluster that further ones are kept without their responses", "limit", "64 MiB")
	}
	v.response = slices.Clone(v.response) // it may be the caller's own
	u.queue, u.bytes, u.waiting = append(u.queue, &v), u.bytes+len(v.response), time.Time{}
	if len(u.queue) == 1 {
		u.log.Warn("outcomes cannot be recorded now; they are kept in memory and sent until the cluster decides", "cause", cause)
		u.idle = make(chan struct{})
		go u.work(u.idle, cause)
	}
}

// work sends outcomes until none is left. While the cluster decides nothing, it sends one
// at a time. undecided is the error of the last call.
func (u *unrecorded) work(idle chan struct{}, undecided error) {
	defer close(idle)
	for {
		width := unrecordedAtOnce
		if undecided != nil {
			width = 1
			_ = apicall.Pause(u.ctx, max(unrecordedPause, min(problemOf(undecided).RetryAfter, time.Minute)))
		}
		u.mu.Lock()
		batch := slices.Clone(u.queue[:min(width, len(u.queue))])
		u.mu.Unlock()
		errs := make([]error, len(batch))
		var sending sync.WaitGroup
		for i, v := range batch {
			sending.Go(func() { errs[i] = u.resend(*v) })
		}
		sending.Wait()
		progress, left := u.finish(batch, errs)
		if left == 0 {
			return
		}
		if undecided = errs[0]; progress {
			undecided = nil
		}
	}
}

func (u *unrecorded) resend(v verdict) error {
	ctx, cancel := context.WithTimeout(u.ctx, unrecordedBudget)
	defer cancel()
	if v.errorCode != "" {
		// A commit stays true after a restore, and a failure may not. The read shows
		// whether there was one.
		if _, err := v.c.Get(ctx, GetRequest{Key: v.key}); worthResending(err) {
			return err
		}
		if v.c.api.Generation() != v.generation {
			return errRestored
		}
	}
	_, err := v.send(ctx)
	return err
}

// finish takes batch off the head of the queue, and puts the undecided at its end.
func (u *unrecorded) finish(batch []*verdict, errs []error) (progress bool, left int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	clear(u.queue[:len(batch)])
	u.queue = u.queue[len(batch):]
	for i, v := range batch {
		if worthResending(errs[i]) {
			u.queue = append(u.queue, v)
			continue
		}
		if errs[i] != nil {
			u.lose(v, errs[i])
		}
		u.bytes -= len(v.response)
		progress, u.waiting = true, time.Time{}
	}
	if u.ctx.Err() != nil {
		for _, v := range u.queue {
			u.lose(v, errors.New("the client was closed before the cluster decided"))
		}
		u.queue, u.bytes = nil, 0
	}
	return progress, len(u.queue)
}

// lose logs an outcome that is given up. That line is all that an operator has of it.
func (u *unrecorded) lose(v *verdict, cause error) {
	u.log.Error("an outcome is not recorded: check the key, and resolve it with this verdict",
		"namespace", v.c.namespace, "key", v.key, "verdict", v.name(), "cause", cause)
}

// flush waits until nothing is left, ctx ends, or the cluster has decided nothing for a
// while. That time counts from began, or from an earlier flush that saw no progress.
func (u *unrecorded) flush(ctx context.Context, began time.Time) error {
	for {
		u.mu.Lock()
		if u.waiting.IsZero() {
			u.waiting = began
		}
		n, idle, left := len(u.queue), u.idle, unrecordedStall-time.Since(u.waiting)
		u.mu.Unlock()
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
func (u *unrecorded) close() {
	u.mu.Lock()
	u.stop()
	idle := u.idle
	u.mu.Unlock()
	<-idle
}

// Unrecorded returns how many outcomes wait in memory, because the cluster did not decide
// them within the settle timeout. They are sent until it does, or until Close.
func (c *Client) Unrecorded() int {
	c.unrecorded.mu.Lock()
	defer c.unrecorded.mu.Unlock()
	return len(c.unrecorded.queue)
}

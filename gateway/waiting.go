package gateway

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

const (
	// mostWaiting and mostWaitingBytes limit the claims that wait for the cluster, and their bodies.
	mostWaiting      = 4096
	mostWaitingBytes = 128 << 20
	// shedWarningPause is the shortest time between two warnings about refused claims.
	shedWarningPause = time.Minute
)

// waitingClaims bounds the memory of a gateway whose cluster does not keep up. It counts a request
// only while the cluster is asked for its claim. Outcomes, renewals and duplicates that wait for
// another attempt never pass through it.
type waitingClaims struct {
	most, mostBytes int
	log             *slog.Logger

	mu           sync.Mutex // guards all below
	count, bytes int
	warned       time.Time
}

// enter admits a claim whose body has this size. A lone one is admitted whatever its size.
func (w *waitingClaims) enter(size int) bool {
	w.mu.Lock()
	count, bytes := w.count, w.bytes
	admitted := count == 0 || count < w.most && bytes+size <= w.mostBytes
	warn := !admitted && time.Since(w.warned) > shedWarningPause
	if admitted {
		w.count, w.bytes = count+1, bytes+size
	}
	if warn {
		w.warned = time.Now()
	}
	w.mu.Unlock()
	if warn {
		w.log.Warn("requests are refused at once, because too many wait for the cluster", "waiting", count, "bytes", bytes,
			"next", "check onced status: the cluster is unreachable, or has more load than it can take")
	}
	return admitted
}

func (w *waitingClaims) leave(size int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count, w.bytes = w.count-1, w.bytes-size
}

// enter counts the claim as waiting for the cluster until leave, or returns its refusal. Only a
// gateway refuses: a middleware shares the memory and the limits of its program.
func (c *claim) enter() *idem.Error {
	if !c.bounded {
		return nil
	}
	if c.waits = c.g.waiting.enter(len(c.in.body)); c.waits {
		return nil
	}
	c.shed = true
	return &idem.Error{
		Code: idem.CodeOverloaded, Applied: idem.AppliedNo, RetryAfter: time.Second,
		Detail: "too many requests wait for the cluster; nothing was run",
	}
}

// leave ends what enter has begun. It may be called again.
func (c *claim) leave() {
	if c.waits {
		c.waits = false
		c.g.waiting.leave(len(c.in.body))
	}
}

// runFunc executes a request that has got its claim.
type runFunc = func(context.Context, client.Attempt) (jsontext.Value, error)

// ask makes the call once. run must call leave. A duplicate that may wait first asks without
// waiting, so that it no longer counts while it waits for the other attempt.
func (c *claim) ask(ctx context.Context, on *client.Client, run runFunc, options []client.DoOption) (client.Outcome[jsontext.Value], error) {
	if !c.waits || c.call.Wait == 0 {
		return client.Do(ctx, on, c.call, run, options...)
	}
	call, until := c.call, time.Now().Add(c.call.Wait)
	call.Wait = 0
	out, err := client.Do(ctx, on, call, run, options...)
	ran := !c.waits // then an error is the run's own
	if call.Wait = time.Until(until); ran || call.Wait <= 0 || !errors.Is(err, client.ErrInFlight) {
		return out, err
	}
	c.leave()
	return client.Do(ctx, on, call, run, options...)
}

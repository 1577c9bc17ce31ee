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
//
// When the limit is reached, a namespace may still fill its even share of it, while all together
// hold less than twice the limit. So a flood in one namespace does not keep the others out.
type waitingClaims struct {
	most, mostBytes int
	log             *slog.Logger

	mu     sync.Mutex // guards all below
	all    waitingLoad
	each   map[string]waitingLoad // the namespaces that have a claim waiting
	warned time.Time
}

// waitingLoad is a number of claims, and the size of their bodies.
type waitingLoad struct{ count, bytes int }

// admits reports whether one more claim stays within limits. A lone one does whatever its size.
func (l waitingLoad) admits(size, most, mostBytes int) bool {
	return l.count == 0 || l.count < most && l.bytes+size <= mostBytes
}

// enter admits a claim whose body has this size.
func (w *waitingClaims) enter(namespace string, size int) bool {
	w.mu.Lock()
	all, own, namespaces := w.all, w.each[namespace], max(1, len(w.each))
	withinShare := own.admits(size, w.most/namespaces, w.mostBytes/namespaces)
	admitted := all.admits(size, w.most, w.mostBytes) || withinShare && all.admits(size, 2*w.most, 2*w.mostBytes)
	warn := !admitted && time.Since(w.warned) > shedWarningPause
	if admitted {
		w.count(namespace, 1, size)
	}
	if warn {
		w.warned = time.Now()
	}
	w.mu.Unlock()
	if warn {
		w.log.Warn("requests are refused at once, because too many wait for the cluster",
			"namespace", namespace, "waiting", all.count, "bytes", all.bytes,
			"next", "check onced status: the cluster is unreachable, or has more load than it can take")
	}
	return admitted
}

func (w *waitingClaims) leave(namespace string, size int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count(namespace, -1, -size)
}

// count adds claims and bytes, which may be negative, to a namespace. The caller holds mu.
func (w *waitingClaims) count(namespace string, claims, bytes int) {
	w.all = waitingLoad{w.all.count + claims, w.all.bytes + bytes}
	own := w.each[namespace]
	if own.count+claims == 0 {
		delete(w.each, namespace)
		return
	}
	w.each[namespace] = waitingLoad{own.count + claims, own.bytes + bytes}
}

// enter counts the claim as waiting for the cluster until leave, or returns its refusal. Only a
// gateway refuses: a middleware shares the memory and the limits of its program.
func (c *claim) enter() *idem.Error {
	if !c.bounded {
		return nil
	}
	if c.waits = c.g.waiting.enter(c.ns.Namespace(), len(c.in.body)); c.waits {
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
		c.g.waiting.leave(c.ns.Namespace(), len(c.in.body))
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

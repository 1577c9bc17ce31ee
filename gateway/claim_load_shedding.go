package gateway

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

const (
	// maxWaiting and maxWaitingBytes limit the claims that wait for the cluster, and their bodies.
	maxWaiting      = 4096
	maxWaitingBytes = 128 << 20
	// shedWarningPause is the shortest time between two warnings about refused claims.
	shedWarningPause = time.Minute
)

// waitingClaimLimiter bounds the memory of a gateway whose cluster does not keep up. It counts a request
// only while the cluster is asked for its claim. Outcomes, renewals and duplicates that wait for
// another attempt never pass through it.
//
// When the limit is reached, a namespace may still fill its even share of it, while all together
// hold less than twice the limit. So a flood in one namespace does not keep the others out.
type waitingClaimLimiter struct {
	maxClaims, maxBytes int
	log                 *slog.Logger

	mu          sync.Mutex // guards all below
	all         waitingClaimTotals
	byNamespace map[string]waitingClaimTotals // the namespaces that have a claim waiting
	warned      time.Time
}

// waitingClaimTotals is a number of claims, and the size of their bodies.
type waitingClaimTotals struct{ count, bytes int }

// canAdmit reports whether one more claim stays within limits. If none waits, a claim of any
// size does.
func (t waitingClaimTotals) canAdmit(size, most, mostBytes int) bool {
	return t.count == 0 || t.count < most && t.bytes+size <= mostBytes
}

// tryAcquire admits a claim whose body has this size.
func (w *waitingClaimLimiter) tryAcquire(namespace string, size int) bool {
	w.mu.Lock()
	all, own, namespaces := w.all, w.byNamespace[namespace], max(1, len(w.byNamespace))
	withinShare := own.canAdmit(size, w.maxClaims/namespaces, w.maxBytes/namespaces)
	admitted := all.canAdmit(size, w.maxClaims, w.maxBytes) || withinShare && all.canAdmit(size, 2*w.maxClaims, 2*w.maxBytes)
	warn := !admitted && time.Since(w.warned) > shedWarningPause
	if admitted {
		w.adjustTotals(namespace, 1, size)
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

func (w *waitingClaimLimiter) release(namespace string, size int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.adjustTotals(namespace, -1, -size)
}

// adjustTotals adds claims and bytes, which may be negative, to a namespace. The caller holds mu.
func (w *waitingClaimLimiter) adjustTotals(namespace string, claims, bytes int) {
	w.all = waitingClaimTotals{w.all.count + claims, w.all.bytes + bytes}
	own := w.byNamespace[namespace]
	if own.count+claims == 0 {
		delete(w.byNamespace, namespace)
		return
	}
	w.byNamespace[namespace] = waitingClaimTotals{own.count + claims, own.bytes + bytes}
}

// acquireWaitingSlot counts the claim as waiting for the cluster until releaseWaitingSlot, or returns its refusal.
// Only a gateway refuses: a middleware shares the memory and the limits of its program.
func (c *claim) acquireWaitingSlot() *idem.Error {
	if !c.mayBeShed {
		return nil
	}
	if c.countsAsWaiting = c.g.waiting.tryAcquire(c.ns.Namespace(), len(c.in.Body)); c.countsAsWaiting {
		return nil
	}
	c.shed = true
	return &idem.Error{
		Code: idem.CodeOverloaded, Applied: idem.AppliedNo, RetryAfter: time.Second,
		Detail: "too many requests wait for the cluster; nothing was run",
	}
}

// releaseWaitingSlot ends what acquireWaitingSlot has begun. It may be called again.
func (c *claim) releaseWaitingSlot() {
	if c.countsAsWaiting {
		c.countsAsWaiting = false
		c.g.waiting.release(c.ns.Namespace(), len(c.in.Body))
	}
}

// claimedRunFunc executes a request that has got its claim.
type claimedRunFunc = func(context.Context, client.Attempt) (jsontext.Value, error)

// claimAndRunOnce makes the call once. run must call releaseWaitingSlot. A duplicate that may wait first asks
// without waiting, so that it no longer counts while it waits for the other attempt.
func (c *claim) claimAndRunOnce(
	ctx context.Context, on *client.Client, run claimedRunFunc, options []client.DoOption,
) (client.Outcome[jsontext.Value], error) {
	if !c.countsAsWaiting || c.call.Wait == 0 {
		return client.Do(ctx, on, c.call, run, options...)
	}
	call, until := c.call, time.Now().Add(c.call.Wait)
	call.Wait = 0
	out, err := client.Do(ctx, on, call, run, options...)
	ran := !c.countsAsWaiting // then an error is the run's own
	if call.Wait = time.Until(until); ran || call.Wait <= 0 || !errors.Is(err, client.ErrInFlight) {
		return out, err
	}
	c.releaseWaitingSlot()
	return client.Do(ctx, on, call, run, options...)
}

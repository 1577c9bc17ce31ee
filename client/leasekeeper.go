package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// leaseKeeper keeps a claim while its run works.
type leaseKeeper struct {
	c     *Client
	claim *Claim
	want  time.Duration // the lease to ask for; 0: the default of the namespace

	generation uint64 // of the cluster that granted the claim
	outlasts   bool   // the run goes on if the lease ends in an outage

	first     *time.Timer // starts the renewals; nil before keep
	renewing  sync.WaitGroup
	cancelRun context.CancelCauseFunc

	mu          sync.Mutex // guards all below
	lease       Lease
	lost        error
	ttl         time.Duration // of the outcome; 0: that of the claim
	stopped     bool
	cancelRenew context.CancelFunc // nil until the renewals start
}

func newLeaseKeeper(c *Client, claim *Claim, want time.Duration) *leaseKeeper {
	return &leaseKeeper{c: c, claim: claim, want: want, generation: c.api.Generation(), lease: claim.Lease}
}

// current returns the lease as it was last renewed.
func (h *leaseKeeper) current() Lease {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lease
}

func (h *leaseKeeper) lostCause() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lost
}

func (h *leaseKeeper) setTTL(ttl time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ttl = ttl
}

func (h *leaseKeeper) outcomeTTL() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ttl
}

// extend renews the lease, within ctx.
func (h *leaseKeeper) extend(ctx context.Context) error {
	ext, err := h.c.Extend(ctx, ExtendRequest{Key: h.claim.Key, Token: h.claim.Token, Lease: h.want})
	if err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lease = ext.Lease
	return nil
}

// fresh makes sure that the effect starts in the first 80 % of the lease. If the answer
// to the claim took too long, it extends the lease first (docs/SEMANTICS.md, section
// 1).
func (h *leaseKeeper) fresh(ctx context.Context) error {
	for range 3 {
		if h.current().MayStart() {
			return nil
		}
		if err := h.extend(ctx); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: a lease of %s ends before the responses arrive: ask for a longer one", ErrLeaseLost, h.current().Length())
}

// keep renews the lease in the background until stop is called. If the lease is lost,
// the returned context ends with the cause ErrLeaseLost. The renewals do not end with
// ctx: while the run works, the key must not look abandoned, even if the caller has
// gone.
func (h *leaseKeeper) keep(ctx context.Context) context.Context {
	var run context.Context
	run, h.cancelRun = context.WithCancelCause(ctx)
	l := h.current()
	h.renewing.Add(1)
	h.first = time.AfterFunc(time.Until(l.sent.Add(l.length/3)), func() { // most runs end before
		defer h.renewing.Done()
		renew, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		h.mu.Lock()
		stopped := h.stopped
		h.cancelRenew = cancel
		h.mu.Unlock()
		if stopped {
			return
		}
		if lost := h.renew(renew); lost != nil {
			h.mu.Lock()
			h.lost = fmt.Errorf("%w: %w", ErrLeaseLost, lost)
			h.mu.Unlock()
			h.c.log.Warn("a lease was lost while its run worked", "attempt", h.claim.Attempt, "cause", lost)
			h.cancelRun(h.lostCause())
		}
	})
	return run
}

// stop ends the renewals that keep has started, waits for them, and ends the context of
// the run. It may be called again.
func (h *leaseKeeper) stop() {
	h.mu.Lock()
	again, cancelRenew := h.stopped, h.cancelRenew
	h.stopped = true
	h.mu.Unlock()
	if again || h.first == nil {
		return
	}
	if cancelRenew != nil {
		cancelRenew()
	}
	if !h.first.Stop() {
		h.renewing.Wait()
	}
	h.cancelRun(context.Canceled)
}

// lateTry is the least time that a renewal gets when this process was too late for it, as
// after a pause of its machine. The cluster extends a lease that nobody has taken over.
const lateTry = time.Second

// renew extends the lease after each third of it. It returns nil when ctx ends, or the
// reason why the lease was lost.
func (h *leaseKeeper) renew(ctx context.Context) error {
	for {
		l := h.current()
		if apicall.Pause(ctx, time.Until(l.sent.Add(l.length/3))) != nil {
			return nil
		}
		until := l.Deadline()
		if l.Remaining() < min(l.length/3, lateTry) {
			until = time.Now().Add(lateTry)
		}
		err := h.extendUntil(ctx, until, l.length/10)
		if err != nil && !lostBy(err) && time.Since(until) > lateTry/4 { // the process stood still meanwhile
			err = h.extendUntil(ctx, time.Now().Add(lateTry), l.length/10)
		}
		if err != nil && !lostBy(err) && h.outlasts && ctx.Err() == nil {
			err = h.extendOverdue(ctx, err)
		}
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// overdueTry limits each try to extend a lease that has ended.
const overdueTry = 3 * time.Second

// extendOverdue tries to extend a lease that has ended because of cause, until the cluster
// decides or ctx ends.
func (h *leaseKeeper) extendOverdue(ctx context.Context, cause error) error {
	h.c.log.Warn("a lease has ended while the cluster is away: its run goes on, because no other attempt can get the key", "cause", cause)
	for {
		err := h.extendUntil(ctx, time.Now().Add(overdueTry), time.Second)
		if err == nil || lostBy(err) || ctx.Err() != nil {
			return err
		}
	}
}

// extendUntil tries to extend the lease until that time. Then it is lost, whether or not
// a response arrives later.
func (h *leaseKeeper) extendUntil(ctx context.Context, until time.Time, pause time.Duration) error {
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	for {
		err := h.extend(ctx)
		if err == nil || lostBy(err) || apicall.Pause(ctx, max(pause, time.Millisecond)) != nil {
			return err
		}
	}
}

// lostBy reports whether err means that the claim is lost: another attempt or nobody
// holds the key, it is settled, or its holder has reported a doubt.
func lostBy(err error) bool {
	p, ok := errors.AsType[*idem.Error](err)
	if !ok {
		return false
	}
	switch p.Code {
	case idem.CodeUncertain, idem.CodeHeld, idem.CodeStaleToken, idem.CodeNotFound, idem.CodeAlreadySettled, idem.CodeCancelled,
		idem.CodeNamespaceNotFound, idem.CodeNamespaceRetired:
		return true
	}
	return false
}

// doubtPatience is how long Do waits for the cluster to accept that a run ended in
// doubt.
const doubtPatience = time.Second

// doubtsAtOnce limits the doubts that are being sent.
const doubtsAtOnce = 64

// doubt tells the cluster that the run has stopped and its outcome is not known. After
// patience it continues in the background. If the cluster never gets the message, the
// key becomes uncertain when the lease ends.
func (h *leaseKeeper) doubt(reason string, patience time.Duration) {
	say := func(ctx context.Context, limit time.Duration) bool {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		_, err := h.c.Doubt(ctx, DoubtRequest{Key: h.claim.Key, Token: h.claim.Token, Reason: reason})
		if err != nil && !lostBy(err) {
			h.c.log.Warn("the cluster could not be told that a run ended in doubt: the key is uncertain when its lease is over",
				"attempt", h.claim.Attempt, "cause", err)
		}
		return !noDecision(err)
	}
	said := make(chan struct{})
	if !h.c.backlog.Add(h.c.settleTimeout, func(ctx context.Context) bool {
		defer close(said)
		return say(ctx, h.c.settleTimeout)
	}) {
		if patience > 0 {
			say(context.Background(), patience)
		}
		return
	}
	over := time.NewTimer(patience)
	defer over.Stop()
	select {
	case <-said:
	case <-over.C:
	}
}

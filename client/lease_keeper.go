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

// leaseKeeper holds one claim for one call of Do: it renews the lease while the run works, ends the
// run's context if the lease is lost, and records the outcome. claimAndRun calls, in this order:
//
//   - releaseUnlessRunMayStart, so that the run starts only in the first 80 % of the lease.
//   - startRenewing, which returns the context for the run.
//   - stopRenewing, when the run has returned or panicked.
//   - settleRun, which commits, fails, releases or doubts the claim. After a panic it calls
//     reportDoubt instead.
//
// These run in the goroutine of Do; the methods that settle are in do.go. There is at most one more
// goroutine, renewLoop. A timer starts it after a third of the lease, so most runs never have one.
// It does not end with the context of Do: while the run works, the lease must not lapse, even if
// the caller has gone. stopRenewing waits for it, so this client has stopped renewing when it
// settles.
//
// The lease is lost when the cluster says so (isClaimLost), or when it ends without a renewal.
// There are two exceptions to the second: a process that was paused gets one more try
// (lateRenewalTimeout), and with outlastsLease the renewals go on until the cluster decides. The
// outcome is sent even after the lease is lost, because the effect has happened.
//
// mu guards what Do, renewLoop and the run share; the run comes in through Attempt.Lease and
// Attempt.SetTTL. It is never held during a call to the cluster. What the cluster does not decide
// in time outlives the leaseKeeper: a commit or failure in the outcomeRetryQueue, a doubt in the
// client's doubtBacklog.
type leaseKeeper struct {
	c              *Client
	claim          *Claim
	requestedLease time.Duration // the lease to ask for; 0: the default of the namespace

	generation    uint64 // of the cluster that granted the claim
	outlastsLease bool   // the run goes on if the lease ends in an outage

	firstRenewal *time.Timer // starts the renewals; nil before startRenewing
	renewing     sync.WaitGroup
	cancelRun    context.CancelCauseFunc

	mu          sync.Mutex // guards all below
	lease       Lease
	lost        error
	ttl         time.Duration // of the outcome; 0: that of the claim
	stopped     bool
	cancelRenew context.CancelFunc // nil until the renewals start
}

func newLeaseKeeper(c *Client, claim *Claim, requested time.Duration) *leaseKeeper {
	return &leaseKeeper{c: c, claim: claim, requestedLease: requested, generation: c.api.Generation(), lease: claim.Lease}
}

// currentLease returns the lease as it was last renewed.
func (k *leaseKeeper) currentLease() Lease {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lease
}

func (k *leaseKeeper) leaseLostCause() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.lost
}

func (k *leaseKeeper) setOutcomeTTL(ttl time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ttl = ttl
}

func (k *leaseKeeper) outcomeTTL() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ttl
}

// extend renews the lease, within ctx.
func (k *leaseKeeper) extend(ctx context.Context) error {
	ext, err := k.c.Extend(ctx, ExtendRequest{Key: k.claim.Key, Token: k.claim.Token, Lease: k.requestedLease})
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lease = ext.Lease
	return nil
}

// ensureFreshLease makes sure that the effect starts in the first 80 % of the lease. If the response
// to the claim took too long, it extends the lease first (docs/reference/semantics.md, section
// 1).
func (k *leaseKeeper) ensureFreshLease(ctx context.Context) error {
	for range 3 {
		if k.currentLease().MayStart() {
			return nil
		}
		if err := k.extend(ctx); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: a lease of %s ends before the responses arrive: ask for a longer one",
		ErrLeaseLost, k.currentLease().Length())
}

// startRenewing renews the lease in the background until stopRenewing is called. If the lease is
// lost, the returned context ends with the cause ErrLeaseLost.
func (k *leaseKeeper) startRenewing(ctx context.Context) context.Context {
	var runCtx context.Context
	runCtx, k.cancelRun = context.WithCancelCause(ctx)

	l := k.currentLease()
	k.renewing.Add(1)
	k.firstRenewal = time.AfterFunc(time.Until(l.sent.Add(l.renewalInterval())), func() { // most runs end before this fires
		defer k.renewing.Done()
		renewCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()

		k.mu.Lock()
		stopped := k.stopped
		k.cancelRenew = cancel
		k.mu.Unlock()
		if stopped {
			return
		}

		if lost := k.renewLoop(renewCtx); lost != nil {
			k.mu.Lock()
			k.lost = fmt.Errorf("%w: %w", ErrLeaseLost, lost)
			k.mu.Unlock()
			k.c.log.Warn("a lease was lost while its run worked", "attempt", k.claim.Attempt, "cause", lost)
			k.cancelRun(k.leaseLostCause())
		}
	})
	return runCtx
}

// stopRenewing ends the renewals, waits for them, and ends the context of the run. It may be called
// again.
func (k *leaseKeeper) stopRenewing() {
	k.mu.Lock()
	again, cancelRenew := k.stopped, k.cancelRenew
	k.stopped = true
	k.mu.Unlock()
	if again || k.firstRenewal == nil {
		return
	}
	if cancelRenew != nil {
		cancelRenew()
	}
	if !k.firstRenewal.Stop() {
		k.renewing.Wait()
	}
	k.cancelRun(context.Canceled)
}

// lateRenewalTimeout is the least time that a renewal gets when this process was too late for it, as
// after a pause of its machine. The cluster extends a lease that nobody has taken over.
const lateRenewalTimeout = time.Second

// renewLoop extends the lease after each renewalInterval. It returns nil when ctx ends, or the
// reason why the lease was lost.
func (k *leaseKeeper) renewLoop(ctx context.Context) error {
	for {
		l := k.currentLease()
		if apicall.Pause(ctx, time.Until(l.sent.Add(l.renewalInterval()))) != nil {
			return nil
		}
		until := l.Deadline()
		if l.Remaining() < min(l.renewalInterval(), lateRenewalTimeout) {
			until = time.Now().Add(lateRenewalTimeout)
		}
		err := k.retryExtendUntil(ctx, until, l.length/10)
		if err != nil && !isClaimLost(err) && time.Since(until) > lateRenewalTimeout/4 { // the process stood still meanwhile
			err = k.retryExtendUntil(ctx, time.Now().Add(lateRenewalTimeout), l.length/10)
		}
		if err != nil && !isClaimLost(err) && k.outlastsLease && ctx.Err() == nil {
			err = k.extendExpiredLease(ctx, err)
		}
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// expiredRenewalTimeout limits each try to extend a lease that has ended.
const expiredRenewalTimeout = 3 * time.Second

// extendExpiredLease tries to extend a lease that has ended because of cause, until the cluster
// decides or ctx ends.
func (k *leaseKeeper) extendExpiredLease(ctx context.Context, cause error) error {
	k.c.log.Warn("a lease has ended while the cluster is away: its run goes on, because no other attempt can get the key",
		"cause", cause)
	for {
		err := k.retryExtendUntil(ctx, time.Now().Add(expiredRenewalTimeout), time.Second)
		if err == nil || isClaimLost(err) || ctx.Err() != nil {
			return err
		}
	}
}

// retryExtendUntil tries to extend the lease until that time. After it the lease counts as lost,
// whether or not a response arrives later.
func (k *leaseKeeper) retryExtendUntil(ctx context.Context, until time.Time, pause time.Duration) error {
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	for {
		err := k.extend(ctx)
		if err == nil || isClaimLost(err) || apicall.Pause(ctx, max(pause, time.Millisecond)) != nil {
			return err
		}
	}
}

// isClaimLost reports whether err means that the claim is lost: another attempt or nobody
// holds the key, it is settled, or its holder has reported a doubt.
func isClaimLost(err error) bool {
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

// doubtReportWait is how long Do waits for the cluster to accept that a run ended in
// doubt.
const doubtReportWait = time.Second

// maxConcurrentDoubts limits the doubts that are being sent.
const maxConcurrentDoubts = 64

// reportDoubt tells the cluster that the run has stopped and its outcome is not known. After
// patience it continues in the background. If the cluster never gets the message, the
// key becomes uncertain when the lease ends.
func (k *leaseKeeper) reportDoubt(doubt DoubtRequest, patience time.Duration) {
	doubt.Key, doubt.Token = k.claim.Key, k.claim.Token
	send := func(ctx context.Context, limit time.Duration) bool {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		_, err := k.c.Doubt(ctx, doubt)
		if err != nil && !isClaimLost(err) {
			k.c.log.Warn("the cluster could not be told that a run ended in doubt: the key is uncertain when its lease is over",
				"attempt", k.claim.Attempt, "cause", err)
		}
		return !isUndecidedCallError(err)
	}

	sent := make(chan struct{})
	if !k.c.doubtBacklog.Add(k.c.settleTimeout, func(ctx context.Context) bool {
		defer close(sent)
		return send(ctx, k.c.settleTimeout)
	}) {
		if patience > 0 {
			send(context.Background(), patience)
		}
		return
	}

	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	select {
	case <-sent:
	case <-timeout.C:
	}
}

package fsm

import (
	"strconv"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

// The holder's operations (docs/SEMANTICS.md, section 4). The token of c is that of
// r's latest claim. Repeats are answered before anything else is compared.

// settle records the outcome of an attempt. It also works after a release: if the
// work was done, the record must say so.
func (m *Machine) settle(sp *namespaceState, r *Record, c *Command, verdict Status) Result {
	outcome := OutcomeCommitted
	if verdict == Failed {
		outcome = OutcomeFailed
	}
	if r.Settled() {
		if r.Status == verdict && r.hasOutcome(c.OutcomeDigest) {
			return Result{Outcome: outcome, Record: r}
		}
		return refuseSettled(r)
	}
	if res, stale := staleVersion(c, r); stale {
		return res
	}
	if res, no := refuseNo(r, c, verdict); no {
		return res
	}
	m.recordOutcome(sp, r, c, verdict)
	return Result{Outcome: outcome, Record: r, Changed: true}
}

// recordOutcome settles r. The ttl is that of the claim, and counts from now. A
// response over the limit is left out, and the record says so: it must never
// prevent the settlement.
func (m *Machine) recordOutcome(sp *namespaceState, r *Record, c *Command, verdict Status) {
	m.take(sp, r)
	m.setOutcome(sp, r, c, verdict)
	m.put(sp, r)
}

func (m *Machine) setOutcome(sp *namespaceState, r *Record, c *Command, verdict Status) {
	r.Version++
	r.Resolution = m.resolutionOf(r, c)
	r.Status = verdict
	r.NotApplied, r.Unbound = false, false
	r.endLease()
	r.TTL = ttlFor(c, r.TTL)
	r.SettledAt = m.now
	r.ExpiresAt = m.now.Add(r.TTL)
	r.RetainedUntil = r.ExpiresAt.Add(r.Retention)
	r.OutcomeDigest = c.OutcomeDigest
	r.ErrorCode = c.ErrorCode
	r.Redacted = c.Redacted
	switch {
	case c.ResponseOmitted || c.HasResponse && clearSize(c) > sp.ns.Policy.MaxResponseBytes:
		r.ResponseOmitted = true
		if m.Level() >= barePointersLevel {
			r.Redacted = nil
		}
	case c.HasResponse:
		r.HasResponse, r.Response = true, c.Response
		r.ResponseSize, r.ResponseHash = int64(len(c.Response)), hashOf(c.Response)
		r.EncryptionKey = c.EncryptionKey
	}
	if r.Kept { // a cancellation whose work did run; it no longer knows the request to replay for
		r.ExpiresAt = m.now
		*r = keptForm(r)
	}
}

// release gives the claim back: the work certainly did not run.
func (m *Machine) release(sp *namespaceState, r *Record, c *Command) Result {
	switch {
	case r.Status == Released:
		return Result{Outcome: OutcomeReleased, Record: r}
	case r.Settled():
		return refuseSettled(r)
	case r.Status != Pending:
		return refuseGivenBack(r)
	}
	if res, stale := staleVersion(c, r); stale {
		return res
	}
	if res, no := refuseNo(r, c, Released); no {
		return res
	}
	m.free(sp, r, c)
	m.trail(c, "release", attemptText(r))
	return Result{Outcome: OutcomeReleased, Record: r, Changed: true}
}

// free makes r released. The record is kept for a ttl, so that a late copy of the
// attempt is recognised, and for as long as it can hand on its effect.
func (m *Machine) free(sp *namespaceState, r *Record, c *Command) {
	m.take(sp, r)
	r.Version++
	r.Resolution = m.resolutionOf(r, c)
	r.Status = Released
	r.NotApplied = c.Op == fsmpb.Op_OP_RESOLVE
	r.Unbound = c.Unbound
	r.endLease()
	r.SettledAt = m.now
	r.ExpiresAt = m.now.Add(r.TTL)
	r.RetainedUntil = r.ExpiresAt
	if m.keepsEffect(r) {
		r.RetainedUntil = max(r.RetainedUntil, r.Effect.Until)
	}
	m.put(sp, r)
}

// extend renews the lease, even after its end, as long as nobody else has claimed
// the key.
func (m *Machine) extend(sp *namespaceState, r *Record, c *Command) Result {
	switch {
	case r.Settled():
		return refuseSettled(r)
	case r.Status != Pending:
		return refuseGivenBack(r)
	case m.mustStop(r):
		return refuseRenewal(r)
	case r.Doubted():
		return refuseUncertain(r)
	case m.mayBeLost(sp.ns, r):
		return refuseHeld(sp.ns, r)
	}
	if res, stale := staleVersion(c, r); stale {
		return res
	}
	changed := m.renew(sp, r, c)
	return Result{Outcome: OutcomeExtended, Record: r, Changed: changed, LeaseRemaining: m.inWindow(r, m.leaseLeft(r))}
}

// doubt records that the holder has stopped and does not know what became of its
// work. The key is uncertain at once. Nobody may take it over before the lease
// ends, because the work may still be under way.
func (m *Machine) doubt(sp *namespaceState, r *Record, c *Command) Result {
	switch {
	case r.Settled():
		return refuseSettled(r)
	case r.Status != Pending:
		return refuseGivenBack(r)
	case r.Doubted():
		return Result{Outcome: OutcomeDoubted, Record: r}
	}
	if res, stale := staleVersion(c, r); stale {
		return res
	}
	m.take(sp, r)
	r.Version++
	r.DoubtedAt, r.DoubtedLease, r.DoubtReason = m.now, m.lease, c.Reason
	m.put(sp, r)
	m.trail(c, "doubt", attemptText(r))
	return Result{Outcome: OutcomeDoubted, Record: r, Changed: true}
}

func attemptText(r *Record) string { return "attempt " + strconv.FormatUint(uint64(r.Attempt), 10) }

// leaseMargin makes each lease 1/1000 longer than its holder is told. Two clocks
// that nobody adjusts drift apart by less.
const leaseMargin = 1000

// grantLease starts a lease of d now, if it ends later than the present one, and
// reports whether it does. A lease is never shortened.
func (m *Machine) grantLease(r *Record, d time.Duration) bool {
	end := m.lease.Add(d + d/leaseMargin)
	if end <= r.LeaseEnd {
		return false
	}
	r.LeaseEnd = end
	r.LeaseExpiresAt = max(r.LeaseExpiresAt, m.now.Add(d))
	return true
}

// leaseLeft returns the remaining lease that the holder of r is told, at least 0.
func (m *Machine) leaseLeft(r *Record) time.Duration { return leaseLeftAt(r, m.lease) }

func leaseLeftAt(r *Record, now LeaseTime) time.Duration {
	left := max(0, r.LeaseEnd.Sub(now))
	return (left - left/(leaseMargin+1)).Truncate(time.Microsecond)
}

// endLease clears the lease, the doubt, the probe and the sent key of r, which is no
// longer pending.
func (r *Record) endLease() {
	r.LeaseEnd = 0
	r.DoubtedAt, r.DoubtedLease, r.DoubtReason, r.Probe = 0, 0, "", ""
	r.SentKey = ""
}

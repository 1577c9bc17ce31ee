package fsm

import (
	"strconv"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

// The holder's operations (docs/reference/semantics.md, section 4). The token of c is that of r's latest
// claim. Repeats are recognised before anything else is compared.

// commitOrFailClaim records the outcome of an attempt. It also works after a release: if the
// work was done, the record must say so.
func (m *Machine) commitOrFailClaim(nsc *namespaceWithCounts, r *Record, c *Command, verdict Status) Result {
	outcome := OutcomeCommitted
	if verdict == Failed {
		outcome = OutcomeFailed
	}
	if r.Settled() {
		if r.Status == verdict && r.hasOutcomeDigest(c.OutcomeDigest) {
			return Result{Outcome: outcome, Record: r}
		}
		return refuseSettled(r)
	}
	if res, stale := checkExpectedVersion(c, r); stale {
		return res
	}
	if res, no := checkVerdictCoversAllAttempts(r, c, verdict); no {
		return res
	}
	m.setOutcomeAndPutRecord(nsc, r, c, verdict)
	return Result{Outcome: outcome, Record: r, Changed: true}
}

// setOutcomeAndPutRecord settles r. The ttl is that of the claim, and counts from now. A
// response over the limit is left out, and the record says so: it must never
// prevent the settlement.
func (m *Machine) setOutcomeAndPutRecord(nsc *namespaceWithCounts, r *Record, c *Command, verdict Status) {
	m.subtractFromHashAndCounts(nsc, r)
	m.setOutcome(nsc, r, c, verdict)
	m.putRecord(nsc, r)
}

func (m *Machine) setOutcome(nsc *namespaceWithCounts, r *Record, c *Command, verdict Status) {
	r.Version++
	r.Resolution = m.newResolution(r, c)
	r.Status = verdict
	r.NotApplied, r.Unbound = false, false
	r.clearPendingFields()

	r.TTL = ttlForCommand(c, r.TTL)
	r.SettledAt = m.now
	r.ExpiresAt = m.now.Add(r.TTL)
	r.RetainedUntil = r.ExpiresAt.Add(r.Retention)

	r.OutcomeDigest = c.OutcomeDigest
	r.ErrorCode = c.ErrorCode
	r.Redacted = c.Redacted
	switch {
	case c.ResponseOmitted || c.HasResponse && plaintextResponseSize(c) > nsc.ns.Policy.MaxResponseBytes:
		r.ResponseOmitted = true
		if m.Level() >= noPointersWithoutResponseLevel {
			r.Redacted = nil
		}
	case c.HasResponse:
		r.HasResponse, r.Response = true, c.Response
		r.ResponseSize, r.ResponseHash = int64(len(c.Response)), xxh64(c.Response)
		r.EncryptionKey = c.EncryptionKey
	}

	if r.Kept { // a cancellation whose work did run; it no longer knows the request to replay for
		r.ExpiresAt = m.now
		*r = shrinkToKeepForever(r)
	}
}

// releaseClaim ends a claim without an outcome: the work certainly did not run.
func (m *Machine) releaseClaim(nsc *namespaceWithCounts, r *Record, c *Command) Result {
	switch {
	case r.Status == Released:
		return Result{Outcome: OutcomeReleased, Record: r}
	case r.Settled():
		return refuseSettled(r)
	case r.Status != Pending:
		return refuseReleasedClaim(r)
	}
	if res, stale := checkExpectedVersion(c, r); stale {
		return res
	}
	if res, no := checkVerdictCoversAllAttempts(r, c, Released); no {
		return res
	}
	m.markReleased(nsc, r, c)
	m.addAuditEntry(c, "release", attemptNumberText(r))
	return Result{Outcome: OutcomeReleased, Record: r, Changed: true}
}

// markReleased sets the status of r to released. The record is kept for a ttl, so that a late
// copy of the attempt is recognised, and for as long as it can hand on its effect.
func (m *Machine) markReleased(nsc *namespaceWithCounts, r *Record, c *Command) {
	m.subtractFromHashAndCounts(nsc, r)
	r.Version++
	r.Resolution = m.newResolution(r, c)
	r.Status = Released
	r.NotApplied = c.Op == fsmpb.Op_OP_RESOLVE
	r.Unbound = c.Unbound || r.NotApplied && r.UnbindIfNotApplied
	r.clearPendingFields()
	r.SettledAt = m.now
	r.ExpiresAt = m.now.Add(r.TTL)
	r.RetainedUntil = r.ExpiresAt
	if m.keepsEffectIDAfterRelease(r) {
		r.RetainedUntil = max(r.RetainedUntil, r.Effect.Until)
	}
	m.putRecord(nsc, r)
}

// applyExtendLease renews the lease, even after its end, as long as nobody else has claimed
// the key.
func (m *Machine) applyExtendLease(nsc *namespaceWithCounts, r *Record, c *Command) Result {
	switch {
	case r.Settled():
		return refuseSettled(r)
	case r.Status != Pending:
		return refuseReleasedClaim(r)
	case m.isRedriveWindowOver(r):
		return refuseRenewalAfterRedriveWindow(r)
	case r.Doubted():
		return refuseUncertain(r)
	case m.mayHaveBeenTakenOverSinceBackup(nsc.ns, r):
		return refuseHeldNamespace(nsc.ns, r)
	}
	if res, stale := checkExpectedVersion(c, r); stale {
		return res
	}
	changed := m.renewLeaseAndPutRecord(nsc, r, c)
	return Result{
		Outcome:        OutcomeExtended,
		Record:         r,
		Changed:        changed,
		LeaseRemaining: m.capLeaseToRedriveWindow(r, m.leaseLeft(r)),
	}
}

// recordDoubt records that the holder has stopped and does not know what became of its
// work. The key is uncertain at once. Nobody may take it over before the lease
// ends, because the work may still be under way.
func (m *Machine) recordDoubt(nsc *namespaceWithCounts, r *Record, c *Command) Result {
	switch {
	case r.Settled():
		return refuseSettled(r)
	case r.Status != Pending:
		return refuseReleasedClaim(r)
	case r.Doubted():
		return Result{Outcome: OutcomeDoubted, Record: r}
	}
	if res, stale := checkExpectedVersion(c, r); stale {
		return res
	}
	m.subtractFromHashAndCounts(nsc, r)
	r.Version++
	r.DoubtedAt, r.DoubtedLease, r.DoubtReason = m.now, m.lease, c.Reason
	r.UnbindIfNotApplied = c.Unbound && m.Level() >= UnboundDoubtLevel
	m.putRecord(nsc, r)
	m.addAuditEntry(c, "doubt", attemptNumberText(r))
	return Result{Outcome: OutcomeDoubted, Record: r, Changed: true}
}

func attemptNumberText(r *Record) string {
	return "attempt " + strconv.FormatUint(uint64(r.Attempt), 10)
}

// leaseMargin makes each lease 1/1000 longer than what is reported to its holder. Two clocks
// that nobody adjusts drift apart by less.
const leaseMargin = 1000

// moveLeaseEndIfLater starts a lease of d now, if it ends later than the present one, and
// reports whether it does. A lease is never shortened.
func (m *Machine) moveLeaseEndIfLater(r *Record, d time.Duration) bool {
	end := m.lease.Add(d + d/leaseMargin)
	if end <= r.LeaseEnd {
		return false
	}
	r.LeaseEnd = end
	r.LeaseExpiresAt = max(r.LeaseExpiresAt, m.now.Add(d))
	return true
}

// leaseLeft returns the remaining lease that is reported to the holder of r, at least 0.
func (m *Machine) leaseLeft(r *Record) time.Duration { return leaseLeftAt(r, m.lease) }

func leaseLeftAt(r *Record, now LeaseTime) time.Duration {
	left := max(0, r.LeaseEnd.Sub(now))
	return (left - left/(leaseMargin+1)).Truncate(time.Microsecond)
}

// clearPendingFields clears the lease, the doubt, the probe and the sent key of r, which is no
// longer pending.
func (r *Record) clearPendingFields() {
	r.LeaseEnd = 0
	r.DoubtedAt, r.DoubtedLease, r.DoubtReason, r.Probe = 0, 0, "", ""
	r.SentKey, r.UnbindIfNotApplied = "", false
}

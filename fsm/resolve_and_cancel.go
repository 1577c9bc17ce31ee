package fsm

import (
	"cmp"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// The operations that need no claim of the caller's own (docs/reference/semantics.md, section
// 5).

// resolveUncertainKey records what became of the attempt that the token names. The token of c
// must be that of r's latest claim: a verdict on an earlier attempt must not apply
// to its successor.
func (m *Machine) resolveUncertainKey(nsc *namespaceWithCounts, r *Record, c *Command) Result {
	verdict := statusForVerdict(c.Verdict)
	switch {
	case verdict == 0:
		return refuse(idem.CodeInvalidRequest, "verdict: must be committed, failed or not_applied")
	case r.Settled() && r.Status == verdict && isSameOutcome(r, c):
		return Result{Outcome: OutcomeResolved, Record: r}
	case r.Settled():
		return refuseSettled(r)
	case r.Status == Pending && !r.UncertainAt(m.lease):
		return m.refuseInFlight(r)
	case r.HeldAt(m.lease) && verdict == Released && !c.Sure:
		res := m.refuseInFlight(r)
		res.Detail = "the holder has stopped, but its request may still take effect: " +
			"say not_applied after the lease has ended, or add sure if it certainly cannot"
		res.RetryAfter = m.leaseLeft(r)
		return res
	case verdict == Released && c.AllAttempts && m.keepsEffectIDAfterRelease(r):
		return m.dropEffectIDOfReleasedKey(nsc, r, c)
	case r.Status == Released && verdict == Released && m.wantsRequestUnbound(c) && !r.Unbound:
		return m.unbindKeyFromRequest(nsc, r, c)
	case r.Status == Released && verdict == Released:
		return Result{Outcome: OutcomeResolved, Record: r}
	case r.Status == Cancelled && verdict == Released:
		return refuseReleasedClaim(r)
	}

	if res, stale := checkExpectedVersion(c, r); stale {
		return res
	}
	if res, no := checkVerdictCoversAllAttempts(r, c, verdict); no {
		return res
	}

	audited := m.auditTextForResolve(c, r, verdict)
	if verdict == Released {
		m.markReleased(nsc, r, c)
	} else {
		m.setOutcomeAndPutRecord(nsc, r, c, verdict)
	}
	m.addAuditEntry(c, "resolve", audited)
	return Result{Outcome: OutcomeResolved, Record: r, Changed: true}
}

// dropEffectIDOfReleasedKey makes the next claim of a released key get a new effect id. That is the way
// out if the receiver replays an error that it has stored under the old one.
func (m *Machine) dropEffectIDOfReleasedKey(nsc *namespaceWithCounts, r *Record, c *Command) Result {
	if res, stale := checkExpectedVersion(c, r); stale {
		return res
	}
	m.subtractFromHashAndCounts(nsc, r)
	r.Version++
	r.Resolution = m.newResolution(r, c)
	r.NotApplied, r.Effect = true, nil
	r.Unbound = r.Unbound || m.wantsRequestUnbound(c)
	m.putRecord(nsc, r)
	m.addAuditEntry(c, "resolve", m.auditTextForResolve(c, r, Released))
	return Result{Outcome: OutcomeResolved, Record: r, Changed: true}
}

// wantsRequestUnbound reports whether the resolve c lets the next claim have another request.
func (m *Machine) wantsRequestUnbound(c *Command) bool { return c.Unbound && m.Level() >= unbindLevel }

// unbindKeyFromRequest lets the next claim of a released key have another request. While the key has an
// effect id to hand on, the work may have run under that id, so the verdict must cover it.
func (m *Machine) unbindKeyFromRequest(nsc *namespaceWithCounts, r *Record, c *Command) Result {
	if res, stale := checkExpectedVersion(c, r); stale {
		return res
	}
	if res, no := checkVerdictCoversAllAttempts(r, c, Released); no && m.keepsEffectIDAfterRelease(r) {
		return res
	}
	m.subtractFromHashAndCounts(nsc, r)
	r.Version++
	resolution := m.newResolution(r, c)
	if r.Resolution != nil {
		resolution.UncertainSince = r.Resolution.UncertainSince
	}
	r.Resolution, r.Unbound = resolution, true
	m.putRecord(nsc, r)
	m.addAuditEntry(c, "resolve", m.auditTextForResolve(c, r, Released))
	return Result{Outcome: OutcomeResolved, Record: r, Changed: true}
}

// auditTextForResolve returns what the audit trail says of the resolve c of r.
func (m *Machine) auditTextForResolve(c *Command, r *Record, verdict Status) string {
	if verdict == Released && (m.wantsRequestUnbound(c) || r.UnbindIfNotApplied) {
		return verdictText(verdict) + ", unbound"
	}
	return verdictText(verdict)
}

// newResolution returns who decided the outcome, or nil if that is the holder.
func (m *Machine) newResolution(r *Record, c *Command) *Resolution {
	if c.Op != fsmpb.Op_OP_RESOLVE && c.Op != fsmpb.Op_OP_SETTLE {
		return nil
	}
	said := &Resolution{Actor: cmp.Or(c.Actor, c.Credential, "admin"), Reason: c.Reason, At: m.now}
	if r.Status == Pending {
		said.UncertainSince = r.UncertainSince()
	}
	return said
}

func verdictText(verdict Status) string {
	if verdict == Released {
		return "not_applied"
	}
	return statusText(verdict)
}

// isSameOutcome reports whether c agrees with the outcome of r. A verdict alone,
// without response or error code, agrees with any outcome of that kind.
func isSameOutcome(r *Record, c *Command) bool {
	alone := !c.HasResponse && !c.ResponseOmitted && c.ErrorCode == ""
	return alone || r.hasOutcomeDigest(c.OutcomeDigest)
}

// cancelKey makes sure that a key that may still arrive can never start.
func (m *Machine) cancelKey(nsc *namespaceWithCounts, c *Command) Result {
	r := m.getRecordCopy(nsc, c.Key)
	if r == nil || m.mayHaveExpiredSinceBackup(nsc.ns, r) {
		if res, no := m.checkKeyAgeAndHold(nsc.ns, c.Key, c.KeyBornUs); no {
			return res
		}
	} else {
		switch {
		case r.Status == Cancelled:
			return Result{Outcome: OutcomeCancelled, Record: r}
		case r.UncertainAt(m.lease):
			return refuseUncertain(r)
		case r.Status == Pending:
			return m.refuseInFlight(r)
		case r.Settled() && !isTTLOver(r, m.now):
			return refuseSettled(r)
		case r.Settled() && !canRerunAfterTTL(r, nsc.ns):
			return refuseExpiredKey(r)
		}
		if res, stale := checkExpectedVersion(c, r); stale {
			return res
		}
	}
	if m.mayHaveRunBeforeHold(nsc.ns, c.Key, r, c.KeyBornUs) {
		return refuseHeldNamespace(nsc.ns, r)
	}

	n := m.newCancelledRecord(nsc, r, c)
	if r == nil {
		if res, full := m.checkQuota(nsc, n); full {
			return res
		}
	} else {
		m.subtractFromHashAndCounts(nsc, r)
	}

	m.putRecord(nsc, n)
	m.addAuditEntry(c, "cancel", "")
	return Result{Outcome: OutcomeCancelled, Record: n, Changed: true}
}

// newCancelledRecord returns the record of a cancelled key. After a release the record keeps
// its last claim: if the work did run, the holder's token can still say so. A
// cancellation of an outcome that may rerun starts a new record.
func (m *Machine) newCancelledRecord(nsc *namespaceWithCounts, r *Record, c *Command) *Record {
	p := &nsc.ns.Policy
	n := m.newUnclaimedRecord(nsc, c, c.Key, r)
	if r != nil && r.Status == Released {
		*n = *r
		n.NotApplied = false
		n.RerunOnExpired = canRerunAfterTTL(r, nsc.ns) // the stricter policy counts for the cancellation, too
	}
	n.Version++
	n.Status = Cancelled
	n.SettledAt = m.now
	n.ExpiresAt = m.now.Add(p.TTL)
	n.RetainedUntil = n.ExpiresAt.Add(p.Retention)
	return n
}

// statusForVerdict returns the status that a verdict leads to, or 0 if it is unknown.
func statusForVerdict(v fsmpb.Verdict) Status {
	switch v {
	case fsmpb.Verdict_VERDICT_COMMITTED:
		return Committed
	case fsmpb.Verdict_VERDICT_FAILED:
		return Failed
	case fsmpb.Verdict_VERDICT_NOT_APPLIED:
		return Released
	}
	return 0
}

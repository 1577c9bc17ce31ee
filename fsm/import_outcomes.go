package fsm

import (
	"fmt"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// importOutcomes records outcomes of work that was done without a claim of this cluster:
// by another system before it, or after the backup that it was restored from. It
// works only in held namespaces: in others, somebody could claim the key meanwhile.
func (m *Machine) importOutcomes(c *Command) Result {
	nsc, refused := m.findLiveNamespace(c.Namespace)
	switch {
	case nsc == nil:
		return refused
	case !nsc.ns.Held():
		return refuse(idem.CodeNamespaceNotHeld, "")
	}
	res := Result{Outcome: OutcomeSettled}
	for _, s := range c.Settlements {
		recorded, code, detail := m.importOutcome(nsc, c, s)
		switch {
		case recorded:
			res.Recorded++
		case code != "":
			res.Unsettled = append(res.Unsettled, &fsmpb.Unsettled{Key: s.GetKey(), Code: string(code), Detail: detail})
		}
	}
	if res.Changed = res.Recorded > 0; res.Changed {
		m.addAuditEntry(c, "settle", fmt.Sprintf("%d outcomes recorded", res.Recorded))
	}
	return res
}

// importOutcome records the outcome of one key, or returns why not. If the key
// already has the same verdict, it does neither.
func (m *Machine) importOutcome(
	nsc *namespaceWithCounts, c *Command, s *fsmpb.Settlement,
) (recorded bool, code idem.Code, detail string) {
	verdict := statusForVerdict(s.GetVerdict())
	if s.GetKey() == "" || !isCommittedOrFailed(verdict) {
		return false, idem.CodeInvalidRequest, "must have a key, and a verdict that is committed or failed"
	}

	r := m.getRecordCopy(nsc, s.Key)
	// An outcome whose key may run again says nothing about a later run.
	over := r != nil && r.Settled() && (isTTLOver(r, m.now) && canRerunAfterTTL(r, nsc.ns) || m.isPastRetention(nsc.ns, r))
	switch {
	case r == nil && m.isKeyFromFuture(nsc.ns, s.Key, 0):
		return false, idem.CodeKeyInvalid, keyFromFutureText
	case r == nil || over:
	case r.Status == Pending && !r.UncertainAt(m.lease):
		return false, idem.CodeInFlight, "an attempt holds the key: settle it when the lease is over"
	case r.Status == verdict:
		return false, "", ""
	case r.Settled():
		return false, idem.CodeAlreadySettled, "the key is " + statusText(r.Status) +
			", and this says " + statusText(verdict) + "; nothing was overwritten"
	case verdict == Failed && r.isRedriven() && m.Level() >= strictImportLevel:
		return false, idem.CodeUncertain, "the key was redriven, and an earlier attempt may have succeeded: " +
			"look for its effectId at the receiver, then use resolve with allAttempts"
	}

	if r != nil {
		m.subtractFromHashAndCounts(nsc, r)
	}
	n := r
	if r == nil || over {
		n = m.newUnclaimedRecord(nsc, c, s.Key, r)
	}

	unbound := n.Unbound || n.Token == 0 // the request is unknown, so every request is a duplicate
	m.setOutcome(nsc, n, &Command{
		Op: c.Op, Reason: c.Reason, Actor: c.Actor, Credential: c.Credential,
		Response: s.Response, HasResponse: s.HasResponse, ResponseOmitted: s.ResponseOmitted,
		OutcomeDigest: s.OutcomeDigest, Redacted: s.Redacted, ErrorCode: s.ErrorCode,
		EncryptionKey: s.EncryptionKey, ClearSize: s.ClearSize,
	}, verdict)
	n.Unbound = unbound && !n.Kept

	if r == nil {
		if res, full := m.checkQuota(nsc, n); full {
			return false, res.Code, res.Detail
		}
	}
	m.putRecord(nsc, n)
	return true, "", ""
}

// newUnclaimedRecord returns a new record without a claim, which replaces r. r may be nil.
func (m *Machine) newUnclaimedRecord(nsc *namespaceWithCounts, c *Command, key string, r *Record) *Record {
	p := &nsc.ns.Policy
	n := &Record{
		Namespace: nsc.ns.Name, Key: key, CreatedAt: m.now, CorrelationID: c.CorrelationId,
		TTL: p.TTL, Retention: p.Retention,
		RerunOnLeaseExpiry: p.RerunOnLeaseExpiry, RerunOnExpired: p.RerunOnExpired,
		KeyBorn: Time(c.KeyBornUs), CallerEpoch: nsc.ns.CallerEpoch,
	}
	if r != nil {
		n.Version, n.Fingerprint = r.Version, r.Fingerprint
	}
	return n
}

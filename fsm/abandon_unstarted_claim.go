package fsm

import (
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// abandonClaim releases the claim of an attempt that never learned whether it had got one, and
// whose work will never begin. It never makes a claim, and touches none of another attempt
// (docs/reference/semantics.md, section 4).
func (m *Machine) abandonClaim(nsc *namespaceWithCounts, c *Command) Result {
	if c.AttemptId == "" {
		return refuse(idem.CodeInvalidRequest, "attemptId: is empty")
	}

	r := m.recordOfAttempt(nsc, c)
	if r == nil && c.Generation < m.generation && m.Level() >= earlyAbandonLevel {
		return Result{Outcome: OutcomeUnclaimed} // its reserve may still arrive, and claim in this generation
	}
	if c.Generation != m.generation && !m.isClaimedSinceRestore(r) {
		// The key may have gone on to another attempt in the history that was lost.
		return refuse(idem.CodeStaleToken,
			"the cluster was restored after this attempt began, so an operator must settle its key")
	}
	if r == nil || r.Status != Pending && r.Status != Released {
		return Result{Outcome: OutcomeUnclaimed}
	}

	own := &Command{
		Op: fsmpb.Op_OP_RELEASE, Namespace: c.Namespace, Key: r.Key, CorrelationId: c.CorrelationId, Credential: c.Credential,
		Reason: "abandoned: the work did not start",
	}
	if r.Status == Pending && r.isRedriven() {
		own.Op = fsmpb.Op_OP_DOUBT
		own.Reason = "a redrive did not start; an earlier attempt may have taken effect"
		return m.recordDoubt(nsc, r, own)
	}
	if r.Doubted() { // its holder has said that the work began
		return Result{Outcome: OutcomeDoubted, Record: r}
	}
	return m.releaseClaim(nsc, r, own)
}

// recordOfAttempt returns the record whose latest claim is that of c's attempt, or nil. It looks
// under every name that the attempt's reserve may have claimed.
func (m *Machine) recordOfAttempt(nsc *namespaceWithCounts, c *Command) *Record {
	names := append([]string{c.Key}, c.FormerKeys...)
	byFingerprint := c.Key == ""
	if byFingerprint {
		names[0] = c.Fingerprint
	}
	for _, name := range names {
		if byFingerprint {
			name = m.keyForFingerprint(nsc, name)
		}
		if r := m.getRecordCopy(nsc, name); r != nil && r.AttemptID == c.AttemptId {
			return r
		}
	}
	return nil
}

// isClaimedSinceRestore reports whether the latest claim of r is known to be of this generation.
// A new client knows no generation before its first response.
func (m *Machine) isClaimedSinceRestore(r *Record) bool {
	return r != nil && m.restoredAt > 1 && r.ClaimedAt > m.restoredAt
}

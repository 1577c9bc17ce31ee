package fsm

import (
	"math"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// reserve decides who may run a key. It follows the rows of docs/reference/semantics.md,
// section 3, in their order.
func (m *Machine) reserve(nsc *namespaceWithCounts, c *Command) Result {
	switch {
	case c.AttemptId == "":
		return refuse(idem.CodeInvalidRequest, "attemptId: is empty")
	case c.Key != "" && c.Fingerprint != "":
		return refuse(idem.CodeInvalidRequest, "fingerprint: a key is given too")
	}
	if c.CallerEpoch != 0 && c.CallerEpoch != nsc.ns.CallerEpoch {
		return refuse(idem.CodeCallerChanged, "")
	}

	key := c.Key
	if key == "" {
		key = m.keyForFingerprint(nsc, c.Fingerprint)
	}
	key, r := m.findUnderCurrentOrFormerKey(nsc, c, key)
	if r == nil || m.mayHaveExpiredSinceBackup(nsc.ns, r) {
		if res, no := m.checkKeyAgeAndHold(nsc.ns, key, c.KeyBornUs); no { // row 2
			return res
		}
		return m.grantClaim(nsc, r, c, key, "") // row 3
	}

	switch {
	case r.Status == Cancelled: // row 4
		return refuseWithRecord(idem.CodeCancelled, "", r)
	case isTTLOver(r, m.now) && canRerunAfterTTL(r, nsc.ns): // row 5
		if r.isSpentAttempt(c.AttemptId) && describeRequestConflict(r, c) == "" {
			return refuseSpentAttempt(r)
		}
		return m.grantClaim(nsc, r, c, key, "expired")
	case isTTLOver(r, m.now): // row 6
		return refuseExpiredKey(r)
	}
	if detail := describeRequestConflict(r, c); detail != "" { // row 7
		return refuseWithRecord(idem.CodeKeyConflict, detail, r)
	}

	switch {
	case r.Settled(): // row 8
		return replayOutcome(r, nsc.ns, c)
	case r.Status == Pending && r.AttemptID == c.AttemptId: // row 9
		return m.resumeClaim(nsc, r, c)
	case r.UncertainAt(m.lease) && (r.Effect != nil || c.RedriveForUs > 0): // in place of rows 10 to 14
		return m.redriveOrRefuseUncertainKey(nsc, r, c, key)
	case r.UncertainAt(m.lease) && !canTakeOverAfterLease(r, nsc.ns): // row 10
		return refuseUncertain(r)
	case r.Status == Released && r.AttemptID == c.AttemptId, r.isSpentAttempt(c.AttemptId): // row 11
		return refuseSpentAttempt(r)
	case r.Status == Released && r.NotApplied: // row 12
		return m.grantClaim(nsc, r, c, key, "not_applied")
	case r.Status == Released:
		return m.grantClaim(nsc, r, c, key, "released")
	case r.HeldAt(m.lease): // row 13; also after a doubt: the work may still be under way
		return m.refuseInFlight(r)
	}
	return m.grantClaim(nsc, r, c, key, "lapsed") // row 14
}

// findUnderCurrentOrFormerKey returns the record that decides a reserve of c, and its key. That is the
// record under the present name, or else one under a former name, unless that one
// was released.
func (m *Machine) findUnderCurrentOrFormerKey(nsc *namespaceWithCounts, c *Command, key string) (string, *Record) {
	r := m.getRecordCopy(nsc, key)
	if r != nil && r.Status != Released {
		return key, r
	}
	for _, name := range c.FormerKeys {
		if c.Fingerprint != "" { // the former names are fingerprints, too
			name = m.keyForFingerprint(nsc, name)
		}
		if former := m.getRecordCopy(nsc, name); former != nil && former.Status != Released {
			return name, former
		}
	}
	return key, r
}

// describeRequestConflict says what has changed in the request since r was claimed, or returns "".
// It reveals nothing of either request. A key that was released with unbound
// accepts any request.
func describeRequestConflict(r *Record, c *Command) string {
	if r.Unbound {
		return ""
	}
	request, operation := r.RequestDigest != c.RequestDigest, r.Operation != c.Operation
	switch {
	case request && operation:
		return "the key was used with another request and another operation"
	case request:
		return "the key was used with another request"
	case operation:
		return "the key was used with another operation"
	}
	return ""
}

// replayOutcome responds to a duplicate of a settled record. Only the credentials of the first
// call may see its outcome. They decide nothing else.
func replayOutcome(r *Record, ns *Namespace, c *Command) Result {
	switch {
	case ns.Policy.RejectDuplicates:
		return refuseWithRecord(idem.CodeDuplicate, "the key has an outcome", r)
	case r.CredentialDigest != c.CredentialDigest && r.Unbound:
		return refuseWithRecord(idem.CodeDuplicate, "the key has an outcome, which was recorded without a claim: "+
			"nobody knows whose credentials may see it", r)
	case r.CredentialDigest != c.CredentialDigest:
		return refuseWithRecord(idem.CodeOtherCredentials, "", r)
	}
	return Result{Outcome: OutcomeReplayed, Record: r}
}

// grantClaim grants key to the attempt of c, unless the namespace is held and the key may have
// run. old is the present record, or nil, and ended says how its claim ended. Only a new key is
// checked against the quota.
func (m *Machine) grantClaim(nsc *namespaceWithCounts, old *Record, c *Command, key, ended string) Result {
	reported := c.KeyBornUs
	if c.Fingerprint != "" { // nobody knows when a trade was first sent
		reported = 0
	}
	if m.mayHaveRunBeforeHold(nsc.ns, key, old, reported) {
		return refuseHeldNamespace(nsc.ns, old)
	}
	if c.LacksEncryptionKey {
		return refuseMissingEncryptionKey()
	}

	policy := &nsc.ns.Policy
	r := &Record{
		Namespace: nsc.ns.Name, Key: key,
		Operation: c.Operation, RequestDigest: c.RequestDigest,
		Status: Pending, AttemptID: c.AttemptId, Attempt: 1, Version: 1,
		CreatedAt: m.now, ClaimedAt: m.now,
		TTL: ttlForCommand(c, policy.TTL), Retention: policy.Retention,
		RerunOnLeaseExpiry: policy.RerunOnLeaseExpiry, RerunOnExpired: policy.RerunOnExpired,
		CorrelationID: c.CorrelationId, Fingerprint: c.Fingerprint,
		Holder: c.Holder, CredentialDigest: c.CredentialDigest, Traceparent: c.Traceparent,
		KeyBorn: Time(c.KeyBornUs), CallerEpoch: nsc.ns.CallerEpoch, SentKey: c.SentKey, DigestVersion: c.DigestVersion,
	}
	if !r.RerunOnExpired { // otherwise a probe would find the earlier order
		r.Probe = c.Probe
	}
	m.moveLeaseEndIfLater(r, leaseForCommand(c, policy))

	if old == nil {
		if res, full := m.checkQuota(nsc, r); full {
			return res
		}
	}
	if res, no := m.checkQuotaForRunningClaims(nsc); no {
		return res
	}

	if old != nil {
		m.subtractFromHashAndCounts(nsc, old)
		r.Attempt, r.Version = old.Attempt+1, old.Version+1
		r.Previous = &PreviousAttempt{
			Attempt: old.Attempt, Ended: ended, ClaimedAt: old.ClaimedAt,
			LeaseExpiresAt: old.LeaseExpiresAt, CorrelationID: old.CorrelationID,
		}
		if p := old.Previous; ended == "released" && p != nil && p.Ended == "lapsed" {
			r.Previous = p // that attempt may have run; the release since then says nothing about it
		}

		if ended != "expired" { // a new attempt at the same intent
			r.CreatedAt, r.Erased = old.CreatedAt, old.Erased
		}
		if r.Fingerprint == "" {
			r.Fingerprint = old.Fingerprint
		}
		if r.Fingerprint != old.Fingerprint {
			m.unlinkFingerprint(old) // the old fingerprint is of a former caller rule
		}
		if r.SentKey == "" { // a redrive by an older guard
			r.SentKey = old.SentKey
		}
		if ended != "expired" && old.RequestDigest == r.RequestDigest && (!old.Unbound || old.Effect != nil) {
			// The caller may have adopted the digest of old, and its retries must find it again.
			r.DigestVersion = min(r.DigestVersion, old.DigestVersion)
		}
		r.Spent = spentAttemptsForNextClaim(old)
		if key != c.Key && c.Key != "" { // the record keeps its former name
			r.CallerEpoch, r.KeyBorn = old.CallerEpoch, old.KeyBorn
			if old.Status == Pending && old.Probe != r.Probe && m.Level() >= dropConflictingProbeLevel {
				r.Probe = "" // either URL could miss the work of the other attempt
			}
		}
	}

	r.Token = m.nextFencingToken()
	if c.RedriveForUs > 0 {
		m.assignEffectID(nsc.ns, r, old, c)
	}
	m.markCallerRuleInUse(nsc, c)
	m.putRecord(nsc, r)
	if c.Fingerprint != "" {
		m.linkFingerprintToRecord(r)
	}
	return Result{Outcome: OutcomeReserved, Record: r, Changed: true, LeaseRemaining: m.leaseLeft(r)}
}

// resumeClaim decides a reserve that is repeated by the attempt that holds the key. It gets the
// same grant with a renewed lease, never a second grant. After a doubt it is refused.
func (m *Machine) resumeClaim(nsc *namespaceWithCounts, r *Record, c *Command) Result {
	switch {
	case m.isRedriveWindowOver(r):
		return refuseRenewalAfterRedriveWindow(r)
	case r.Doubted():
		return refuseUncertain(r)
	case m.mayHaveBeenReleasedSinceBackup(nsc.ns, r):
		return refuseHeldNamespace(nsc.ns, r)
	}
	changed := m.renewLeaseAndPutRecord(nsc, r, c)
	return Result{
		Outcome:        OutcomeReserved,
		Record:         r,
		Resumed:        true,
		Changed:        changed,
		LeaseRemaining: m.capLeaseToRedriveWindow(r, m.leaseLeft(r)),
	}
}

// renewLeaseAndPutRecord restarts the lease now. It never shortens it.
func (m *Machine) renewLeaseAndPutRecord(nsc *namespaceWithCounts, r *Record, c *Command) bool {
	n := *r
	if !m.moveLeaseEndIfLater(&n, m.capLeaseToRedriveWindow(r, leaseForCommand(c, &nsc.ns.Policy))) {
		return false
	}
	m.subtractFromHashAndCounts(nsc, r)
	*r = n
	r.Version++
	m.putRecord(nsc, r)
	return true
}

// checkQuota returns a refusal and true for a new record that exceeds the quota.
func (m *Machine) checkQuota(nsc *namespaceWithCounts, r *Record) (Result, bool) {
	p := &nsc.ns.Policy
	switch {
	case p.MaxRecords != 0 && m.countedRecords(nsc) >= p.MaxRecords:
		return refuse(idem.CodeQuotaExceeded, "the namespace has reached maxRecords"), true
	case p.MaxBytes != 0 && nsc.bytes+Size(r) > p.MaxBytes:
		return refuse(idem.CodeQuotaExceeded, "the record would exceed the namespace's maxBytes"), true
	}
	return Result{}, false
}

// leaseForCommand returns the lease that c asks for, or the default, limited to maxLease.
func leaseForCommand(c *Command, p *Policy) time.Duration {
	lease := p.Lease
	if c.LeaseUs > 0 {
		lease = Duration(min(c.LeaseUs, Micros(MaxTTL)))
	}
	return max(MinTTL, min(lease, p.MaxLease))
}

// ttlForCommand returns the ttl that c asks for, or usual.
func ttlForCommand(c *Command, usual time.Duration) time.Duration {
	if c.TtlUs <= 0 {
		return usual
	}
	return max(MinTTL, Duration(min(c.TtlUs, Micros(MaxTTL))))
}

// Replay decides a reserve from memory, if the outcome can never change: the key was claimed
// under onExpired reject, the request and operation are the same, and the ttl has not ended
// (docs/reference/semantics.md, section 7). The result is the outcome, or CodeDuplicate under onDuplicate
// reject. Otherwise Replay returns false, and the log must decide. now is the caller's estimate
// of log time, which must not be ahead of it.
func (m *Machine) Replay(c *Command, now Time) (Result, bool) {
	budget := math.MaxInt
	return m.ReplayWithin(c, now, &budget)
}

// ReplayWithin is Replay, and takes the bytes of the response from a budget. If they are
// too many, the record lacks its response.
func (m *Machine) ReplayWithin(c *Command, now Time, budget *int) (Result, bool) {
	if c.GetOp() != fsmpb.Op_OP_RESERVE || c.Fingerprint != "" || c.Key == "" || isPastDeadline(c, now) {
		return Result{}, false
	}
	nsc, ok := m.namespaces[c.Namespace]
	if !ok || nsc.ns.Retired {
		return Result{}, false
	}
	if c.CallerEpoch != 0 && c.CallerEpoch != nsc.ns.CallerEpoch {
		return Result{}, false
	}

	if m.store.isRecentlyMissedKey(c.Namespace, c.Key) {
		return Result{}, false
	}
	r := m.store.readRecord(c.Namespace, c.Key, false)
	if r == nil || !r.Settled() || r.RerunOnExpired || isTTLOver(r, now) || describeRequestConflict(r, c) != "" {
		return Result{}, false
	}

	if !chargeRedactedPathsToBudget(r, budget) { // an entry reads the record only once for all its commands
		return Result{}, false
	}
	if r, ok = m.loadResponseWithinBudget(r, budget); !ok {
		return Result{}, false
	}
	res := replayOutcome(r, nsc.ns, c)
	return res, res.Code != idem.CodeOtherCredentials
}

// applyReplayedResponseCounts adds the replays that a node has served from memory, once for each
// sequence number. They count only for the claim that was replayed, and do not
// raise the version: a replay does not change the outcome.
func (m *Machine) applyReplayedResponseCounts(c *Command) Result {
	batch := c.Replays
	if batch.GetNodeId() == "" {
		return refuse(idem.CodeInvalidRequest, "replays: names no node")
	}
	if batch.Sequence <= m.ReplaySequence(batch.NodeId) {
		return Result{Outcome: OutcomeDone} // a repeat
	}
	n := m.cloneNodeState(batch.NodeId)
	n.ReplaySequence = batch.Sequence
	m.putNode(n)
	for _, count := range batch.Counts {
		m.addReplayCountToRecord(count)
	}
	return Result{Outcome: OutcomeDone, Changed: true}
}

func (m *Machine) addReplayCountToRecord(count *fsmpb.ReplayCount) {
	nsc, ok := m.namespaces[count.GetNamespace()]
	if !ok || nsc.ns.Retired || count.Count == 0 {
		return
	}
	r := m.getRecordCopy(nsc, count.Key)
	if r == nil || r.Token != count.Token || !r.Settled() {
		return
	}
	m.subtractFromHashAndCounts(nsc, r)
	r.Replays += min(count.Count, math.MaxUint64-r.Replays)
	r.LastReplayedAt = max(r.LastReplayedAt, min(Time(count.LastUs), m.now))
	m.putRecord(nsc, r)
}

// ReplaySequence returns the number of a node's last replay batch. The node's next
// one must be higher.
func (m *Machine) ReplaySequence(nodeID string) uint64 {
	return m.Node(nodeID).GetReplaySequence()
}

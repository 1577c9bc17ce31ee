package fsm

import (
	"math"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// reserve decides who may run a key. It follows the rows of docs/SEMANTICS.md,
// section 3, in their order.
func (m *Machine) reserve(sp *namespaceState, c *Command) Result {
	switch {
	case c.AttemptId == "":
		return refuse(idem.CodeInvalidRequest, "attemptId: is empty")
	case c.Key != "" && c.Fingerprint != "":
		return refuse(idem.CodeInvalidRequest, "fingerprint: a key is given too")
	}
	if c.CallerEpoch != 0 && c.CallerEpoch != sp.ns.CallerEpoch {
		return refuse(idem.CodeCallerChanged, "")
	}
	key := c.Key
	if key == "" {
		key = m.fingerprintKey(sp, c.Fingerprint)
	}
	key, r := m.standing(sp, c, key)
	if r == nil || m.mayBeGone(sp.ns, r) {
		if res, no := m.refuseBirth(sp.ns, key, c.KeyBornUs); no { // row 2
			return res
		}
		return m.claim(sp, r, c, key, "") // row 3
	}
	switch {
	case r.Status == Cancelled: // row 4
		return refuseWith(idem.CodeCancelled, "", r)
	case ttlOver(r, m.now) && mayRerun(r, sp.ns): // row 5
		if r.spent(c.AttemptId) && differs(r, c) == "" {
			return refuseSpent(r)
		}
		return m.claim(sp, r, c, key, "expired")
	case ttlOver(r, m.now): // row 6
		return refuseExpired(r)
	}
	if detail := differs(r, c); detail != "" { // row 7
		return refuseWith(idem.CodeKeyConflict, detail, r)
	}
	switch {
	case r.Settled(): // row 8
		return replay(r, sp.ns, c)
	case r.Status == Pending && r.AttemptID == c.AttemptId: // row 9
		return m.resume(sp, r, c)
	case r.UncertainAt(m.lease) && (r.Effect != nil || c.RedriveForUs > 0): // in place of rows 10 to 14
		return m.redrive(sp, r, c, key)
	case r.UncertainAt(m.lease) && !mayTakeOver(r, sp.ns): // row 10
		return refuseUncertain(r)
	case r.Status == Released && r.AttemptID == c.AttemptId, r.spent(c.AttemptId): // row 11
		return refuseSpent(r)
	case r.Status == Released && r.NotApplied: // row 12
		return m.claim(sp, r, c, key, "not_applied")
	case r.Status == Released:
		return m.claim(sp, r, c, key, "released")
	case r.HeldAt(m.lease): // row 13; also after a doubt: the work may still be under way
		return m.refuseInFlight(r)
	}
	return m.claim(sp, r, c, key, "lapsed") // row 14
}

// standing returns the record that decides a reserve of c, and its key. That is the
// record under the present name, or else one under a former name, unless that one
// was released.
func (m *Machine) standing(sp *namespaceState, c *Command, key string) (string, *Record) {
	r := m.get(sp, key)
	if r != nil && r.Status != Released {
		return key, r
	}
	for _, name := range c.FormerKeys {
		if c.Fingerprint != "" { // the former names are fingerprints, too
			name = m.fingerprintKey(sp, name)
		}
		if former := m.get(sp, name); former != nil && former.Status != Released {
			return name, former
		}
	}
	return key, r
}

// differs says what has changed in the request since r was claimed, or returns "".
// It reveals nothing of either request. A key that was released with unbound
// accepts any request.
func differs(r *Record, c *Command) string {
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

// replay answers a duplicate of a settled record. Only the credentials of the first
// call may see its outcome. They decide nothing else.
func replay(r *Record, ns *Namespace, c *Command) Result {
	switch {
	case ns.Policy.RejectDuplicates:
		return refuseWith(idem.CodeDuplicate, "the key has an outcome", r)
	case r.CredentialDigest != c.CredentialDigest && r.Unbound:
		return refuseWith(idem.CodeDuplicate, "the key has an outcome, which was recorded without a claim: nobody knows whose credentials may see it", r)
	case r.CredentialDigest != c.CredentialDigest:
		return refuseWith(idem.CodeOtherCredentials, "", r)
	}
	return Result{Outcome: OutcomeReplayed, Record: r}
}

// claim grants key to the attempt of c, unless the namespace is held and the key
// may have run. old is the present record, or nil, and ended says how its claim
// ended. Only a new key needs room under the quota.
func (m *Machine) claim(sp *namespaceState, old *Record, c *Command, key, ended string) Result {
	told := c.KeyBornUs
	if c.Fingerprint != "" { // nobody knows when a trade was first sent
		told = 0
	}
	if m.mayHaveRun(sp.ns, key, old, told) {
		return refuseHeld(sp.ns, old)
	}
	if c.LacksEncryptionKey {
		return refuseKeyless()
	}
	policy := &sp.ns.Policy
	r := &Record{
		Namespace: sp.ns.Name, Key: key,
		Operation: c.Operation, RequestDigest: c.RequestDigest,
		Status: Pending, AttemptID: c.AttemptId, Attempt: 1, Version: 1,
		CreatedAt: m.now, ClaimedAt: m.now,
		TTL: ttlFor(c, policy.TTL), Retention: policy.Retention,
		RerunOnLeaseExpiry: policy.RerunOnLeaseExpiry, RerunOnExpired: policy.RerunOnExpired,
		CorrelationID: c.CorrelationId, Fingerprint: c.Fingerprint,
		Holder: c.Holder, CredentialDigest: c.CredentialDigest, Traceparent: c.Traceparent,
		KeyBorn: Time(c.KeyBornUs), CallerEpoch: sp.ns.CallerEpoch, SentKey: c.SentKey,
	}
	if !r.RerunOnExpired { // otherwise a probe would find the earlier order
		r.Probe = c.Probe
	}
	m.grantLease(r, leaseFor(c, policy))
	if old == nil {
		if res, full := overQuota(sp, r); full {
			return res
		}
	}
	if res, no := m.tooManyRunning(sp); no {
		return res
	}
	if old != nil {
		m.take(sp, old)
		r.Attempt, r.Version = old.Attempt+1, old.Version+1
		r.Previous = &PreviousAttempt{
			Attempt: old.Attempt, Ended: ended, ClaimedAt: old.ClaimedAt,
			LeaseExpiresAt: old.LeaseExpiresAt, CorrelationID: old.CorrelationID,
		}
		if p := old.Previous; ended == "released" && p != nil && p.Ended == "lapsed" {
			r.Previous = p // that attempt may have run; the release since then says nothing about it
		}
		if ended != "expired" { // a new attempt at the same intent
			r.CreatedAt = old.CreatedAt
		}
		if r.Fingerprint == "" {
			r.Fingerprint = old.Fingerprint
		}
		if r.Fingerprint != old.Fingerprint {
			m.dropFingerprint(old) // the old fingerprint is of a former caller rule
		}
		if r.SentKey == "" { // a redrive by an older guard
			r.SentKey = old.SentKey
		}
		r.Spent = spendAttempt(old)
		if key != c.Key && c.Key != "" { // the record keeps its former name
			r.CallerEpoch, r.KeyBorn = old.CallerEpoch, old.KeyBorn
		}
	}
	r.Token = m.nextToken()
	if c.RedriveForUs > 0 {
		m.bindEffect(sp.ns, r, old, c)
	}
	m.noteCallerInUse(sp, c)
	m.put(sp, r)
	if c.Fingerprint != "" {
		m.pointFingerprint(r)
	}
	return Result{Outcome: OutcomeReserved, Record: r, Changed: true, LeaseRemaining: m.leaseLeft(r)}
}

// resume answers a reserve that is repeated by the attempt that holds the key. It
// gets the same grant with a renewed lease, never a second grant. After a doubt it
// is refused.
func (m *Machine) resume(sp *namespaceState, r *Record, c *Command) Result {
	switch {
	case m.mustStop(r):
		return refuseRenewal(r)
	case r.Doubted():
		return refuseUncertain(r)
	case m.mayBeSpent(sp.ns, r):
		return refuseHeld(sp.ns, r)
	}
	changed := m.renew(sp, r, c)
	return Result{Outcome: OutcomeReserved, Record: r, Resumed: true, Changed: changed, LeaseRemaining: m.inWindow(r, m.leaseLeft(r))}
}

// renew restarts the lease now. It never shortens it.
func (m *Machine) renew(sp *namespaceState, r *Record, c *Command) bool {
	n := *r
	if !m.grantLease(&n, m.inWindow(r, leaseFor(c, &sp.ns.Policy))) {
		return false
	}
	m.take(sp, r)
	*r = n
	r.Version++
	m.put(sp, r)
	return true
}

// overQuota refuses a new record that exceeds the quota.
func overQuota(sp *namespaceState, r *Record) (Result, bool) {
	p := &sp.ns.Policy
	switch {
	case p.MaxRecords != 0 && sp.records >= p.MaxRecords:
		return refuse(idem.CodeQuotaExceeded, "the namespace has reached maxRecords"), true
	case p.MaxBytes != 0 && sp.bytes+Size(r) > p.MaxBytes:
		return refuse(idem.CodeQuotaExceeded, "the record would exceed the namespace's maxBytes"), true
	}
	return Result{}, false
}

// leaseFor returns the lease that c asks for, or the default, limited to maxLease.
func leaseFor(c *Command, p *Policy) time.Duration {
	lease := p.Lease
	if c.LeaseUs > 0 {
		lease = Duration(min(c.LeaseUs, Micros(MaxTTL)))
	}
	return max(MinTTL, min(lease, p.MaxLease))
}

// ttlFor returns the ttl that c asks for, or usual.
func ttlFor(c *Command, usual time.Duration) time.Duration {
	if c.TtlUs <= 0 {
		return usual
	}
	return max(MinTTL, Duration(min(c.TtlUs, Micros(MaxTTL))))
}

// Replay answers a reserve from memory, if the outcome can never change: the key
// was claimed under onExpired reject, the request and operation are the same, and
// the ttl has not ended (docs/SEMANTICS.md, section 7). The answer is the outcome,
// or CodeDuplicate under onDuplicate reject. Otherwise Replay returns false, and
// the log must decide. now is the caller's estimate of log time, which must not be
// ahead of it.
func (m *Machine) Replay(c *Command, now Time) (Result, bool) {
	budget := math.MaxInt
	return m.ReplayWithin(c, now, &budget)
}

// ReplayWithin is Replay, and takes the bytes of the response from a budget. If they are
// too many, the record lacks its response.
func (m *Machine) ReplayWithin(c *Command, now Time, budget *int) (Result, bool) {
	if c.GetOp() != fsmpb.Op_OP_RESERVE || c.Fingerprint != "" || c.Key == "" || late(c, now) {
		return Result{}, false
	}
	sp, ok := m.spaces[c.Namespace]
	if !ok || sp.ns.Retired {
		return Result{}, false
	}
	if c.CallerEpoch != 0 && c.CallerEpoch != sp.ns.CallerEpoch {
		return Result{}, false
	}
	if m.store.isProbablyNew(c.Namespace, c.Key) {
		return Result{}, false
	}
	r := m.store.read(c.Namespace, c.Key, false)
	if r == nil || !r.Settled() || r.RerunOnExpired || ttlOver(r, now) || differs(r, c) != "" {
		return Result{}, false
	}
	if !pointersFit(r, budget) { // an entry reads the record only once for all its commands
		return Result{}, false
	}
	if r, ok = m.within(r, budget); !ok {
		return Result{}, false
	}
	res := replay(r, sp.ns, c)
	return res, res.Code != idem.CodeOtherCredentials
}

// countReplays adds the replays that a node has served from memory, once for each
// sequence number. They count only for the claim that was replayed, and do not
// raise the version: a replay does not change the outcome.
func (m *Machine) countReplays(c *Command) Result {
	batch := c.Replays
	if batch.GetNodeId() == "" {
		return refuse(idem.CodeInvalidRequest, "replays: names no node")
	}
	if batch.Sequence <= m.ReplaySequence(batch.NodeId) {
		return Result{Outcome: OutcomeDone} // a repeat
	}
	n := m.nodeCopy(batch.NodeId)
	n.ReplaySequence = batch.Sequence
	m.putNode(n)
	for _, count := range batch.Counts {
		m.countReplay(count)
	}
	return Result{Outcome: OutcomeDone, Changed: true}
}

func (m *Machine) countReplay(count *fsmpb.ReplayCount) {
	sp, ok := m.spaces[count.GetNamespace()]
	if !ok || sp.ns.Retired || count.Count == 0 {
		return
	}
	r := m.get(sp, count.Key)
	if r == nil || r.Token != count.Token || !r.Settled() {
		return
	}
	m.take(sp, r)
	r.Replays += min(count.Count, math.MaxUint64-r.Replays)
	r.LastReplayedAt = max(r.LastReplayedAt, min(Time(count.LastUs), m.now))
	m.put(sp, r)
}

// ReplaySequence returns the number of a node's last replay batch. The node's next
// one must be higher.
func (m *Machine) ReplaySequence(nodeID string) uint64 {
	return m.Node(nodeID).GetReplaySequence()
}

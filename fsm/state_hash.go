package fsm

import (
	"encoding/binary"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/onced/onced/fsm/fsmpb"
)

// The state hash is the sum of the hashes of everything that is stored. So the
// order does not matter, and a change costs one subtraction and one addition. Each
// thing is hashed in an encoding that starts with its kind and has the length of
// every text, so no two things have the same encoding.

// StateHash returns the state hash. It is the same on all nodes that have applied
// the same entries.
func (m *Machine) StateHash() uint64 {
	var buf [128]byte
	b := append(buf[:0], 'M')
	b = appendUint(b, m.sum)
	b = appendUint(b, m.index)
	b = appendUint(b, uint64(m.now))
	b = appendUint(b, uint64(m.lease))
	b = appendUint(b, m.lastToken)
	b = appendUint(b, m.audit.last)
	b = appendString(b, m.clusterID)
	if m.level > 0 || m.levelHeld {
		b = appendBoolsAsBitmask(appendUint(b, uint64(m.level)), m.levelHeld)
	}
	if m.generation > 0 {
		b = appendString(appendTime(appendUint(b, m.generation), m.restoredAt), m.restoredFrom)
	}
	return xxh64(m.encryption.appendHashInput(b))
}

// xxh64 returns the XXH64 of b. It is the hash for stored things, responses and
// ids.
func xxh64(b []byte) uint64 { return xxhash.Sum64(b) }

// ticksKept is how many ticks a check can go back.
const ticksKept = 64

// stateHashAtTick is the state hash after the entry at index, which had a tick. Checkpoints are
// not part of the hashed state: a restored machine remembers only one.
type stateHashAtTick struct{ index, hash uint64 }

type stateHashMismatch struct{ index, ours, theirs uint64 }

// compareWithProposerStateHash compares the proposer's state hash at an earlier tick with this replica's.
// The result is the same on all replicas.
func (m *Machine) compareWithProposerStateHash(c *Command) Result {
	if c.CheckIndex != 0 && m.diverged == nil {
		for _, t := range m.ticks {
			if t.index == c.CheckIndex && t.hash != c.CheckHash {
				m.diverged = &stateHashMismatch{t.index, t.hash, c.CheckHash}
			}
		}
	}
	return Result{Outcome: OutcomeDone}
}

// rememberStateHashAtTick remembers the state hash after the entry that is being applied.
func (m *Machine) rememberStateHashAtTick() {
	if len(m.ticks) == ticksKept {
		copy(m.ticks, m.ticks[1:])
		m.ticks = m.ticks[:ticksKept-1]
	}
	m.ticks = append(m.ticks, stateHashAtTick{m.index, m.StateHash()})
}

// LastTick returns the index of the last tick and the state hash after it, which
// the next tick checks. It returns 0, 0 before the first tick.
func (m *Machine) LastTick() (index, hash uint64) {
	if len(m.ticks) == 0 {
		return 0, 0
	}
	t := m.ticks[len(m.ticks)-1]
	return t.index, t.hash
}

// Diverged reports whether a tick had another state hash for an index than this
// machine. Then the replicas differ, and the node must halt. Once true, it stays
// true.
func (m *Machine) Diverged() (index, ours, theirs uint64, ok bool) {
	if m.diverged == nil {
		return 0, 0, 0, false
	}
	return m.diverged.index, m.diverged.ours, m.diverged.theirs, true
}

func appendRecordHashInput(b []byte, r *Record) []byte {
	b = append(b, 'R', byte(r.Status))
	b = appendString(b, r.Namespace)
	b = appendString(b, r.Key)
	b = appendString(b, r.Operation)
	b = appendString(b, r.RequestDigest)
	b = appendString(b, r.AttemptID)
	b = appendUint(b, r.Token)
	b = appendUint(b, uint64(r.Attempt))
	b = appendUint(b, r.Version)

	b = appendTime(b, r.CreatedAt)
	b = appendTime(b, r.ClaimedAt)
	b = appendTime(b, r.LeaseExpiresAt)
	b = appendTime(b, r.SettledAt)
	b = appendTime(b, r.ExpiresAt)
	b = appendTime(b, r.RetainedUntil)
	b = appendDuration(b, r.TTL)
	b = appendDuration(b, r.Retention)
	b = appendTime(b, Time(r.LeaseEnd))
	b = appendTime(b, r.DoubtedAt)
	b = appendTime(b, Time(r.DoubtedLease))
	b = appendTime(b, r.KeyBorn)
	b = appendUint(b, uint64(r.CallerEpoch))

	b = appendBoolsAsBitmask(b, r.RerunOnLeaseExpiry, r.RerunOnExpired, r.HasResponse, r.ResponseOmitted,
		r.NotApplied, r.Unbound, r.Previous != nil, r.Resolution != nil, r.Kept, r.UnbindIfNotApplied, r.Erased)
	b = appendUint(b, uint64(r.ResponseSize))
	b = appendUint(b, r.ResponseHash) // stays when the response is removed at the end of the ttl
	b = appendUint(b, r.Replays)
	b = appendTime(b, r.LastReplayedAt)
	b = binary.AppendUvarint(b, uint64(len(r.Redacted)))
	for _, p := range r.Redacted {
		b = appendString(b, p)
	}

	b = appendString(b, r.ErrorCode)
	b = appendString(b, r.OutcomeDigest)
	b = appendString(b, r.CorrelationID)
	b = appendString(b, r.Fingerprint)
	b = appendString(b, r.DoubtReason)
	b = appendString(b, r.Holder)
	b = appendString(b, r.CredentialDigest)
	b = binary.AppendUvarint(b, uint64(len(r.Spent)))
	for _, d := range r.Spent {
		b = appendUint(b, d)
	}

	if s := r.Resolution; s != nil {
		b = appendString(b, s.Actor)
		b = appendString(b, s.Reason)
		b = appendTime(b, s.At)
		b = appendTime(b, s.UncertainSince)
	}
	if p := r.Previous; p != nil {
		b = appendUint(b, uint64(p.Attempt))
		b = appendString(b, p.Ended)
		b = appendTime(b, p.ClaimedAt)
		b = appendTime(b, p.LeaseExpiresAt)
		b = appendString(b, p.CorrelationID)
	}

	if r.Probe != "" { // the hash without it is that of earlier versions
		b = appendString(b, r.Probe)
	}
	if r.Traceparent != "" { // cannot be confused with a probe, which is a URL
		b = appendString(b, r.Traceparent)
	}
	if e := r.Effect; e != nil { // neither text above has the length 0
		b = appendTime(appendTime(appendString(append(b, 0), e.ID), e.From), e.Until)
		b = appendUint(appendUint(b, uint64(e.Redrives)), e.Generation)
	}
	if r.EncryptionKey != 0 { // no effect has an id of the length 0
		b = appendUint(append(b, 0, 0), r.EncryptionKey)
	}
	if r.SentKey != "" { // a record with a sent key has no response to encrypt
		b = appendString(append(b, 0, 0, 0), r.SentKey)
	}
	if r.DigestVersion != 0 { // no sent key has the length 0
		b = appendUint(append(b, 0, 0, 0, 0), uint64(r.DigestVersion))
	}
	return b
}

func appendNamespaceHashInput(b []byte, ns *Namespace) []byte {
	p := &ns.Policy
	b = append(b, 'N')
	b = appendString(b, ns.Name)
	b = appendUint(b, ns.Version)
	b = appendBoolsAsBitmask(b, ns.Retired, p.RerunOnLeaseExpiry, p.RerunOnExpired, p.RejectDuplicates, p.Redact, p.KeepForever)
	b = appendTime(b, ns.Horizon)
	b = appendTime(b, ns.CreatedAt)
	b = appendTime(b, ns.UpdatedAt)

	b = appendDuration(b, p.TTL)
	b = appendDuration(b, p.Retention)
	b = appendDuration(b, p.Lease)
	b = appendDuration(b, p.MaxLease)
	b = appendDuration(b, p.FingerprintWindow)
	b = appendUint(b, uint64(p.MaxResponseBytes))
	b = appendUint(b, uint64(p.MaxRecords))
	b = appendUint(b, uint64(p.MaxBytes))

	b = appendString(b, p.Caller)
	b = appendUint(b, uint64(ns.CallerEpoch))
	b = binary.AppendUvarint(b, uint64(len(ns.FormerCallers)))
	for _, f := range ns.FormerCallers {
		b = appendUint(appendString(b, f.Caller), uint64(f.Epoch))
	}
	b = appendString(b, ns.lastChangeID)

	if p.BirthLead != maxBirthLead { // level 1 lacks these fields; the hash without them is the same
		b = appendDuration(append(b, 'L'), p.BirthLead)
	}
	if ns.Held() {
		b = appendString(appendTime(append(b, 'H'), ns.HeldSince), ns.HoldReason)
	}
	if ns.CallerInUse {
		b = append(b, 'U')
	}
	if ns.keptFreeBelow != "" {
		b = appendString(append(b, 'K'), ns.keptFreeBelow)
	}
	if ns.ttlRaisedAt != 0 {
		b = appendTime(append(b, 'T'), ns.ttlRaisedAt)
	}
	return b
}

func appendFingerprintHashInput(b []byte, ns, text, key string) []byte {
	b = append(b, 'F')
	b = appendString(b, ns)
	b = appendString(b, text)
	return appendString(b, key)
}

func appendNodeHashInput(b []byte, n *fsmpb.NodeState) []byte {
	b = append(b, 'O')
	b = appendString(b, n.Node.GetId())
	b = appendUint(b, n.ReplaySequence)
	b = appendString(b, n.Node.GetInstance())
	b = appendString(b, n.Node.GetHttpAddress())
	b = appendString(b, n.Node.GetPeerAddress())
	b = appendString(b, n.Node.GetVersion())
	if n.Wish != 0 || n.Draining { // level 1 lacks these fields; the hash without them is the same
		b = appendUint(append(b, byte(n.Wish)), n.Joined)
		b = appendUint(append(b, n.Join.GetSha256()...), uint64(n.Join.GetEndsAtUs()))
		b = appendBoolsAsBitmask(b, n.Draining)
	}
	return b
}

func appendAuditHashInput(b []byte, e *fsmpb.AuditEntry) []byte {
	b = append(b, 'A')
	b = appendUint(b, e.Sequence)
	b = appendTime(b, Time(e.TimeUs))
	b = appendUint(b, e.Index)
	b = appendString(b, e.Action)
	b = appendString(b, e.Namespace)
	b = appendString(b, e.Key)
	b = appendString(b, e.Actor)
	b = appendString(b, e.Reason)
	b = appendString(b, e.Detail)
	b = appendString(b, e.CorrelationId)
	if e.Credential != "" { // level 1 lacks this field; the hash without it is the same
		b = appendString(b, e.Credential)
	}
	return b
}

func appendCredentialHashInput(b []byte, p *fsmpb.Credential) []byte {
	b = append(b, 'C', byte(p.Role))
	b = appendString(b, p.Name)
	b = binary.AppendUvarint(b, uint64(len(p.Namespaces)))
	for _, ns := range p.Namespaces {
		b = appendString(b, ns)
	}
	for _, s := range p.Secrets {
		b = appendUint(append(b, s.Sha256...), uint64(s.EndsAtUs))
	}
	b = appendTime(b, Time(p.CreatedAtUs))
	return appendUint(b, p.Version)
}

func appendUint(b []byte, v uint64) []byte { return binary.LittleEndian.AppendUint64(b, v) }

func appendTime(b []byte, t Time) []byte { return appendUint(b, uint64(t)) }

func appendDuration(b []byte, d time.Duration) []byte { return appendUint(b, uint64(d)) }

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendBoolsAsBitmask(b []byte, flags ...bool) []byte {
	var v uint64
	for i, f := range flags {
		if f {
			v |= 1 << i
		}
	}
	return binary.AppendUvarint(b, v)
}

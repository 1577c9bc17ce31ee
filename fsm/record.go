package fsm

import (
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/onced/onced/fsm/fsmpb"
)

// Status is the stored status of a record. View adds the two derived ones.
type Status = fsmpb.Status

// The stored statuses.
const (
	Pending   = fsmpb.Status_STATUS_PENDING
	Committed = fsmpb.Status_STATUS_COMMITTED
	Failed    = fsmpb.Status_STATUS_FAILED
	Released  = fsmpb.Status_STATUS_RELEASED
	Cancelled = fsmpb.Status_STATUS_CANCELLED
)

// Record is one key of one namespace. Once the machine has returned a Record, it
// never changes it: a change makes a new one. So callers can use the pointer
// without the lock, and views can share it.
type Record struct {
	Namespace     string
	Key           string
	Operation     string
	RequestDigest string
	Status        Status
	AttemptID     string // of the latest claim; "" if never claimed
	Token         uint64 // of the latest claim; 0 if never claimed
	Attempt       uint32 // number of claims so far
	Version       uint64 // +1 with every change, except for replay counts

	CreatedAt      Time // when the key was first seen, also by an earlier attempt
	ClaimedAt      Time // the latest claim
	LeaseExpiresAt Time // for people; LeaseEnd decides
	SettledAt      Time // when it was settled, released or cancelled
	ExpiresAt      Time // end of the ttl; 0 while pending
	RetainedUntil  Time // when it is removed or kept; 0 while pending, and once it is kept
	Kept           bool // it stays for ever, and has only the fields of shrinkToKeepForever

	// For a pending claim. From LeaseEnd on nobody holds it.
	LeaseEnd           LeaseTime
	DoubtedAt          Time      // when the holder said doubt; 0: it has not
	DoubtedLease       LeaseTime // the same moment in lease time
	DoubtReason        string
	UnbindIfNotApplied bool   // the doubt said that the request may have come from anybody
	Probe              string // URL that says what became of the attempt; may be empty
	SentKey            string // the key as the caller sent it, if Key is a digest; may be empty

	// The policy of the latest claim.
	TTL                time.Duration
	Retention          time.Duration
	RerunOnLeaseExpiry bool
	RerunOnExpired     bool

	Response        []byte // after redaction; JSON as it was sent; nil once the ttl is over
	HasResponse     bool   // a response was stored, even if it is gone by now
	ResponseOmitted bool   // too large to keep
	ResponseSize    int64  // stays when the response is gone
	ResponseHash    uint64
	EncryptionKey   uint64 // id of the key that Response is encrypted under, together with Redacted; 0: it is clear
	Redacted        []string
	Erased          bool // somebody has redacted the record, so its kept form lacks Operation and CorrelationID
	ErrorCode       string
	OutcomeDigest   string

	Replays        uint64
	LastReplayedAt Time
	CorrelationID  string
	Previous       *PreviousAttempt
	Fingerprint    string // the fingerprint that the key was formed from, without the minute
	NotApplied     bool   // released by resolve(not_applied)
	Unbound        bool   // released, and the next claim may have another request

	Spent            []uint64 // digests of earlier attempts that must not be granted the key again
	Holder           string   // who claimed it, for people: host, process, version
	CredentialDigest string   // of the latest claim; other credentials may not see its outcome
	DigestVersion    uint32   // of the rules that formed RequestDigest and CredentialDigest; 0: unknown
	KeyBorn          Time     // creation time, if the key itself does not carry it
	Traceparent      string   // the trace span of the claim, for those who get its outcome
	CallerEpoch      uint32   // version of the caller rule that formed the key
	Resolution       *Resolution
	Effect           *Effect // nil unless it was claimed with redriveFor
}

// Resolution says who decided what became of an attempt, if it was not the holder.
type Resolution struct {
	Actor          string
	Reason         string
	At             Time
	UncertainSince Time
}

// PreviousAttempt is the claim before the present one. A caller that takes over
// must check what it did.
type PreviousAttempt struct {
	Attempt        uint32
	Ended          string // lapsed, released, not_applied or expired
	ClaimedAt      Time
	LeaseExpiresAt Time
	CorrelationID  string
}

// Settled reports whether r has an outcome.
func (r *Record) Settled() bool { return isCommittedOrFailed(r.Status) }

// Doubted reports whether the holder of a pending r has stopped and does not know
// what became of its work.
func (r *Record) Doubted() bool { return r.DoubtedAt != 0 }

// HeldAt reports whether somebody may be working on r.
func (r *Record) HeldAt(now LeaseTime) bool { return r.Status == Pending && now < r.LeaseEnd }

// UncertainAt reports whether r is pending and its lease is over, or its holder is
// in doubt.
func (r *Record) UncertainAt(now LeaseTime) bool {
	return r.Status == Pending && (now >= r.LeaseEnd || r.Doubted())
}

// Exclusive reports whether no reserve can be granted the key when the lease of r runs
// out. That holds for the whole claim: a takeover needs onLeaseExpiry rerun in the policy
// of the claim too, so no later change of the namespace allows one.
func (r *Record) Exclusive() bool {
	return r.Status == Pending && !r.RerunOnLeaseExpiry && r.Effect == nil
}

// UncertainSince returns when a pending claim became uncertain, for people.
func (r *Record) UncertainSince() Time {
	if r.Doubted() {
		return r.DoubtedAt
	}
	return r.LeaseExpiresAt
}

func isCommittedOrFailed(s Status) bool { return s == Committed || s == Failed }

// getRecordCopy returns a copy of a record, or nil. The caller may change the copy. It works
// in every state of the namespace, and only within the entry that is being applied.
func (m *Machine) getRecordCopy(nsc *namespaceWithCounts, key string) *Record {
	x := m.store.loadStagedRecord(nsc.ns.Name, key)
	if x.now == nil {
		return nil
	}
	r := *x.now
	if isTTLOver(&r, m.now) {
		r.Response = nil // some nodes have already removed it
	}
	return &r
}

// subtractFromHashAndCounts removes the share of r from the state hash and the counts. After that the
// caller may change r, and must store it with putRecord.
func (m *Machine) subtractFromHashAndCounts(nsc *namespaceWithCounts, r *Record) {
	x := newRemovalEntry(nsc.ns, r, m.hashRecord(r))
	m.adjustStateHashAndCounts(nsc, &x, -1)
}

// putRecord stores r. The caller must have called subtractFromHashAndCounts for the record that was
// there before, and must not change r afterwards.
func (m *Machine) putRecord(nsc *namespaceWithCounts, r *Record) {
	x := m.store.loadStagedRecord(nsc.ns.Name, r.Key)
	x.now, x.removal, x.dirty = r, newRemovalEntry(nsc.ns, r, m.hashRecord(r)), true
	x.toKeep = nsc.ns.Policy.keepsStatusForever(r.Status)
	m.adjustStateHashAndCounts(nsc, &x.removal, 1)
	if r.EncryptionKey != 0 && r.ExpiresAt > m.now {
		m.encryption.markKeyNeededUntil(r.EncryptionKey, r.ExpiresAt)
	}
}

// removeRecord removes r, and the pointer of its fingerprint.
func (m *Machine) removeRecord(nsc *namespaceWithCounts, r *Record) {
	m.subtractFromHashAndCounts(nsc, r)
	x := m.store.loadStagedRecord(nsc.ns.Name, r.Key)
	x.now, x.dirty = nil, true
	if r.Fingerprint != "" {
		m.unlinkFingerprint(r)
	}
	m.dropUnusedCallerRules(nsc)
}

// adjustStateHashAndCounts adds the share of a record to the hash and the counts n times; n is 1 or
// -1.
func (m *Machine) adjustStateHashAndCounts(nsc *namespaceWithCounts, x *removalIndexEntry, n int64) {
	m.sum += uint64(n) * x.hash
	nsc.addToCounts(x, n)
	m.markCountsDirty(nsc)
}

// markCountsDirty makes commitChangesToEngine store the counts of the namespace.
func (m *Machine) markCountsDirty(nsc *namespaceWithCounts) {
	if !nsc.dirty {
		nsc.dirty = true
		m.dirtyNamespaces = append(m.dirtyNamespaces, nsc)
	}
}

func (m *Machine) hashRecord(r *Record) uint64 {
	m.scratch = appendRecordHashInput(m.scratch[:0], r)
	return xxh64(m.scratch)
}

// recordBase is what Size counts for the fixed parts of a record: times, counters
// and index entries.
const recordBase = 512

// Size returns what r counts towards maxBytes until it is removed or kept: 512 bytes, the
// length of every text and of the response, and 64 more for a previous attempt. It
// depends only on the record, and is the same on every node and in every version.
// The sent key is not counted, because it must never fail a reserve.
func Size(r *Record) int64 {
	n := recordBase + len(r.Key) + len(r.Operation) + len(r.RequestDigest) + len(r.AttemptID) +
		len(r.ErrorCode) + len(r.OutcomeDigest) + len(r.CorrelationID) + len(r.Fingerprint) +
		len(r.Holder) + len(r.CredentialDigest) + len(r.DoubtReason) + len(r.Probe) + len(r.Traceparent) + 8*len(r.Spent)
	for _, p := range r.Redacted {
		n += 16 + len(p)
	}
	if r.Previous != nil {
		n += 64 + len(r.Previous.CorrelationID)
	}
	if r.Resolution != nil {
		n += 64 + len(r.Resolution.Actor) + len(r.Resolution.Reason)
	}
	return int64(n) + r.ResponseSize
}

// maxSpentAttempts is how many earlier attempts a record remembers. Copies of older
// attempts are stopped by their deadline.
const maxSpentAttempts = 8

// spentAttemptsForNextClaim returns the spent attempts of the claim that follows old, including old's
// last attempt. A late copy of an attempt that released the key, or lost it, must not be granted
// the key again.
func spentAttemptsForNextClaim(old *Record) []uint64 {
	if old.AttemptID == "" {
		return old.Spent
	}
	kept := old.Spent[max(0, len(old.Spent)-maxSpentAttempts+1):]
	return append(slices.Clone(kept), hashAttemptID(old.AttemptID))
}

// isSpentAttempt reports whether attempt held r before the latest claim.
func (r *Record) isSpentAttempt(attempt string) bool {
	return len(r.Spent) > 0 && slices.Contains(r.Spent, hashAttemptID(attempt))
}

func hashAttemptID(id string) uint64 { return xxhash.Sum64String(id) }

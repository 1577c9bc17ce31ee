package fsm

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/onced/onced/idem"
)

// isTTLOver reports whether r is settled and its outcome is no longer replayed.
func isTTLOver(r *Record, now Time) bool { return r.Settled() && (now >= r.ExpiresAt || r.Kept) }

// canRerunAfterTTL reports whether a key may run again once the ttl of its outcome is over.
// Both the policy of its claim and the present one must allow it.
func canRerunAfterTTL(r *Record, ns *Namespace) bool {
	return r.RerunOnExpired && ns.Policy.RerunOnExpired
}

// canTakeOverAfterLease reports whether a reserve may take over a pending record once its
// lease is over. Both the policy of its claim and the present one must allow it.
func canTakeOverAfterLease(r *Record, ns *Namespace) bool {
	return r.RerunOnLeaseExpiry && ns.Policy.RerunOnLeaseExpiry
}

// sweepExpiredRecords removes what is over, at most as many records as the command's limit. First
// come outcomes, releases and cancellations, in each namespace in the order of
// their removal times, and then lapsed claims under onLeaseExpiry rerun. The end of
// a ttl needs no sweep: it follows from the time alone. What a namespace keeps for ever
// or retains for longer is rewritten instead, and counts towards the same limit.
//
// An uncertain claim that may not be taken over is in none of these indexes: it is
// never removed, and costs a sweep nothing. A sweep works on the state before its
// log entry, so it leaves records that the same entry has used to the next one.
func (m *Machine) sweepExpiredRecords(c *Command) Result {
	left := recordLimitOf(c)
	res := Result{Outcome: OutcomeSwept}
	for _, part := range []func(left int, res *Result){m.sweepRemovalIndex, m.sweepLapsedClaims, m.uncountKeptBytes} {
		part(left-res.Swept(), &res)
	}
	res.Changed = res.Swept() > 0
	return res
}

// recordLimitOf returns how many records a sweep or a forget may work on.
func recordLimitOf(c *Command) int { return int(cmp.Or(min(c.Limit, MaxSweep), DefaultSweepLimit)) }

// sweepRemovalIndex reads only the removal index. Each time it starts with another
// namespace.
func (m *Machine) sweepRemovalIndex(left int, res *Result) {
	type due struct {
		nsc  *namespaceWithCounts
		turn uint64
	}
	var all []due
	for o, first := range m.store.firstTimes {
		if o.kind == kindRemoval && first <= m.now {
			all = append(all, due{m.namespaces[o.namespace], xxhash.Sum64String(o.namespace) * (2*m.index + 1)})
		}
	}
	slices.SortFunc(all, func(a, b due) int {
		return cmp.Or(cmp.Compare(a.turn, b.turn), strings.Compare(a.nsc.ns.Name, b.nsc.ns.Name))
	})
	for _, d := range all {
		if left == 0 && res.More {
			return
		}
		left -= m.sweepNamespace(d.nsc, left, res)
	}
}

// minSweptAsSpan is the number of records from which a sweep clears their entries in the removal
// index as one span. An engine is slow with many small spans.
const minSweptAsSpan = 256

// sweepNamespace removes or keeps due records of one namespace, but no more than most, and
// returns their number. recordStore.firstTimes may lead here although nothing is due, and does
// so on some replicas only. Such a visit must change nothing.
func (m *Machine) sweepNamespace(nsc *namespaceWithCounts, most int, res *Result) int {
	type due struct {
		indexKey []byte
		prepared packedRecord
		removalIndexEntry
	}

	var batch []due
	anyDue, gapless := false, true
	index := timeIndexID{kindRemoval, nsc.ns.Name}
	span := Span{index.keyAtTime(int64(m.store.firstTimes[index])), index.span().To}
	delete(m.store.firstTimes, index)
	m.store.engine.Scan(span, func(indexKey, value []byte) bool {
		_, at, key := splitTimeIndexKey(indexKey)
		isDue := Time(at) <= m.now
		anyDue = anyDue || isDue
		if !isDue || len(batch) == most || m.store.isStagedByCurrentEntry(nsc.ns.Name, key) {
			m.store.lowerEarliestTimeInIndex(index, Time(at))
			res.More = res.More || isDue
			skip := isDue && len(batch) < most
			gapless = gapless && !skip
			return skip
		}
		x, prepared := decodeRemovalAndKeptRecord(value)
		batch = append(batch, due{m.store.copyToArena(indexKey), m.store.copyToArena(prepared), x})
		return true
	})
	if !anyDue {
		return 0
	}

	asSpan := gapless && len(batch) >= minSweptAsSpan
	if asSpan {
		m.store.cleared = append(m.store.cleared, Span{batch[0].indexKey, append(slices.Clip(batch[len(batch)-1].indexKey), 0)})
	}

	horizon := nsc.ns.Horizon
	for i := range batch {
		x := &batch[i]
		_, _, key := splitTimeIndexKey(x.indexKey)
		if m.extendRetention(nsc, key, &x.removalIndexEntry) {
			res.Revised++
			continue
		}
		if nsc.ns.Policy.keepsStatusForever(x.status) {
			m.adjustStateHashAndCounts(nsc, &x.removalIndexEntry, -1)
			m.keepRecordForever(nsc, string(key), x.prepared)
			if !asSpan {
				m.store.bufferEngineChange(x.indexKey, nil)
			}
			res.Kept++
			continue
		}

		res.Removed++
		horizon = max(horizon, m.expiryHorizonAfterRemoval(nsc, string(key), &x.removalIndexEntry))
		if x.fingerprint {
			m.removeRecord(nsc, m.getRecordCopy(nsc, string(key)))
			continue
		}
		m.adjustStateHashAndCounts(nsc, &x.removalIndexEntry, -1)
		m.store.removeWithoutReading(nsc.ns.Name, key)
		if !asSpan {
			m.store.bufferEngineChange(x.indexKey, nil)
		}
	}

	m.dropUnusedCallerRules(nsc)
	m.raiseExpiryHorizon(nsc, horizon)
	return len(batch)
}

func (m *Machine) sweepLapsedClaims(left int, res *Result) {
	var due []*namespaceWithCounts
	m.visitNamespacesWithLapsingClaims(func(nsc *namespaceWithCounts, first LeaseTime) bool {
		if first <= m.lease {
			due = append(due, nsc)
		}
		return true
	})

	for _, nsc := range due {
		var keys []string
		span := m.store.spanFromFirstLiveClaim(timeIndexID{kindLapse, nsc.ns.Name})
		span.To = timeIndexID{kindLapse, nsc.ns.Name}.keyAtTime(int64(m.lease) + 1)
		m.store.engine.Scan(span, func(indexKey, _ []byte) bool {
			_, _, key := splitTimeIndexKey(indexKey)
			touched := m.store.isStagedByCurrentEntry(nsc.ns.Name, key)
			if touched || len(keys) == left {
				res.More = true
				return touched
			}
			keys = append(keys, string(key))
			return true
		})

		for _, key := range keys {
			m.removeRecord(nsc, m.getRecordCopy(nsc, key))
		}
		left -= len(keys)
		res.Removed += len(keys)
	}
}

// removalIndexEntry has everything that is needed to remove a record. It is stored in the
// removal index, so that a sweep reads nothing else: old records are spread over
// the whole disk. Under keepForever the packed kept form follows it, for the same reason.
type removalIndexEntry struct {
	hash        uint64
	size        int64
	created     Time
	keyBorn     Time
	expires     Time
	epoch       uint32
	status      Status
	rerun       bool // claimed under onExpired rerun
	fingerprint bool // a fingerprint may point to it
	kept        bool // it only counts, and is in no index
}

func newRemovalEntry(ns *Namespace, r *Record, hash uint64) removalIndexEntry {
	return removalIndexEntry{
		hash: hash, size: ns.countedBytes(r), created: r.CreatedAt, keyBorn: r.KeyBorn, expires: r.ExpiresAt,
		epoch: r.CallerEpoch, status: r.Status, rerun: r.RerunOnExpired, fingerprint: r.Fingerprint != "",
		kept: r.Kept,
	}
}

func (e *removalIndexEntry) appendEncoded(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, e.hash)
	flags := uint64(e.status) << 2
	if e.rerun {
		flags |= 1
	}
	if e.fingerprint {
		flags |= 2
	}
	b = binary.AppendUvarint(b, flags)
	b = binary.AppendUvarint(b, uint64(e.size))
	b = binary.AppendVarint(b, int64(e.created))
	b = binary.AppendVarint(b, int64(e.expires-e.created))
	b = binary.AppendVarint(b, int64(e.keyBorn))
	return binary.AppendUvarint(b, uint64(e.epoch))
}

func decodeRemovalEntry(b []byte) removalIndexEntry {
	x, _ := decodeRemovalAndKeptRecord(b)
	return x
}

// decodeRemovalAndKeptRecord also returns the kept form that follows, if there is one. That is a
// part of b.
func decodeRemovalAndKeptRecord(b []byte) (removalIndexEntry, packedRecord) {
	x := removalIndexEntry{hash: binary.LittleEndian.Uint64(b)}
	d := recordUnpacker{b[8:]}
	flags := d.uint()
	x.status, x.rerun, x.fingerprint = Status(flags>>2), flags&1 != 0, flags&2 != 0
	x.size = int64(d.uint())
	x.created = d.time()
	x.expires = x.created + d.time()
	x.keyBorn = d.time()
	x.epoch = uint32(d.uint())
	return x, d.b
}

// NextDue returns when the next sweep has something to do, or a slightly earlier
// time.
func (m *Machine) NextDue() (at Time, ok bool) {
	if m.firstNamespaceWithKeptBytesToUncount() != nil {
		at, ok = m.now, true
	}
	for o, first := range m.store.firstTimes {
		if o.kind == kindRemoval && (!ok || first < at) {
			at, ok = first, true
		}
	}
	m.visitNamespacesWithLapsingClaims(func(_ *namespaceWithCounts, first LeaseTime) bool {
		// Assume that both clocks run alike from now on.
		if lapse := m.now.Add(first.Sub(m.lease)); !ok || lapse < at {
			at, ok = lapse, true
		}
		return true
	})
	return at, ok
}

// visitNamespacesWithLapsingClaims visits, in name order, the live namespaces under
// onLeaseExpiry rerun that have a pending claim made under it. first is the lease time at which
// the first such claim is removed.
func (m *Machine) visitNamespacesWithLapsingClaims(visit func(nsc *namespaceWithCounts, first LeaseTime) bool) {
	m.sortedNamespaces.Scan(func(ns *Namespace) bool {
		nsc := m.namespaces[ns.Name]
		if ns.Retired || nsc.count[Pending] == 0 || !ns.Policy.RerunOnLeaseExpiry {
			return true
		}
		more := true
		m.store.engine.Scan(m.store.spanFromFirstLiveClaim(timeIndexID{kindLapse, ns.Name}), func(indexKey, _ []byte) bool {
			_, first, _ := splitTimeIndexKey(indexKey)
			more = visit(nsc, LeaseTime(first))
			return false
		})
		return more
	})
}

// expiryHorizonAfterRemoval returns the value to which the removal of a record raises the horizon of
// its namespace, or 0. The horizon remembers, in constant memory, that the key
// existed. A creation time that is more than maxBirthLead ahead of log time is ignored:
// a claim made under rerun may have one, and no key may move the horizon further
// than that.
func (m *Machine) expiryHorizonAfterRemoval(nsc *namespaceWithCounts, key string, x *removalIndexEntry) Time {
	if x.status != Cancelled && !isCommittedOrFailed(x.status) || x.rerun && nsc.ns.Policy.RerunOnExpired {
		return 0
	}
	h := x.created
	if born, ok := m.keyCreationTime(key, x.keyBorn); ok && born <= m.now.Add(maxBirthLead) {
		h = max(h, born)
	}
	return h
}

// raiseExpiryHorizon raises the horizon of a namespace, if to is later.
func (m *Machine) raiseExpiryHorizon(nsc *namespaceWithCounts, to Time) {
	if to <= nsc.ns.Horizon {
		return
	}
	ns := *nsc.ns
	ns.Horizon = to
	m.putNamespace(&ns)
}

// checkKeyAgeAndHold returns a refusal and true if an absent key is too old, too new or held
// (docs/reference/semantics.md, section 3, row 2). An absent key that carries its creation time (its
// birth) has expired for ever if that is at or before the horizon. Under onExpired reject the
// key is invalid if its creation time is too far ahead of log time: its removal would raise the
// horizon above keys that do not exist yet. Under rerun, removals do not raise the horizon, so a
// fast clock does no harm. Retention, which is 0 in preset gateway, is no limit then.
func (m *Machine) checkKeyAgeAndHold(ns *Namespace, key string, reported int64) (Result, bool) {
	born, ok := m.keyCreationTime(key, Time(reported))
	switch {
	case ok && ns.Horizon != 0 && born <= ns.Horizon:
		return refuse(idem.CodeKeyExpired, "keys of this age have expired and cannot be run again"), true
	case m.mayHaveRunBeforeHold(ns, key, nil, reported): // not "invalid": that would mean that a new key is safe
		return refuseHeldNamespace(ns, nil), true
	case m.isKeyFromFuture(ns, key, reported):
		return refuse(idem.CodeKeyInvalid, keyFromFutureText), true
	}
	return Result{}, false
}

const keyFromFutureText = "the key's creation time is ahead of the cluster's time: " +
	"either onced status warns that log time is behind, or the host that created the key has a fast clock"

func (m *Machine) isKeyFromFuture(ns *Namespace, key string, reported int64) bool {
	born, ok := m.keyCreationTime(key, Time(reported))
	if m.Level() >= undatedLevel && born > m.now.Add(undatedBeyond) {
		return false
	}
	return ok && !ns.Policy.RerunOnExpired && born > m.now.Add(min(ns.Policy.BirthLead, ns.Policy.Retention))
}

// From undatedLevel on, a creation time beyond undatedBeyond is taken for random bits,
// not for a fast clock. Stripe's Python SDK writes 16 random bytes in the form of a UUID,
// and one in 64 of those reads as version 7. Such a time neither raises the horizon nor
// passes a hold, so the key is like any other without a creation time.
const (
	undatedLevel  = 3
	undatedBeyond = 365 * 24 * time.Hour
)

// maxBirthLead is the highest birthLead of a policy.
const maxBirthLead = 24 * time.Hour

// From earliestBirthLevel on, a creation time before earliestBirth, the start of 2021, is taken for
// random bits too. UUIDv7 did not exist before.
const (
	earliestBirthLevel      = 9
	earliestBirth      Time = 1_609_459_200_000_000
)

// keyCreationTime returns the creation time that a UUIDv7 key carries. For other keys it returns
// reported, the time that the caller has sent; 0: none.
func (m *Machine) keyCreationTime(key string, reported Time) (Time, bool) {
	born, ok := min(reported, maxTime), reported > 0
	if ms, dated := idem.BirthOfUUIDv7(key); dated {
		born, ok = Time(ms)*1000, true // 48 bits of milliseconds cannot overflow
	}
	return born, ok && (born >= earliestBirth || m.Level() < earliestBirthLevel)
}

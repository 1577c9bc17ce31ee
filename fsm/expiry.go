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

// ttlOver reports whether r is settled and its outcome is no longer replayed.
func ttlOver(r *Record, now Time) bool { return r.Settled() && (now >= r.ExpiresAt || r.Kept) }

// mayRerun reports whether a key may run again once the ttl of its outcome is over.
// Both the policy of its claim and the present one must allow it.
func mayRerun(r *Record, ns *Namespace) bool {
	return r.RerunOnExpired && ns.Policy.RerunOnExpired
}

// mayTakeOver reports whether a reserve may take over a pending record once its
// lease is over. Both the policy of its claim and the present one must allow it.
func mayTakeOver(r *Record, ns *Namespace) bool {
	return r.RerunOnLeaseExpiry && ns.Policy.RerunOnLeaseExpiry
}

// sweep removes what is over, at most as many records as the command's limit. First
// come outcomes, releases and cancellations, in each namespace in the order of
// their removal times, and then lapsed claims under onLeaseExpiry rerun. The end of
// a ttl needs no sweep: it follows from the time alone. What a namespace keeps for ever
// is rewritten instead, and counts towards the same limit.
//
// An uncertain claim that may not be taken over is in none of these indexes: it is
// never removed, and costs a sweep nothing. A sweep works on the state before its
// log entry, so it leaves records that the same entry has used to the next one.
func (m *Machine) sweep(c *Command) Result {
	left := int(min(c.Limit, MaxSweep))
	if left == 0 {
		left = DefaultSweepLimit
	}
	res := Result{Outcome: OutcomeSwept}
	for _, part := range []func(left int, res *Result){m.sweepDue, m.sweepLapsed} {
		part(left-res.Swept(), &res)
	}
	res.Changed = res.Swept() > 0
	return res
}

// sweepDue reads only the removal index. Each time it starts with another
// namespace.
func (m *Machine) sweepDue(left int, res *Result) {
	type due struct {
		sp   *namespaceState
		turn uint64
	}
	var all []due
	for o, first := range m.store.firsts {
		if o.kind == kindRemoval && first <= m.now {
			all = append(all, due{m.spaces[o.namespace], xxhash.Sum64String(o.namespace) * (2*m.index + 1)})
		}
	}
	slices.SortFunc(all, func(a, b due) int {
		return cmp.Or(cmp.Compare(a.turn, b.turn), strings.Compare(a.sp.ns.Name, b.sp.ns.Name))
	})
	for _, d := range all {
		if left == 0 && res.More {
			return
		}
		left -= m.sweepSpace(d.sp, left, res)
	}
}

// sweptAsSpan is the number of records from which a sweep clears their places in the
// removal index as one span. An engine is slow with many small spans.
const sweptAsSpan = 256

// sweepSpace removes or keeps due records of one namespace, but no more than most, and returns
// their number. store.firsts may lead here although nothing is due, and does so on some
// replicas only. Such a visit must change nothing.
func (m *Machine) sweepSpace(sp *namespaceState, most int, res *Result) int {
	type due struct {
		place    []byte
		prepared packed
		removal
	}
	var batch []due
	anyDue, gapless := false, true
	o := order{kindRemoval, sp.ns.Name}
	span := Span{o.at(int64(m.store.firsts[o])), o.span().To}
	delete(m.store.firsts, o)
	m.store.engine.Scan(span, func(place, value []byte) bool {
		_, at, key := splitTimed(place)
		over := Time(at) <= m.now
		anyDue = anyDue || over
		if !over || len(batch) == most || m.store.touched(sp.ns.Name, key) {
			m.store.expect(o, Time(at))
			res.More = res.More || over
			skip := over && len(batch) < most
			gapless = gapless && !skip
			return skip
		}
		x, prepared := splitRemoval(value)
		batch = append(batch, due{m.store.clone(place), m.store.clone(prepared), x})
		return true
	})
	if !anyDue {
		return 0
	}
	asSpan := gapless && len(batch) >= sweptAsSpan
	if asSpan {
		m.store.cleared = append(m.store.cleared, Span{batch[0].place, append(slices.Clip(batch[len(batch)-1].place), 0)})
	}
	horizon := sp.ns.Horizon
	for i := range batch {
		x := &batch[i]
		_, _, key := splitTimed(x.place)
		if sp.ns.Policy.keeps(x.status) {
			m.count(sp, &x.removal, -1)
			m.keep(sp, string(key), x.prepared)
			if !asSpan {
				m.store.set(x.place, nil)
			}
			res.Kept++
			continue
		}
		res.Removed++
		horizon = max(horizon, m.horizon(sp, string(key), &x.removal))
		if x.fingerprint {
			m.remove(sp, m.get(sp, string(key)))
			continue
		}
		m.count(sp, &x.removal, -1)
		m.store.removeBlind(sp.ns.Name, key)
		if !asSpan {
			m.store.set(x.place, nil)
		}
	}
	m.forgetFormers(sp)
	m.raiseHorizon(sp, horizon)
	return len(batch)
}

func (m *Machine) sweepLapsed(left int, res *Result) {
	var due []*namespaceState
	m.lapsing(func(sp *namespaceState, first LeaseTime) bool {
		if first <= m.lease {
			due = append(due, sp)
		}
		return true
	})
	for _, sp := range due {
		var keys []string
		span := m.store.left(order{kindLapse, sp.ns.Name})
		span.To = order{kindLapse, sp.ns.Name}.at(int64(m.lease) + 1)
		m.store.engine.Scan(span, func(place, _ []byte) bool {
			_, _, key := splitTimed(place)
			touched := m.store.touched(sp.ns.Name, key)
			if touched || len(keys) == left {
				res.More = true
				return touched
			}
			keys = append(keys, string(key))
			return true
		})
		for _, key := range keys {
			m.remove(sp, m.get(sp, key))
		}
		left -= len(keys)
		res.Removed += len(keys)
	}
}

// removal has everything that is needed to remove a record. It is stored in the
// removal index, so that a sweep reads nothing else: old records are spread over
// the whole disk. Under keepForever the packed kept form follows it, for the same reason.
type removal struct {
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

func removalOf(r *Record, hash uint64) removal {
	return removal{
		hash: hash, size: Size(r), created: r.CreatedAt, keyBorn: r.KeyBorn, expires: r.ExpiresAt,
		epoch: r.CallerEpoch, status: r.Status, rerun: r.RerunOnExpired, fingerprint: r.Fingerprint != "",
		kept: r.Kept,
	}
}

func (x *removal) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, x.hash)
	flags := uint64(x.status) << 2
	if x.rerun {
		flags |= 1
	}
	if x.fingerprint {
		flags |= 2
	}
	b = binary.AppendUvarint(b, flags)
	b = binary.AppendUvarint(b, uint64(x.size))
	b = binary.AppendVarint(b, int64(x.created))
	b = binary.AppendVarint(b, int64(x.expires-x.created))
	b = binary.AppendVarint(b, int64(x.keyBorn))
	return binary.AppendUvarint(b, uint64(x.epoch))
}

func readRemoval(b []byte) removal {
	x, _ := splitRemoval(b)
	return x
}

// splitRemoval also returns the kept form that follows, if there is one. That is a part of b.
func splitRemoval(b []byte) (removal, packed) {
	x := removal{hash: binary.LittleEndian.Uint64(b)}
	d := unpacker{b[8:]}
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
	for o, first := range m.store.firsts {
		if o.kind == kindRemoval && (!ok || first < at) {
			at, ok = first, true
		}
	}
	m.lapsing(func(_ *namespaceState, first LeaseTime) bool {
		// Assume that both clocks run alike from now on.
		if lapse := m.now.Add(first.Sub(m.lease)); !ok || lapse < at {
			at, ok = lapse, true
		}
		return true
	})
	return at, ok
}

// lapsing visits, in name order, the live namespaces under onLeaseExpiry rerun that
// have a pending claim made under it. first is the lease time at which the first
// such claim is removed.
func (m *Machine) lapsing(visit func(sp *namespaceState, first LeaseTime) bool) {
	m.names.Scan(func(ns *Namespace) bool {
		sp := m.spaces[ns.Name]
		if ns.Retired || sp.count[Pending] == 0 || !ns.Policy.RerunOnLeaseExpiry {
			return true
		}
		more := true
		m.store.engine.Scan(m.store.left(order{kindLapse, ns.Name}), func(place, _ []byte) bool {
			_, first, _ := splitTimed(place)
			more = visit(sp, LeaseTime(first))
			return false
		})
		return more
	})
}

// horizon returns the value to which the removal of a record raises the horizon of
// its namespace, or 0. The horizon remembers, in constant memory, that the key
// existed. A creation time that is more than maxAhead ahead of log time is ignored:
// a claim made under rerun may have one, and no key may move the horizon further
// than that.
func (m *Machine) horizon(sp *namespaceState, key string, x *removal) Time {
	if x.status != Cancelled && !isSettled(x.status) || x.rerun && sp.ns.Policy.RerunOnExpired {
		return 0
	}
	h := x.created
	if born, ok := birth(key, x.keyBorn); ok && born <= m.now.Add(maxAhead) {
		h = max(h, born)
	}
	return h
}

// raiseHorizon raises the horizon of a namespace, if to is later.
func (m *Machine) raiseHorizon(sp *namespaceState, to Time) {
	if to <= sp.ns.Horizon {
		return
	}
	ns := *sp.ns
	ns.Horizon = to
	m.putNamespace(&ns)
}

// refuseBirth is row 2 of docs/SEMANTICS.md, section 3. An absent key that carries
// its creation time (its birth) has expired for ever if that is at or before the
// horizon. Under onExpired reject the key is invalid if its creation time is too
// far ahead of log time: its removal would raise the horizon above keys that do not
// exist yet. Under rerun, removals do not raise the horizon, so a fast clock does
// no harm. Retention, which is 0 in preset gateway, is no limit then.
func (m *Machine) refuseBirth(ns *Namespace, key string, told int64) (Result, bool) {
	born, ok := birth(key, Time(told))
	switch {
	case ok && ns.Horizon != 0 && born <= ns.Horizon:
		return refuse(idem.CodeKeyExpired, "keys of this age have expired and cannot be run again"), true
	case m.mayHaveRun(ns, key, nil, told): // not "invalid": that would mean that a new key is safe
		return refuseHeld(ns, nil), true
	case m.bornAhead(ns, key, told):
		return refuse(idem.CodeKeyInvalid, bornAheadText), true
	}
	return Result{}, false
}

const bornAheadText = "the key's creation time is ahead of the cluster's time: check the clock of the host that created it"

func (m *Machine) bornAhead(ns *Namespace, key string, told int64) bool {
	born, ok := birth(key, Time(told))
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

// maxAhead is the highest birthLead of a policy.
const maxAhead = 24 * time.Hour

// birth returns the creation time that a UUIDv7 key carries. For other keys it is
// told, which is what the caller knows; 0: nothing.
func birth(key string, told Time) (Time, bool) {
	ms, ok := idem.BirthOfUUIDv7(key)
	if !ok {
		return min(told, maxTime), told > 0
	}
	return Time(ms) * 1000, ok // 48 bits of milliseconds cannot overflow
}

package fsm

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
)

// store reads the machine's records from its engine. It buffers the changes of one
// entry, and then writes them together in one batch.
//
// recent, fresh, absent, unfound, tidied and firsts differ between replicas, because a restart
// changes them. They may save work, but no hashed state and no result may depend on them.
type store struct {
	engine  Engine
	recent  *recent
	fresh   map[string]*Record // by id: some new claims, which are not in recent; most are settled at once
	absent  *filter            // nil until it knows all records
	filling *Filling
	unfound probablyNew // while absent is nil

	slots   map[string]*slot  // by id: the records that the entry has used; nil: removed unread
	used    []*slot           // those that are not nil, in order
	spare   []*slot           // empty ones, from earlier entries
	changes []Change          // of everything except records
	cleared []Span            // ranges that the entry deletes, before its changes
	tidied  Time              // responses whose ttl ended by then are removed
	claims  map[order]moments // how many pending claims there are in each index over lease time
	firsts  map[order]Time    // for each index over log time, a time before which it is empty
	room    []byte
	arena   []byte // memory for the keys and small values of an entry
}

// slot is a record that an entry uses.
type slot struct {
	id       string
	was, now *Record // before the entry, and now; nil: absent
	removal  removal // that of now
	dirty    bool
	toKeep   bool   // under the present policy a sweep would keep now
	stored   Record // what was points to; it is reused, so only copies may leave the entry
}

// mostFresh limits store.fresh. A claim that is not there is read like any record.
const mostFresh = 4096

// spareSlots is how many slots are kept for the next entry.
const spareSlots = 1024

func newStore(e Engine) *store {
	return &store{engine: e, recent: newRecent(), fresh: map[string]*Record{}, slots: map[string]*slot{}, claims: map[order]moments{}, firsts: map[order]Time{}}
}

// find reads a record with its response.
func (s *store) find(namespace, key string) *Record { return s.read(namespace, key, true) }

// read reads a record. Unless whole is set, it has its response only if that was in
// memory. It is safe for concurrent use.
func (s *store) read(namespace, key string, whole bool) *Record {
	var room [256 + 64]byte
	id := appendID(room[:0], namespace, key)
	b := s.load(id)
	if b == nil {
		return nil
	}
	r := unpack(b, namespace, key)
	if whole && r.HasResponse && r.Response == nil {
		// Clipped, because other readers share b.
		if both, ok := s.engine.Get(responseKey(nil, r), slices.Clip(b)); ok {
			r.Response = slices.Clip(both[len(b):])
			s.recent.put(id, b, r.Response)
		}
	}
	return r
}

// load returns a packed record, or nil: from memory if it was used lately, and otherwise from
// the engine, unless the filter says that there is none. Its response follows only if
// that was in memory.
func (s *store) load(id []byte) packed {
	if s.absent != nil && !s.absent.has(hashOf(id)) {
		return nil
	}
	if b, ok := s.recent.get(id); ok {
		return b
	}
	b, ok := getRecord(s.engine, id, s.absent != nil)
	if !ok {
		return nil
	}
	s.recent.put(id, b, nil)
	return b
}

// getRecord reads a packed record from an engine. filtered means that the filter for absent
// keys has passed it. Otherwise it is probably a new key.
func getRecord(src Source, id []byte, filtered bool) (packed, bool) {
	key := append([]byte{kindRecord}, id...)
	if sparing, ok := src.(FilteringSource); ok && !filtered {
		return sparing.GetUnlikely(key, nil)
	}
	return src.Get(key, nil)
}

// readResponse returns the response of r, or false if it was removed after its ttl.
func readResponse(src Source, r *Record) ([]byte, bool) {
	var room [256 + 80]byte
	response, ok := src.Get(responseKey(room[:0], r), nil)
	return response, ok
}

// slot returns the record of key as the entry sees it.
func (s *store) slot(namespace, key string) *slot {
	s.room = appendID(s.room[:0], namespace, key)
	x, removed := s.slots[string(s.room)]
	if x != nil {
		return x
	}
	x = s.newSlot(string(s.room))
	var b packed
	if r := s.fresh[x.id]; r != nil {
		delete(s.fresh, x.id)
		x.was, x.now = r, r
	} else if !removed {
		b = s.load(s.room)
	}
	if b != nil {
		unpackInto(&x.stored, b, namespace, key)
		x.was, x.now = &x.stored, &x.stored
	}
	return x
}

// newSlot adds an empty slot to those of the entry.
func (s *store) newSlot(id string) (x *slot) {
	if n := len(s.spare); n > 0 {
		x, s.spare = s.spare[n-1], s.spare[:n-1]
	} else {
		x = new(slot)
	}
	x.id = id
	s.slots[x.id] = x
	s.used = append(s.used, x)
	return x
}

// touched reports whether the entry has used a record.
func (s *store) touched(namespace string, key []byte) bool {
	s.room = append(append(append(s.room[:0], namespace...), 0), key...)
	_, ok := s.slots[string(s.room)]
	return ok
}

// removeBlind removes a record without reading it. Its place in the removal index is left
// to the caller.
func (s *store) removeBlind(namespace string, key []byte) {
	record := append(appendID(append(s.alloc(2+len(namespace)+len(key)), kindRecord), namespace, ""), key...)
	id := record[1:]
	s.slots[string(id)] = nil
	s.set(record, nil)
	s.recent.drop(id)
}

// replaceBlind stores a kept record without reading the one that it replaces, which the entry
// must not have used. The place of that one in the removal index is left to the caller.
func (s *store) replaceBlind(kept *Record) *slot {
	s.room = appendID(s.room[:0], kept.Namespace, kept.Key)
	x := s.newSlot(string(s.room))
	x.was, x.now, x.dirty = kept, kept, true // neither has anything else that write would remove
	return x
}

// removeAll removes all records of a namespace, and what belongs to them, as
// ranges. So the time does not depend on their number. The entry must not use any
// of them afterwards.
func (s *store) removeAll(namespace string) {
	for _, kind := range []byte{kindRecord, kindResponse, kindRemoval, kindPending, kindLapse, kindExpiring, kindFingerprint} {
		o := order{kind, namespace}
		span := o.span()
		s.cleared = append(s.cleared, span)
		s.changes = slices.DeleteFunc(s.changes, func(c Change) bool {
			return bytes.Compare(span.From, c.Key) <= 0 && bytes.Compare(c.Key, span.To) < 0
		})
		delete(s.claims, o)
		delete(s.firsts, o)
	}
	s.used = slices.DeleteFunc(s.used, func(x *slot) bool { return strings.HasPrefix(x.id, namespace+"\x00") })
	maps.DeleteFunc(s.slots, func(id string, _ *slot) bool { return strings.HasPrefix(id, namespace+"\x00") })
}

// set buffers a change of something other than a record. The entry itself does not
// see it.
func (s *store) set(key, value []byte) { s.changes = append(s.changes, Change{key, value}) }

// end commits the changes of an entry together with the meta value, all or none.
func (s *store) end(now Time, meta []byte) {
	s.tidy(now)
	for _, x := range s.used {
		if !x.dirty {
			continue
		}
		switch id, b := s.write(x, now); {
		case b == nil || x.now.Kept:
			s.recent.drop(id)
		case x.was == nil && x.now.Status == Pending: // a new id, so recent has no older record
			if len(s.fresh) == mostFresh {
				clear(s.fresh)
			}
			s.fresh[x.id] = x.now
		default:
			s.recent.put(id, b, x.now.Response)
		}
	}
	s.set([]byte{kindMeta}, meta)
	s.engine.Commit(s.changes, s.cleared...)
	clear(s.changes)
	clear(s.slots)
	for _, x := range s.used[:min(len(s.used), spareSlots-len(s.spare))] {
		*x = slot{}
		s.spare = append(s.spare, x)
	}
	clear(s.used)
	s.used = s.used[:0]
	s.changes, s.cleared, s.arena = s.changes[:0], s.cleared[:0], s.arena[:0]
}

// write buffers all engine changes for a changed record. It returns its id, and the
// packed record unless it was removed. Both are valid until the end of the entry.
func (s *store) write(x *slot, now Time) (id []byte, value packed) {
	timed := 1 + 8 + len(x.id) // length of the record's keys in the time indexes
	record := append(append(s.alloc(timed), kindRecord), x.id...)
	if was := x.was; was != nil {
		s.orders(was, nil, timed)
		if was.HasResponse && was.ExpiresAt > now && (x.now == nil || !x.now.HasResponse || x.now.ExpiresAt != was.ExpiresAt) {
			// As a span, because an engine removes those from its files.
			to := append(responseKey(s.alloc(timed+1), was), 0)
			s.cleared = append(s.cleared, Span{to[:timed], to})
		}
	}
	r := x.now
	if r == nil {
		s.set(record, nil)
		return record[1:], nil
	}
	s.room = pack(s.room[:0], r)
	value = s.clone(s.room)
	s.set(record, value)
	s.orders(r, s.removalValue(x), timed)
	if len(r.Response) > 0 && !sameResponse(x.was, r) {
		s.set(responseKey(s.alloc(timed), r), r.Response)
		s.expect(order{kindResponse, r.Namespace}, r.ExpiresAt)
	}
	if x.was == nil {
		hash := hashOf(record[1:])
		if s.absent != nil {
			s.absent.add(hash)
		}
		if s.filling != nil {
			s.filling.late = append(s.filling.late, hash)
		}
	}
	return record[1:], value
}

// removalValue returns what the removal index has for the record of x.
func (s *store) removalValue(x *slot) []byte {
	s.room = x.removal.append(s.room[:0])
	if x.toKeep {
		kept := keptForm(x.now)
		s.room = pack(s.room, &kept)
	}
	return s.clone(s.room)
}

// orders buffers the entries of r in the time indexes. If value is nil, it removes
// them. length is the length of their keys.
func (s *store) orders(r *Record, value []byte, length int) {
	if r.Kept {
		return
	}
	if r.Status != Pending {
		s.set(removalKey(s.alloc(length), r), value)
		if value != nil {
			s.expect(order{kindRemoval, r.Namespace}, r.RetainedUntil)
		}
		return
	}
	n := int64(-1)
	if value != nil {
		n, value = 1, []byte{}
	}
	s.set(byTime(s.alloc(length), kindPending, r, int64(uncertainFrom(r))), value)
	s.count(order{kindPending, r.Namespace}, uncertainFrom(r), n)
	if at, ok := lapse(r); ok {
		s.set(byTime(s.alloc(length), kindLapse, r, int64(at)), value)
		s.count(order{kindLapse, r.Namespace}, at, n)
	}
}

// alloc returns n bytes that are valid until the end of the entry.
func (s *store) alloc(n int) []byte {
	if cap(s.arena)-len(s.arena) < n {
		s.arena = make([]byte, 0, max(32<<10, n, min(2*cap(s.arena), 1<<20)))
	}
	from := len(s.arena)
	s.arena = s.arena[:from+n]
	return s.arena[from : from : from+n]
}

// clone returns a copy of b that is valid until the end of the entry.
func (s *store) clone(b []byte) []byte { return append(s.alloc(len(b)), b...) }

func appendID(b []byte, namespace, key string) []byte {
	b = append(b, namespace...)
	b = append(b, 0)
	return append(b, key...)
}

// splitID splits an id, or another key that begins with a namespace and a zero
// byte.
func splitID(id []byte) (namespace string, rest []byte) {
	n := bytes.IndexByte(id, 0)
	return string(id[:n]), id[n+1:]
}

func appendMoment(b []byte, at int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(at)) }

func readMoment(b []byte) (at int64, rest []byte) {
	return int64(binary.BigEndian.Uint64(b)), b[8:]
}

// byTime returns the key of r in an index over log time or lease time.
func byTime(b []byte, kind byte, r *Record, at int64) []byte {
	b = append(append(append(b, kind), r.Namespace...), 0)
	return append(appendMoment(b, at), r.Key...)
}

// splitTimed splits a key that byTime returned.
func splitTimed(id []byte) (namespace string, at int64, key []byte) {
	namespace, rest := splitID(id[1:])
	at, key = readMoment(rest)
	return namespace, at, key
}

func responseKey(b []byte, r *Record) []byte {
	return byTime(b, kindResponse, r, int64(r.ExpiresAt))
}

func removalKey(b []byte, r *Record) []byte {
	return byTime(b, kindRemoval, r, int64(r.RetainedUntil))
}

// uncertainFrom returns the lease time from which a pending r is uncertain.
func uncertainFrom(r *Record) LeaseTime {
	if r.Doubted() {
		return min(r.DoubtedLease, r.LeaseEnd)
	}
	return r.LeaseEnd
}

// lapse returns the lease time at which a pending claim made under onLeaseExpiry
// rerun is removed, if its namespace still says rerun then. Other claims are never
// removed.
func lapse(r *Record) (LeaseTime, bool) {
	return r.LeaseEnd.Add(r.TTL + r.Retention), r.RerunOnLeaseExpiry
}

// moments counts the claims in an index over lease time, by the second. An engine
// takes a while to drop deleted keys, and until then a scan must skip them. With
// these counts, a scan starts at the first claim that is left.
type moments map[int64]int64

// order is the index of one kind in a namespace.
type order struct {
	kind      byte
	namespace string
}

// span returns the span of the whole index.
func (o order) span() Span { return all(appendID([]byte{o.kind}, o.namespace, "")) }

// at returns the key at which time t starts in the index.
func (o order) at(t int64) []byte { return appendMoment(appendID([]byte{o.kind}, o.namespace, ""), t) }

// expect records that an index over log time has an entry at that time.
func (s *store) expect(o order, at Time) {
	if first, ok := s.firsts[o]; !ok || at < first {
		s.firsts[o] = at
	}
}

// first finds the first time in an index over log time, from the given time on. It
// does not see the changes of the present entry.
func (s *store) first(o order, from Time) {
	delete(s.firsts, o)
	s.engine.Scan(Span{o.at(int64(from)), o.span().To}, func(place, _ []byte) bool {
		_, at, _ := splitTimed(place)
		s.firsts[o] = Time(at)
		return false
	})
}

// count adds n claims, or removes them if n is negative, at a time of an index.
func (s *store) count(o order, at LeaseTime, n int64) {
	m, ok := s.claims[o]
	if !ok {
		m = moments{}
		s.claims[o] = m
	}
	in := int64(at) / second
	if m[in] += n; m[in] == 0 {
		delete(m, in)
	}
	if len(m) == 0 {
		delete(s.claims, o)
	}
}

// left returns the span of an index from its first remaining claim on.
func (s *store) left(o order) Span {
	span := o.span()
	m := s.claims[o]
	if len(m) == 0 {
		return Span{span.To, span.To}
	}
	first := int64(maxTime)
	for in := range m {
		first = min(first, in)
	}
	span.From = o.at(first * second)
	return span
}

// lapsed counts, by namespace, the claims that became uncertain between two times,
// which must be whole seconds.
func (s *store) lapsed(from, to LeaseTime) map[string]int64 {
	var n map[string]int64
	for o, in := range s.claims {
		if o.kind != kindPending {
			continue
		}
		if of := in.between(int64(from)/second, int64(to)/second); of > 0 {
			if n == nil {
				n = map[string]int64{}
			}
			n[o.namespace] = of
		}
	}
	return n
}

func (m moments) between(from, to int64) (n int64) {
	if to-from <= int64(len(m)) {
		for ; from < to; from++ {
			n += m[from]
		}
		return n
	}
	for at, of := range m {
		if from <= at && at < to {
			n += of
		}
	}
	return n
}

package fsm

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
)

// recordStore is the layer between a Machine and its Engine. It finds records with as few
// reads of the engine as it can, keeps the time indexes, and collects the changes of one log
// entry. Only the Machine and its helpers use it. It has no goroutine, and relies on the
// machine's lock: only cache and misses are changed without the write lock, and each is safe
// for concurrent use.
//
// A read (readRecord) asks the filter, which recognises most absent keys, then the cache, and
// then the engine. It sees the state after the last entry.
//
// While an entry is applied, loadStagedRecord puts each record that it uses into staged,
// with its value before the entry. Later commands of the entry see the changes there. All
// other writes go through bufferEngineChange, and the entry does not see them. Nor does a scan of
// the engine see any change of the entry.
//
// commitChangesOfLogEntry ends the entry. For each changed record it buffers the packed record, its
// response and its index entries (bufferRecordAndIndexChanges), and updates the filter and the cache. It
// commits everything in one batch, and then reuses staged, changes and arena.
//
// cache, newClaims, filter, misses, purgedUntil and firstTimes differ between replicas, because
// a restart changes them. They may save work, but no hashed state and no result may depend on
// them. The filter must know every record, because a key that it calls absent is granted.
type recordStore struct {
	engine      Engine
	cache       *recordCache
	newClaims   map[string]*Record // by id: some new claims, which are not in the cache; most are settled at once
	filter      *keyBloomFilter    // nil until it knows all records
	filterBuild *Filling
	misses      recentlyMissedKeyCache // used while filter is nil

	staged      map[string]*stagedRecord                 // by id: the records that the entry has used; nil: removed unread
	used        []*stagedRecord                          // those that are not nil, in order
	spare       []*stagedRecord                          // empty ones, from earlier entries
	changes     []Change                                 // of everything except records
	cleared     []Span                                   // ranges that the entry deletes, before its changes
	forgotten   []Span                                   // for a ForgettingEngine
	purgedUntil Time                                     // responses whose ttl ended by then are removed
	claims      map[timeIndexID]claimCountsByLeaseSecond // how many pending claims there are in each index over lease time
	firstTimes  map[timeIndexID]Time                     // for each index over log time, a time before which it is empty
	buf         []byte
	arena       []byte // memory for the keys and small values of an entry
}

// stagedRecord is a record that the present log entry has read or changed.
type stagedRecord struct {
	id       string
	was, now *Record           // before the entry, and now; nil: absent
	removal  removalIndexEntry // the index entry of the field now
	dirty    bool
	toKeep   bool   // under the present policy a sweep would keep the record for ever
	stored   Record // what was points to; it is reused, so only copies may leave the entry
}

// maxNewClaims limits recordStore.newClaims. A claim that is not there is read like any record.
const maxNewClaims = 4096

// maxSpareStaged is how many empty staged records are kept for the next entry.
const maxSpareStaged = 1024

func newRecordStore(e Engine) *recordStore {
	return &recordStore{
		engine:     e,
		cache:      newRecordCache(),
		newClaims:  map[string]*Record{},
		staged:     map[string]*stagedRecord{},
		claims:     map[timeIndexID]claimCountsByLeaseSecond{},
		firstTimes: map[timeIndexID]Time{},
	}
}

// readWithResponse reads a record with its response.
func (s *recordStore) readWithResponse(namespace, key string) *Record {
	return s.readRecord(namespace, key, true)
}

// readRecord reads a record. Unless whole is set, it has its response only if that was in
// memory. It is safe for concurrent use.
func (s *recordStore) readRecord(namespace, key string, whole bool) *Record {
	var buf [256 + 64]byte
	id := appendRecordID(buf[:0], namespace, key)
	b := s.loadPacked(id)
	if b == nil {
		return nil
	}
	r := unpackRecord(b, namespace, key)
	if whole && r.HasResponse && r.Response == nil {
		// Clipped, because other readers share b.
		if both, ok := s.engine.Get(responseEngineKey(nil, r), slices.Clip(b)); ok {
			r.Response = slices.Clip(both[len(b):])
			s.cache.put(id, b, r.Response)
		}
	}
	return r
}

// loadPacked returns a packed record, or nil: from memory if it was used lately, and otherwise from
// the engine, unless the filter says that there is none. Its response follows only if
// that was in memory.
func (s *recordStore) loadPacked(id []byte) packedRecord {
	if s.filter != nil && !s.filter.mayContain(xxh64(id)) {
		return nil
	}
	if b, ok := s.cache.get(id); ok {
		return b
	}
	b, ok := getPackedRecord(s.engine, id, s.filter != nil)
	if !ok {
		return nil
	}
	s.cache.put(id, b, nil)
	return b
}

// getPackedRecord reads a packed record from an engine. filtered means that the filter for absent
// keys has passed it. Otherwise it is probably a new key.
func getPackedRecord(src Source, id []byte, filtered bool) (packedRecord, bool) {
	key := append([]byte{kindRecord}, id...)
	if sparing, ok := src.(FilteringSource); ok && !filtered {
		return sparing.GetUnlikely(key, nil)
	}
	return src.Get(key, nil)
}

// readStoredResponse returns the response of r, or false if it was removed after its ttl.
func readStoredResponse(src Source, r *Record) ([]byte, bool) {
	var buf [256 + 80]byte
	response, ok := src.Get(responseEngineKey(buf[:0], r), nil)
	return response, ok
}

// loadStagedRecord returns the record of key as the entry sees it.
func (s *recordStore) loadStagedRecord(namespace, key string) *stagedRecord {
	s.buf = appendRecordID(s.buf[:0], namespace, key)
	x, removed := s.staged[string(s.buf)]
	if x != nil {
		return x
	}
	x = s.newStagedRecord(string(s.buf))
	var b packedRecord
	if r := s.newClaims[x.id]; r != nil {
		delete(s.newClaims, x.id)
		x.was, x.now = r, r
	} else if !removed {
		b = s.loadPacked(s.buf)
	}
	if b != nil {
		unpackRecordInto(&x.stored, b, namespace, key)
		x.was, x.now = &x.stored, &x.stored
	}
	return x
}

// newStagedRecord adds an empty staged record to those of the entry.
func (s *recordStore) newStagedRecord(id string) (x *stagedRecord) {
	if n := len(s.spare); n > 0 {
		x, s.spare = s.spare[n-1], s.spare[:n-1]
	} else {
		x = new(stagedRecord)
	}
	x.id = id
	s.staged[x.id] = x
	s.used = append(s.used, x)
	return x
}

// isStagedByCurrentEntry reports whether the entry has used a record.
func (s *recordStore) isStagedByCurrentEntry(namespace string, key []byte) bool {
	s.buf = append(append(append(s.buf[:0], namespace...), 0), key...)
	_, ok := s.staged[string(s.buf)]
	return ok
}

// removeWithoutReading removes a record without reading it. Its entry in the removal index is
// left to the caller.
func (s *recordStore) removeWithoutReading(namespace string, key []byte) {
	record := append(appendRecordID(append(s.allocInArena(2+len(namespace)+len(key)), kindRecord), namespace, ""), key...)
	id := record[1:]
	s.staged[string(id)] = nil
	s.bufferEngineChange(record, nil)
	s.cache.drop(id)
}

// replaceWithoutReading stores a kept record without reading the one that it replaces, which the
// entry must not have used. The old entry in the removal index is left to the caller.
func (s *recordStore) replaceWithoutReading(kept *Record) *stagedRecord {
	s.buf = appendRecordID(s.buf[:0], kept.Namespace, kept.Key)
	x := s.newStagedRecord(string(s.buf))
	x.was, x.now, x.dirty = kept, kept, true // neither has anything else that bufferRecordAndIndexChanges would remove
	return x
}

// removeNamespace removes all records of a namespace, and what belongs to them, as
// ranges. So the time does not depend on their number. The entry must not use any
// of them afterwards.
func (s *recordStore) removeNamespace(namespace string) {
	for _, kind := range []byte{kindRecord, kindResponse, kindRemoval, kindPending, kindLapse, kindExpiring, kindFingerprint} {
		o := timeIndexID{kind, namespace}
		span := o.span()
		s.cleared = append(s.cleared, span)
		s.changes = slices.DeleteFunc(s.changes, func(c Change) bool {
			return bytes.Compare(span.From, c.Key) <= 0 && bytes.Compare(c.Key, span.To) < 0
		})
		delete(s.claims, o)
		delete(s.firstTimes, o)
	}
	s.used = slices.DeleteFunc(s.used, func(x *stagedRecord) bool { return strings.HasPrefix(x.id, namespace+"\x00") })
	maps.DeleteFunc(s.staged, func(id string, _ *stagedRecord) bool { return strings.HasPrefix(id, namespace+"\x00") })
}

// bufferEngineChange buffers a change of something other than a record. The entry itself does not
// see it.
func (s *recordStore) bufferEngineChange(key, value []byte) {
	s.changes = append(s.changes, Change{key, value})
}

// commitChangesOfLogEntry commits the changes of an entry together with the meta value, all or none.
func (s *recordStore) commitChangesOfLogEntry(now Time, meta []byte) {
	s.purgeExpiredResponses(now)
	for _, x := range s.used {
		if !x.dirty {
			continue
		}
		switch id, b := s.bufferRecordAndIndexChanges(x, now); {
		case b == nil || x.now.Kept:
			s.cache.drop(id)
		case x.was == nil && x.now.Status == Pending: // a new id, so the cache has no older record
			if len(s.newClaims) == maxNewClaims {
				clear(s.newClaims)
			}
			s.newClaims[x.id] = x.now
		default:
			s.cache.put(id, b, x.now.Response)
		}
	}

	s.bufferEngineChange([]byte{kindMeta}, meta)
	s.engine.Commit(s.changes, s.cleared...)
	if len(s.forgotten) > 0 {
		s.markForgottenSpans()
	}

	clear(s.changes)
	clear(s.staged)
	for _, x := range s.used[:min(len(s.used), maxSpareStaged-len(s.spare))] {
		*x = stagedRecord{}
		s.spare = append(s.spare, x)
	}
	clear(s.used)
	s.used = s.used[:0]
	s.changes, s.cleared, s.arena = s.changes[:0], s.cleared[:0], s.arena[:0]
}

// bufferRecordAndIndexChanges buffers all engine changes for a changed record. It returns its id, and the
// packed record unless it was removed. Both are valid until the end of the entry.
func (s *recordStore) bufferRecordAndIndexChanges(x *stagedRecord, now Time) (id []byte, value packedRecord) {
	indexKeyLen := 1 + 8 + len(x.id) // length of the record's keys in the time indexes
	record := append(append(s.allocInArena(indexKeyLen), kindRecord), x.id...)
	if was := x.was; was != nil {
		s.updateTimeIndexes(was, nil, indexKeyLen)
		if was.HasResponse && was.ExpiresAt > now && (x.now == nil || !x.now.HasResponse || x.now.ExpiresAt != was.ExpiresAt) {
			// As a span, because an engine removes those from its files.
			to := append(responseEngineKey(s.allocInArena(indexKeyLen+1), was), 0)
			s.cleared = append(s.cleared, Span{to[:indexKeyLen], to})
		}
	}

	r := x.now
	if r == nil {
		s.bufferEngineChange(record, nil)
		return record[1:], nil
	}

	s.buf = packRecord(s.buf[:0], r)
	value = s.copyToArena(s.buf)
	s.bufferEngineChange(record, value)
	s.updateTimeIndexes(r, s.encodeRemovalEntry(x), indexKeyLen)
	if len(r.Response) > 0 && !isSameResponse(x.was, r) {
		s.bufferEngineChange(responseEngineKey(s.allocInArena(indexKeyLen), r), r.Response)
		s.lowerEarliestTimeInIndex(timeIndexID{kindResponse, r.Namespace}, r.ExpiresAt)
	}

	if x.was == nil {
		hash := xxh64(record[1:])
		if s.filter != nil {
			s.filter.add(hash)
		}
		if s.filterBuild != nil {
			s.filterBuild.late = append(s.filterBuild.late, hash)
		}
	}
	return record[1:], value
}

// encodeRemovalEntry returns what the removal index has for the record of x.
func (s *recordStore) encodeRemovalEntry(x *stagedRecord) []byte {
	s.buf = x.removal.appendEncoded(s.buf[:0])
	if x.toKeep {
		kept := shrinkToKeepForever(x.now)
		s.buf = packRecord(s.buf, &kept)
	}
	return s.copyToArena(s.buf)
}

// updateTimeIndexes buffers the entries of r in the time indexes. If value is nil, it removes
// them. length is the length of their keys.
func (s *recordStore) updateTimeIndexes(r *Record, value []byte, length int) {
	if r.Kept {
		return
	}
	if r.Status != Pending {
		s.bufferEngineChange(removalIndexKey(s.allocInArena(length), r), value)
		if value != nil {
			s.lowerEarliestTimeInIndex(timeIndexID{kindRemoval, r.Namespace}, r.RetainedUntil)
		}
		return
	}
	n := int64(-1)
	if value != nil {
		n, value = 1, []byte{}
	}
	s.bufferEngineChange(appendTimeIndexKey(s.allocInArena(length), kindPending, r, int64(uncertainFromLeaseTime(r))), value)
	s.addClaimsAtLeaseSecond(timeIndexID{kindPending, r.Namespace}, uncertainFromLeaseTime(r), n)
	if at, ok := rerunnableClaimRemovalTime(r); ok {
		s.bufferEngineChange(appendTimeIndexKey(s.allocInArena(length), kindLapse, r, int64(at)), value)
		s.addClaimsAtLeaseSecond(timeIndexID{kindLapse, r.Namespace}, at, n)
	}
}

// allocInArena returns n bytes that are valid until the end of the entry.
func (s *recordStore) allocInArena(n int) []byte {
	if cap(s.arena)-len(s.arena) < n {
		s.arena = make([]byte, 0, max(32<<10, n, min(2*cap(s.arena), 1<<20)))
	}
	from := len(s.arena)
	s.arena = s.arena[:from+n]
	return s.arena[from : from : from+n]
}

// copyToArena returns a copy of b that is valid until the end of the entry.
func (s *recordStore) copyToArena(b []byte) []byte { return append(s.allocInArena(len(b)), b...) }

func appendRecordID(b []byte, namespace, key string) []byte {
	b = append(b, namespace...)
	b = append(b, 0)
	return append(b, key...)
}

// splitRecordID splits an id, or another key that begins with a namespace and a zero
// byte.
func splitRecordID(id []byte) (namespace string, rest []byte) {
	n := bytes.IndexByte(id, 0)
	return string(id[:n]), id[n+1:]
}

func appendBigEndianInt(b []byte, at int64) []byte {
	return binary.BigEndian.AppendUint64(b, uint64(at))
}

func readBigEndianInt(b []byte) (at int64, rest []byte) {
	return int64(binary.BigEndian.Uint64(b)), b[8:]
}

// appendTimeIndexKey returns the key of r in an index over log time or lease time.
func appendTimeIndexKey(b []byte, kind byte, r *Record, at int64) []byte {
	b = append(append(append(b, kind), r.Namespace...), 0)
	return append(appendBigEndianInt(b, at), r.Key...)
}

// splitTimeIndexKey splits a key that appendTimeIndexKey returned.
func splitTimeIndexKey(id []byte) (namespace string, at int64, key []byte) {
	namespace, rest := splitRecordID(id[1:])
	at, key = readBigEndianInt(rest)
	return namespace, at, key
}

func responseEngineKey(b []byte, r *Record) []byte {
	return appendTimeIndexKey(b, kindResponse, r, int64(r.ExpiresAt))
}

func removalIndexKey(b []byte, r *Record) []byte {
	return appendTimeIndexKey(b, kindRemoval, r, int64(r.RetainedUntil))
}

// uncertainFromLeaseTime returns the lease time from which a pending r is uncertain.
func uncertainFromLeaseTime(r *Record) LeaseTime {
	if r.Doubted() {
		return min(r.DoubtedLease, r.LeaseEnd)
	}
	return r.LeaseEnd
}

// rerunnableClaimRemovalTime returns the lease time at which a pending claim made under onLeaseExpiry
// rerun is removed, if its namespace still says rerun then. Other claims are never
// removed.
func rerunnableClaimRemovalTime(r *Record) (LeaseTime, bool) {
	return r.LeaseEnd.Add(r.TTL + r.Retention), r.RerunOnLeaseExpiry
}

// claimCountsByLeaseSecond counts the claims in an index over lease time, by the second. An engine
// takes a while to drop deleted keys, and until then a scan must skip them. With
// these counts, a scan starts at the first claim that is left.
type claimCountsByLeaseSecond map[int64]int64

// timeIndexID names one namespace's keys of one kind, which are ordered by time.
type timeIndexID struct {
	kind      byte
	namespace string
}

// span returns the span of the whole index.
func (index timeIndexID) span() Span {
	return prefixSpan(appendRecordID([]byte{index.kind}, index.namespace, ""))
}

// keyAtTime returns the key at which time t starts in the index.
func (index timeIndexID) keyAtTime(t int64) []byte {
	return appendBigEndianInt(appendRecordID([]byte{index.kind}, index.namespace, ""), t)
}

// lowerEarliestTimeInIndex records in firstTimes that an index over log time has an entry at that
// time.
func (s *recordStore) lowerEarliestTimeInIndex(o timeIndexID, at Time) {
	if first, ok := s.firstTimes[o]; !ok || at < first {
		s.firstTimes[o] = at
	}
}

// reloadEarliestTimeInIndex finds the first time in an index over log time, from the given time on. It
// does not see the changes of the present entry.
func (s *recordStore) reloadEarliestTimeInIndex(o timeIndexID, from Time) {
	delete(s.firstTimes, o)
	s.engine.Scan(Span{o.keyAtTime(int64(from)), o.span().To}, func(indexKey, _ []byte) bool {
		_, at, _ := splitTimeIndexKey(indexKey)
		s.firstTimes[o] = Time(at)
		return false
	})
}

// addClaimsAtLeaseSecond adds n claims, or removes them if n is negative, at a time of an index.
func (s *recordStore) addClaimsAtLeaseSecond(o timeIndexID, at LeaseTime, n int64) {
	m, ok := s.claims[o]
	if !ok {
		m = claimCountsByLeaseSecond{}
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

// spanFromFirstLiveClaim returns the span of an index from its first remaining claim on.
func (s *recordStore) spanFromFirstLiveClaim(o timeIndexID) Span {
	span := o.span()
	m := s.claims[o]
	if len(m) == 0 {
		return Span{span.To, span.To}
	}
	first := int64(maxTime)
	for in := range m {
		first = min(first, in)
	}
	span.From = o.keyAtTime(first * second)
	return span
}

// countNewlyUncertain counts, by namespace, the claims that became uncertain between two times,
// which must be whole seconds.
func (s *recordStore) countNewlyUncertain(from, to LeaseTime) map[string]int64 {
	var n map[string]int64
	for o, in := range s.claims {
		if o.kind != kindPending {
			continue
		}
		if of := in.sumBetween(int64(from)/second, int64(to)/second); of > 0 {
			if n == nil {
				n = map[string]int64{}
			}
			n[o.namespace] = of
		}
	}
	return n
}

func (c claimCountsByLeaseSecond) sumBetween(from, to int64) (n int64) {
	if to-from <= int64(len(c)) {
		for ; from < to; from++ {
			n += c[from]
		}
		return n
	}
	for at, of := range c {
		if from <= at && at < to {
			n += of
		}
	}
	return n
}

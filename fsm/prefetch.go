package fsm

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/onced/onced/fsm/fsmpb"
)

// Old records are on the disk, and whoever reads one with the machine's lock makes
// everybody wait for that disk. So a caller first asks the machine what it would read,
// releases the lock, and does those reads. They change only the engine's caches and the hints of
// recentlyMissedKeyCache. So no result can depend on them, and they may be wrong, late or left out.

// ColdRead reads something that is not in the machine's memory, and drops it. It returns the
// reads that follow from what it found. It needs no lock, and may run beside others.
type ColdRead func(Source) []ColdRead

// ColdReads returns the reads for deciding commands, and for at most so many bytes of their
// responses. Like the other methods of this file, it does not read the engine itself.
func (m *Machine) ColdReads(cmds []*Command, responseBytes int) []ColdRead {
	reads, _ := m.CountedColdReads(cmds, responseBytes)
	return reads
}

// CountedColdReads is ColdReads. The reads add the records that they find to found, which is nil
// if there are no reads.
func (m *Machine) CountedColdReads(cmds []*Command, responseBytes int) (reads []ColdRead, found *atomic.Int64) {
	p := prefetchPlanner{m: m, responseBytes: responseBytes}
	for _, c := range cmds {
		p.planReadsForCommand(c)
	}
	return p.reads, p.found
}

// ColdReadsOfEntry is ColdReads with what the passing of time makes an entry read.
func (m *Machine) ColdReadsOfEntry(e *Entry, responseBytes int) []ColdRead {
	p := prefetchPlanner{m: m, responseBytes: responseBytes, entry: Moment{Time(e.GetTimeUs()), LeaseTime(e.GetLeaseTimeUs())}}
	for _, c := range e.GetCommands() {
		p.planReadsForCommand(c)
	}
	p.planReadsForResponsePurge()
	p.planEndedLeaseReads()
	return p.reads
}

// ColdReadsOfRecord returns the reads of Record and WithResponse.
func (m *Machine) ColdReadsOfRecord(namespace, key string) []ColdRead {
	p := prefetchPlanner{m: m, responseBytes: frameMax}
	p.planRecordRead(namespace, key, true)
	return p.reads
}

// ColdReadsOfFind returns the reads of one call of Find.
func (m *Machine) ColdReadsOfFind(after, key string) []ColdRead {
	p := prefetchPlanner{m: m, responseBytes: frameMax}
	m.visitLiveNamespacesAfter(after, findStep, func(ns *Namespace) { p.planRecordRead(ns.Name, key, true) })
	return p.reads
}

// ColdReads returns the reads of the next Step.
func (c *Census) ColdReads(m *Machine) []ColdRead {
	p := prefetchPlanner{m: m}
	left := newAtomicBudget(maxRedriveClaimsRead + maxOtherClaimsRead)
	m.visitLiveNamespacesAfter(c.after, censusStep, func(ns *Namespace) {
		o := timeIndexID{kindPending, ns.Name}
		p.planClaimReadsInSpan(Span{m.store.spanFromFirstLiveClaim(o).From, o.keyAtTime(int64(c.now.Lease) + 1)}, left)
	})
	return p.reads
}

// visitLiveNamespacesAfter visits up to most live namespaces that follow the one named.
func (m *Machine) visitLiveNamespacesAfter(after string, most int, visit func(*Namespace)) {
	m.sortedNamespaces.Ascend(&Namespace{Name: after}, func(ns *Namespace) bool {
		if !ns.Retired && ns.Name != after {
			visit(ns)
			most--
		}
		return most > 0
	})
}

// prefetchPlanner collects the ColdReads that commands will need. It allocates nothing while all
// records are in memory.
type prefetchPlanner struct {
	m             *Machine
	entry         Moment // zero: the commands are in no entry yet
	responseBytes int

	reads     []ColdRead
	responses *atomic.Int64 // what is left of responseBytes; nil until a read needs it
	found     *atomic.Int64 // records; nil until there is a read
}

func newAtomicBudget(n int) *atomic.Int64 {
	left := new(atomic.Int64)
	left.Store(int64(n))
	return left
}

func (p *prefetchPlanner) logTime() Time { return max(p.m.now, min(p.entry.Time, maxTime)) }

func (p *prefetchPlanner) leaseTime() LeaseTime {
	return max(p.m.lease, min(p.entry.Lease, LeaseTime(maxTime)))
}

func (p *prefetchPlanner) planReadsForCommand(c *Command) {
	namespace := c.GetNamespace()
	p.planRecordRead(namespace, c.GetKey(), true)
	if c.GetFingerprint() != "" {
		p.planFingerprintRead(namespace, c.Fingerprint)
	}
	for _, name := range c.GetFormerKeys() {
		if c.Fingerprint != "" {
			p.planFingerprintRead(namespace, name)
		} else {
			p.planRecordRead(namespace, name, true)
		}
	}
	for _, s := range c.GetSettlements() {
		p.planRecordRead(namespace, s.GetKey(), false)
	}
	for _, count := range c.GetReplays().GetCounts() {
		p.planRecordRead(count.GetNamespace(), count.GetKey(), false)
	}
	if c.GetOp() == fsmpb.Op_OP_SWEEP {
		p.planReadsForSweep(c)
	}
	if c.GetOp() == fsmpb.Op_OP_FORGET && c.Key == "" {
		p.planReadsOfRecordsFrom(namespace, c.FromKey, recordLimitOf(c))
	}
}

// planReadsOfRecordsFrom plans what visitRecordsFrom reads.
func (p *prefetchPlanner) planReadsOfRecordsFrom(namespace, from string, most int) {
	p.reads = append(p.reads, func(src Source) []ColdRead {
		src.Scan(spanOfRecordsFrom(namespace, from), func(_, _ []byte) bool {
			most--
			return most >= 0
		})
		return nil
	})
}

// newRecordPrefetcher returns what the reads of records need to know once the lock is released.
func (p *prefetchPlanner) newRecordPrefetcher(withResponse bool) recordPrefetcher {
	if p.found == nil {
		p.found = new(atomic.Int64)
	}
	r := recordPrefetcher{now: p.logTime(), found: p.found}
	if !p.m.HasFilter() {
		r.misses = &p.m.store.misses
	}
	if withResponse {
		if p.responses == nil {
			p.responses = newAtomicBudget(p.responseBytes)
		}
		r.responses = p.responses
	}
	return r
}

func (p *prefetchPlanner) planRecordRead(namespace, key string, withResponse bool) {
	if key == "" {
		return
	}
	s := p.m.store
	var buf [256 + 64]byte
	id := appendRecordID(buf[:0], namespace, key)
	if s.filter != nil && !s.filter.mayContain(xxh64(id)) || s.newClaims[string(id)] != nil {
		return
	}
	b, whole, cached := s.cache.getWithResponseFlag(id)
	switch {
	case !cached && s.filter == nil && s.misses.has(id):
	case !cached:
		p.reads = append(p.reads, p.newRecordPrefetcher(withResponse).newRecordRead(namespace, key))
	case withResponse && !whole && binary.LittleEndian.Uint16(b)&flagHasResponse != 0:
		p.reads = append(p.reads, p.newRecordPrefetcher(true).newResponseReads(unpackRecord(b, namespace, key))...)
	}
}

func (p *prefetchPlanner) planFingerprintRead(namespace, text string) {
	reader := p.newRecordPrefetcher(true)
	p.reads = append(p.reads, func(src Source) []ColdRead {
		key, ok := src.Get(appendRecordID([]byte{kindFingerprint}, namespace, text), nil)
		if !ok {
			return nil
		}
		return []ColdRead{reader.newRecordRead(namespace, string(key))}
	})
	p.planRecordRead(namespace, fingerprintKeyForMinute(text, p.logTime()), true)
}

func (p *prefetchPlanner) planReadsForSweep(c *Command) {
	now, left := p.logTime(), newAtomicBudget(recordLimitOf(c))
	if nsc := p.m.firstNamespaceWithKeptBytesToUncount(); nsc != nil {
		p.planReadsOfRecordsFrom(nsc.ns.Name, nsc.ns.keptFreeBelow, recordLimitOf(c))
	}
	for o, first := range p.m.store.firstTimes {
		if o.kind == kindRemoval && first <= now {
			p.reads = append(p.reads, p.newRecordPrefetcher(false).newRemovalIndexRead(
				Span{o.keyAtTime(int64(first)), o.span().To}, p.m.namespaces[o.namespace].ns, left))
		}
	}
	for o := range p.m.store.claims {
		if o.kind == kindLapse {
			p.planClaimReadsInSpan(Span{p.m.store.spanFromFirstLiveClaim(o).From, o.keyAtTime(int64(p.leaseTime()) + 1)}, left)
		}
	}
}

// planReadsForResponsePurge plans what purgeExpiredResponses reads: the first response that stays, in
// each namespace that loses some.
func (p *prefetchPlanner) planReadsForResponsePurge() {
	now := p.logTime() - p.logTime()%purgeEvery
	if now <= p.m.store.purgedUntil {
		return
	}
	for o, first := range p.m.store.firstTimes {
		if o.kind == kindResponse && first <= now {
			p.reads = append(p.reads, func(src Source) []ColdRead {
				src.Scan(Span{o.keyAtTime(int64(now) + 1), o.span().To}, func(_, _ []byte) bool { return false })
				return nil
			})
		}
	}
}

// planEndedLeaseReads plans what Lapsed reads after the entry.
func (p *prefetchPlanner) planEndedLeaseReads() {
	from, to := p.m.lease/second*second, p.leaseTime()/second*second
	if from == to {
		return
	}
	left := newAtomicBudget(maxOtherClaimsRead)
	for name := range p.m.countNewlyUncertain(from, to) {
		o := timeIndexID{kindPending, name}
		p.planClaimReadsInSpan(Span{o.keyAtTime(int64(from)), o.keyAtTime(int64(to))}, left)
	}
}

// planClaimReadsInSpan plans the reads of the records in a span of an index over lease time.
func (p *prefetchPlanner) planClaimReadsInSpan(span Span, left *atomic.Int64) {
	if string(span.From) >= string(span.To) {
		return
	}
	reader := p.newRecordPrefetcher(false)
	p.reads = append(p.reads, func(src Source) (next []ColdRead) {
		src.Scan(span, func(indexKey, _ []byte) bool {
			namespace, _, key := splitTimeIndexKey(indexKey)
			next = append(next, reader.newRecordRead(namespace, string(key)))
			return left.Add(-1) > 0
		})
		return next
	})
}

// recordPrefetcher makes the ColdReads of records. It has a copy of what they need of the
// machine, because they run without its lock.
type recordPrefetcher struct {
	misses    *recentlyMissedKeyCache // nil: the machine's filter has passed the key; see getPackedRecord
	found     *atomic.Int64
	now       Time
	responses *atomic.Int64 // bytes that may still be read; nil: no response is needed
}

func (p recordPrefetcher) newRecordRead(namespace, key string) ColdRead {
	return func(src Source) []ColdRead {
		id := appendRecordID(nil, namespace, key)
		b, ok := getPackedRecord(src, id, p.misses == nil)
		if !ok {
			if p.misses != nil {
				p.misses.add(id)
			}
			return nil
		}
		p.found.Add(1)
		r := unpackRecord(b, namespace, key)
		if r.Fingerprint != "" {
			src.Get(appendRecordID([]byte{kindFingerprint}, namespace, r.Fingerprint), nil)
		}
		return p.newResponseReads(r)
	}
}

func (p recordPrefetcher) newResponseReads(r *Record) []ColdRead {
	if p.responses == nil || !r.LacksResponse(p.now) {
		return nil
	}
	if r.ResponseSize > smallResponse && p.responses.Add(-r.ResponseSize) < 0 {
		return nil
	}
	return []ColdRead{func(src Source) []ColdRead {
		readStoredResponse(src, r)
		return nil
	}}
}

// newRemovalIndexRead returns the read of what is due in the removal index. A sweep also needs
// the counts of the minutes in which the outcomes ended, the records that a fingerprint may
// point to, those that it may extend, and those that it keeps without a prepared form.
func (p recordPrefetcher) newRemovalIndexRead(span Span, ns *Namespace, left *atomic.Int64) ColdRead {
	return func(src Source) (next []ColdRead) {
		var last Time
		src.Scan(span, func(indexKey, value []byte) bool {
			namespace, due, key := splitTimeIndexKey(indexKey)
			if Time(due) > p.now {
				return false
			}
			x, prepared := decodeRemovalAndKeptRecord(value)
			if x.fingerprint || ns.mayBeRetainedAt(&x, p.now) || ns.Policy.keepsStatusForever(x.status) && len(prepared) == 0 {
				next = append(next, p.newRecordRead(namespace, string(key)))
			}
			if at := x.expires / minute; at != last && isCommittedOrFailed(x.status) {
				last = at
				next = append(next, func(src Source) []ColdRead {
					readOutcomeCounts(src, timeIndexID{kindExpiring, namespace}.keyAtTime(int64(at)))
					return nil
				})
			}
			return left.Add(-1) > 0
		})
		return next
	}
}

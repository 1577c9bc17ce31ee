package fsm

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/onced/onced/fsm/fsmpb"
)

// Old records are on the disk, and whoever reads one with the machine's lock makes
// everybody wait for that disk. So a caller first asks the machine what it would read,
// releases the lock, and does those reads. They change only the engine's caches and the hints of
// probablyNew. So no result can depend on them, and they may be wrong, late or left out.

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
	p := coldPlan{m: m, responseBytes: responseBytes}
	for _, c := range cmds {
		p.command(c)
	}
	return p.reads, p.found
}

// ColdReadsOfEntry is ColdReads with what the passing of time makes an entry read.
func (m *Machine) ColdReadsOfEntry(e *Entry, responseBytes int) []ColdRead {
	p := coldPlan{m: m, responseBytes: responseBytes, entry: Moment{Time(e.GetTimeUs()), LeaseTime(e.GetLeaseTimeUs())}}
	for _, c := range e.GetCommands() {
		p.command(c)
	}
	p.nextResponses()
	p.endedLeases()
	return p.reads
}

// ColdReadsOfRecord returns the reads of Record and WithResponse.
func (m *Machine) ColdReadsOfRecord(namespace, key string) []ColdRead {
	p := coldPlan{m: m, responseBytes: frameMax}
	p.record(namespace, key, true)
	return p.reads
}

// ColdReadsOfFind returns the reads of one call of Find.
func (m *Machine) ColdReadsOfFind(after, key string) []ColdRead {
	p := coldPlan{m: m, responseBytes: frameMax}
	m.liveAfter(after, findStep, func(ns *Namespace) { p.record(ns.Name, key, true) })
	return p.reads
}

// ColdReads returns the reads of the next Step.
func (c *Census) ColdReads(m *Machine) []ColdRead {
	p := coldPlan{m: m}
	left := budgetOf(mostEffects + mostOthers)
	m.liveAfter(c.after, censusStep, func(ns *Namespace) {
		o := order{kindPending, ns.Name}
		p.claims(Span{m.store.left(o).From, o.at(int64(c.now.Lease) + 1)}, left)
	})
	return p.reads
}

// liveAfter visits up to most live namespaces that follow the one named.
func (m *Machine) liveAfter(after string, most int, visit func(*Namespace)) {
	m.names.Ascend(&Namespace{Name: after}, func(ns *Namespace) bool {
		if !ns.Retired && ns.Name != after {
			visit(ns)
			most--
		}
		return most > 0
	})
}

// coldPlan collects reads. It allocates nothing while all records are in memory.
type coldPlan struct {
	m             *Machine
	entry         Moment // zero: the commands are in no entry yet
	responseBytes int

	reads     []ColdRead
	responses *atomic.Int64 // what is left of responseBytes; nil until a read needs it
	found     *atomic.Int64 // records; nil until there is a read
}

func budgetOf(n int) *atomic.Int64 {
	left := new(atomic.Int64)
	left.Store(int64(n))
	return left
}

func (p *coldPlan) now() Time { return max(p.m.now, min(p.entry.Time, maxTime)) }

func (p *coldPlan) lease() LeaseTime { return max(p.m.lease, min(p.entry.Lease, LeaseTime(maxTime))) }

func (p *coldPlan) command(c *Command) {
	namespace := c.GetNamespace()
	p.record(namespace, c.GetKey(), true)
	if c.GetFingerprint() != "" {
		p.fingerprint(namespace, c.Fingerprint)
	}
	for _, name := range c.GetFormerKeys() {
		if c.Fingerprint != "" {
			p.fingerprint(namespace, name)
		} else {
			p.record(namespace, name, true)
		}
	}
	for _, s := range c.GetSettlements() {
		p.record(namespace, s.GetKey(), false)
	}
	for _, count := range c.GetReplays().GetCounts() {
		p.record(count.GetNamespace(), count.GetKey(), false)
	}
	if c.GetOp() == fsmpb.Op_OP_SWEEP {
		p.sweep(c)
	}
}

// reader returns what the reads of records need to know once the lock is released.
func (p *coldPlan) reader(withResponse bool) coldReader {
	if p.found == nil {
		p.found = new(atomic.Int64)
	}
	r := coldReader{now: p.now(), found: p.found}
	if !p.m.HasFilter() {
		r.unfound = &p.m.store.unfound
	}
	if withResponse {
		if p.responses == nil {
			p.responses = budgetOf(p.responseBytes)
		}
		r.responses = p.responses
	}
	return r
}

func (p *coldPlan) record(namespace, key string, withResponse bool) {
	if key == "" {
		return
	}
	s := p.m.store
	var room [256 + 64]byte
	id := appendID(room[:0], namespace, key)
	if s.absent != nil && !s.absent.has(hashOf(id)) || s.fresh[string(id)] != nil {
		return
	}
	b, whole, cached := s.recent.lookup(id)
	switch {
	case !cached && s.absent == nil && s.unfound.has(id):
	case !cached:
		p.reads = append(p.reads, p.reader(withResponse).record(namespace, key))
	case withResponse && !whole && binary.LittleEndian.Uint16(b)&flagHasResponse != 0:
		p.reads = append(p.reads, p.reader(true).response(unpack(b, namespace, key))...)
	}
}

func (p *coldPlan) fingerprint(namespace, text string) {
	reader := p.reader(true)
	p.reads = append(p.reads, func(src Source) []ColdRead {
		key, ok := src.Get(appendID([]byte{kindFingerprint}, namespace, text), nil)
		if !ok {
			return nil
		}
		return []ColdRead{reader.record(namespace, string(key))}
	})
	p.record(namespace, keyOfMinute(text, p.now()), true)
}

func (p *coldPlan) sweep(c *Command) {
	limit := int(min(c.Limit, MaxSweep))
	if limit == 0 {
		limit = DefaultSweepLimit
	}
	now, left := p.now(), budgetOf(limit)
	for o, first := range p.m.store.firsts {
		if o.kind == kindRemoval && first <= now {
			policy := &p.m.spaces[o.namespace].ns.Policy
			p.reads = append(p.reads, p.reader(false).removals(Span{o.at(int64(first)), o.span().To}, policy, left))
		}
	}
	for o := range p.m.store.claims {
		if o.kind == kindLapse {
			p.claims(Span{p.m.store.left(o).From, o.at(int64(p.lease()) + 1)}, left)
		}
	}
}

// nextResponses plans what store.tidy reads: the first response that stays, in each
// namespace that loses some.
func (p *coldPlan) nextResponses() {
	now := p.now() - p.now()%tidyEvery
	if now <= p.m.store.tidied {
		return
	}
	for o, first := range p.m.store.firsts {
		if o.kind == kindResponse && first <= now {
			p.reads = append(p.reads, func(src Source) []ColdRead {
				src.Scan(Span{o.at(int64(now) + 1), o.span().To}, func(_, _ []byte) bool { return false })
				return nil
			})
		}
	}
}

// endedLeases plans what Lapsed reads after the entry.
func (p *coldPlan) endedLeases() {
	from, to := p.m.lease/second*second, p.lease()/second*second
	if from == to {
		return
	}
	left := budgetOf(mostOthers)
	for name := range p.m.lapsed(from, to) {
		o := order{kindPending, name}
		p.claims(Span{o.at(int64(from)), o.at(int64(to))}, left)
	}
}

// claims plans the reads of the records in a span of an index over lease time.
func (p *coldPlan) claims(span Span, left *atomic.Int64) {
	if string(span.From) >= string(span.To) {
		return
	}
	reader := p.reader(false)
	p.reads = append(p.reads, func(src Source) (next []ColdRead) {
		src.Scan(span, func(place, _ []byte) bool {
			namespace, _, key := splitTimed(place)
			next = append(next, reader.record(namespace, string(key)))
			return left.Add(-1) > 0
		})
		return next
	})
}

// coldReader makes the reads of records.
type coldReader struct {
	unfound   *probablyNew // nil: the machine's filter has passed the key; see getRecord
	found     *atomic.Int64
	now       Time
	responses *atomic.Int64 // bytes that may still be read; nil: no response is needed
}

func (c coldReader) record(namespace, key string) ColdRead {
	return func(src Source) []ColdRead {
		id := appendID(nil, namespace, key)
		b, ok := getRecord(src, id, c.unfound == nil)
		if !ok {
			if c.unfound != nil {
				c.unfound.add(id)
			}
			return nil
		}
		c.found.Add(1)
		r := unpack(b, namespace, key)
		if r.Fingerprint != "" {
			src.Get(appendID([]byte{kindFingerprint}, namespace, r.Fingerprint), nil)
		}
		return c.response(r)
	}
}

func (c coldReader) response(r *Record) []ColdRead {
	if c.responses == nil || !r.LacksResponse(c.now) {
		return nil
	}
	if r.ResponseSize > smallResponse && c.responses.Add(-r.ResponseSize) < 0 {
		return nil
	}
	return []ColdRead{func(src Source) []ColdRead {
		readResponse(src, r)
		return nil
	}}
}

// removals returns the read of what is due in the removal index. A sweep also needs the counts of
// the minutes in which the outcomes ended, the records that a fingerprint may point to, and those
// that it keeps without a prepared form.
func (c coldReader) removals(span Span, policy *Policy, left *atomic.Int64) ColdRead {
	return func(src Source) (next []ColdRead) {
		var last Time
		src.Scan(span, func(place, value []byte) bool {
			namespace, due, key := splitTimed(place)
			if Time(due) > c.now {
				return false
			}
			x, prepared := splitRemoval(value)
			if x.fingerprint || policy.keeps(x.status) && len(prepared) == 0 {
				next = append(next, c.record(namespace, string(key)))
			}
			if at := x.expires / minute; at != last && isSettled(x.status) {
				last = at
				next = append(next, func(src Source) []ColdRead {
					storedEnds(src, order{kindExpiring, namespace}.at(int64(at)))
					return nil
				})
			}
			return left.Add(-1) > 0
		})
		return next
	}
}

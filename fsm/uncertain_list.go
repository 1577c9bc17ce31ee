package fsm

import (
	"bytes"
	"cmp"
	"container/heap"
	"maps"
	"slices"
)

// UncertainIn is a namespace that may have uncertain claims.
type UncertainIn struct {
	Namespace string
	Count     int64 // uncertain now
	from      int64 // the index of claims is empty before it
}

// Uncertain returns the live namespaces that have claims, in name order. It reads
// hardly any records, because Apply waits for it and there may be thousands of
// namespaces.
func (m *Machine) Uncertain(now LeaseTime, wanted func(namespace string) bool) (in []UncertainIn) {
	present := int64(now) / second
	for o, claims := range m.store.claims {
		if o.kind != kindPending || !wanted(o.namespace) {
			continue
		}
		u := UncertainIn{Namespace: o.namespace, from: second * slices.Min(slices.Collect(maps.Keys(claims)))}
		for at, n := range claims {
			if at < present {
				u.Count += n
			}
		}
		if claims[present] > 0 {
			ended := Span{o.keyAtTime(present * second), o.keyAtTime(int64(now) + 1)}
			m.store.engine.Scan(ended, func(_, _ []byte) bool { u.Count++; return true })
		}
		in = append(in, u)
	}
	slices.SortFunc(in, func(a, b UncertainIn) int { return cmp.Compare(a.Namespace, b.Namespace) })
	return in
}

// OldestUncertain returns since when the oldest uncertain claim of a namespace has
// been uncertain, or 0 if there is none any more.
func (v *View) OldestUncertain(u UncertainIn, now LeaseTime) Time {
	o := timeIndexID{kindPending, u.Namespace}
	var record []byte
	var key string
	v.state.Scan(Span{o.keyAtTime(u.from), o.keyAtTime(int64(now) + 1)}, func(indexKey, _ []byte) bool {
		_, _, first := splitTimeIndexKey(indexKey)
		key = string(first)
		record = appendRecordID([]byte{kindRecord}, u.Namespace, key)
		return false
	})
	if record == nil {
		return 0
	}
	value, ok := v.state.Get(record, nil)
	if !ok {
		return 0
	}
	return unpackRecord(value, u.Namespace, key).UncertainSince()
}

// Place is the position of an uncertain record among all of them.
type Place struct {
	Since     LeaseTime
	Namespace string
	Key       string
}

func (p Place) compare(o Place) int {
	return cmp.Or(cmp.Compare(p.Since, o.Since), cmp.Compare(p.Namespace, o.Namespace), cmp.Compare(p.Key, o.Key))
}

// Uncertain visits the uncertain records of the namespaces after a position, the oldest first,
// until visit returns false. The records have no response.
func (v *View) Uncertain(in []UncertainIn, after Place, now LeaseTime, visit func(at Place, r *Record) bool) {
	var iterators claimIteratorHeap
	for _, u := range in {
		it := &uncertainClaimIterator{
			state: v.state, index: timeIndexID{kindPending, u.Namespace}, until: int64(now) + 1,
		}
		it.from = it.index.keyAtTime(max(u.from, int64(after.Since)))
		if u.Namespace == after.Namespace && u.from <= int64(after.Since) {
			it.from = append(it.from, after.Key...) // thousands of leases may have ended at the same instant
		}
		if it.readNextBatch(after) {
			iterators = append(iterators, it)
		}
	}

	heap.Init(&iterators)
	for len(iterators) > 0 {
		it := iterators[0]
		at := it.positions[0]
		value, ok := v.state.Get(appendRecordID([]byte{kindRecord}, at.Namespace, at.Key), nil)
		if ok && !visit(at, unpackRecord(value, at.Namespace, at.Key)) {
			return
		}
		if it.positions = it.positions[1:]; len(it.positions) > 0 || it.readNextBatch(at) {
			heap.Fix(&iterators, 0)
		} else {
			heap.Pop(&iterators)
		}
	}
}

// uncertainClaimIterator reads the claims of a namespace in the order in which they become
// uncertain, a few at a time.
type uncertainClaimIterator struct {
	state     Source
	index     timeIndexID
	from      []byte
	until     int64
	positions []Place
}

const claimsAtOnce = 64

// readNextBatch reads the next claims after a position, and reports whether there are any.
func (u *uncertainClaimIterator) readNextBatch(after Place) bool {
	u.positions = make([]Place, 0, claimsAtOnce)
	u.state.Scan(Span{u.from, u.index.keyAtTime(u.until)}, func(id, _ []byte) bool {
		_, since, key := splitTimeIndexKey(id)
		at := Place{LeaseTime(since), u.index.namespace, string(key)}
		if at.compare(after) > 0 {
			u.positions = append(u.positions, at)
		}
		if len(u.positions) < claimsAtOnce {
			return true
		}
		u.from = append(bytes.Clone(id), 0)
		return false
	})
	if len(u.positions) < claimsAtOnce {
		u.from = u.index.keyAtTime(u.until) // there are no more
	}
	return len(u.positions) > 0
}

// claimIteratorHeap is a heap, ordered by the first position of each iterator.
type claimIteratorHeap []*uncertainClaimIterator

func (h claimIteratorHeap) Len() int { return len(h) }
func (h claimIteratorHeap) Less(i, j int) bool {
	return h[i].positions[0].compare(h[j].positions[0]) < 0
}
func (h claimIteratorHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *claimIteratorHeap) Push(x any)   { *h = append(*h, x.(*uncertainClaimIterator)) }
func (h *claimIteratorHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	*h = old[:len(old)-1]
	return last
}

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
			m.store.engine.Scan(Span{o.at(present * second), o.at(int64(now) + 1)}, func(_, _ []byte) bool { u.Count++; return true })
		}
		in = append(in, u)
	}
	slices.SortFunc(in, func(a, b UncertainIn) int { return cmp.Compare(a.Namespace, b.Namespace) })
	return in
}

// OldestUncertain returns since when the oldest uncertain claim of a namespace has
// been uncertain, or 0 if there is none any more.
func (v *View) OldestUncertain(u UncertainIn, now LeaseTime) Time {
	o := order{kindPending, u.Namespace}
	var record []byte
	var key string
	v.state.Scan(Span{o.at(u.from), o.at(int64(now) + 1)}, func(place, _ []byte) bool {
		_, _, first := splitTimed(place)
		key = string(first)
		record = appendID([]byte{kindRecord}, u.Namespace, key)
		return false
	})
	if record == nil {
		return 0
	}
	value, ok := v.state.Get(record, nil)
	if !ok {
		return 0
	}
	return unpack(value, u.Namespace, key).UncertainSince()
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

// Uncertain visits the uncertain records of the namespaces after a place, the
// oldest first, until visit returns false. The records have no response.
func (v *View) Uncertain(in []UncertainIn, after Place, now LeaseTime, visit func(at Place, r *Record) bool) {
	var queues claimQueues
	for _, u := range in {
		q := &claimQueue{state: v.state, order: order{kindPending, u.Namespace}, until: int64(now) + 1}
		q.from = q.order.at(max(u.from, int64(after.Since)))
		if u.Namespace == after.Namespace && u.from <= int64(after.Since) {
			q.from = append(q.from, after.Key...) // thousands of leases may have ended at the same instant
		}
		if q.fill(after) {
			queues = append(queues, q)
		}
	}
	heap.Init(&queues)
	for len(queues) > 0 {
		q := queues[0]
		at := q.places[0]
		value, ok := v.state.Get(appendID([]byte{kindRecord}, at.Namespace, at.Key), nil)
		if ok && !visit(at, unpack(value, at.Namespace, at.Key)) {
			return
		}
		if q.places = q.places[1:]; len(q.places) > 0 || q.fill(at) {
			heap.Fix(&queues, 0)
		} else {
			heap.Pop(&queues)
		}
	}
}

// claimQueue reads the claims of a namespace in the order in which they become
// uncertain, a few at a time.
type claimQueue struct {
	state  Source
	order  order
	from   []byte
	until  int64
	places []Place
}

const claimsAtOnce = 64

// fill reads the next claims after a place, and reports whether there are any.
func (q *claimQueue) fill(after Place) bool {
	q.places = make([]Place, 0, claimsAtOnce)
	q.state.Scan(Span{q.from, q.order.at(q.until)}, func(id, _ []byte) bool {
		_, since, key := splitTimed(id)
		at := Place{LeaseTime(since), q.order.namespace, string(key)}
		if at.compare(after) > 0 {
			q.places = append(q.places, at)
		}
		if len(q.places) < claimsAtOnce {
			return true
		}
		q.from = append(bytes.Clone(id), 0)
		return false
	})
	if len(q.places) < claimsAtOnce {
		q.from = q.order.at(q.until) // there are no more
	}
	return len(q.places) > 0
}

// claimQueues is a heap, ordered by the first place of each queue.
type claimQueues []*claimQueue

func (q claimQueues) Len() int           { return len(q) }
func (q claimQueues) Less(i, j int) bool { return q[i].places[0].compare(q[j].places[0]) < 0 }
func (q claimQueues) Swap(i, j int)      { q[i], q[j] = q[j], q[i] }
func (q *claimQueues) Push(x any)        { *q = append(*q, x.(*claimQueue)) }
func (q *claimQueues) Pop() any {
	old := *q
	last := old[len(old)-1]
	*q = old[:len(old)-1]
	return last
}

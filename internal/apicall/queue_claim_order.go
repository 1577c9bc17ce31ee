package apicall

import (
	"container/heap"
	"container/list"
	"context"
	"time"
)

// The orders in which claims wait. They alternate, so each chooses a third of the claims. Any one of
// them alone would starve some callers. For claims with the same timeout, all three are the same.
const (
	byDeadline = iota // serves the shortest timeouts, however many patient claims wait
	byOverdue         // serves those in between: every claim nears its front before it is overdue
	byArrival         // serves the longest timeouts, however many hurried claims come
	numOrders
)

// waitingTries holds the tries that wait in this process, for a batch or a connection. Either all are
// claims, or none is. Tries that claim nothing go oldest first.
//
// A claim is overdue when it has used half of its time, and is then passed over while any other waits.
// In an overload each would otherwise be sent when its caller is about to give up. So the excess times
// out here, and costs the cluster nothing.
type waitingTries struct {
	all    list.List            // oldest first
	timely *list.Element        // all before it are overdue; nil: all are
	heaps  [byArrival]claimHeap // for the other orders; each has at least the claims that are not overdue
	order  int                  // the one that chose last
	pushed uint64
}

// waitingTry is a type that embeds a queuePosition.
type waitingTry interface{ position() *queuePosition }

// queuePosition says where a try is in each order of its waitingTries.
type queuePosition struct {
	element *list.Element
	arrival uint64
	ranks   [byArrival]claimRank // zero if it claims nothing
}

func (p *queuePosition) position() *queuePosition { return p }

func (p *queuePosition) isOverdue(now time.Time) bool {
	at := p.ranks[byOverdue].at
	return !at.IsZero() && now.After(at)
}

func (w *waitingTries) len() int { return w.all.Len() }

// push adds a try that claims nothing.
func (w *waitingTries) push(try waitingTry) {
	p := try.position()
	p.element, p.arrival = w.all.PushBack(try), w.pushed
	w.pushed++
	if w.timely == nil {
		w.timely = p.element
	}
}

// pushClaim adds a claim. It has time until the deadline of ctx, or for limit if there is none.
func (w *waitingTries) pushClaim(ctx context.Context, try waitingTry, queued time.Time, limit time.Duration) {
	if deadline, ok := ctx.Deadline(); ok {
		limit = deadline.Sub(queued)
	}
	w.push(try)

	p := try.position()
	p.ranks[byDeadline] = claimRank{claim: p, at: queued.Add(limit)}
	p.ranks[byOverdue] = claimRank{claim: p, at: queued.Add(limit / 2)}
	for order := range w.heaps {
		heap.Push(&w.heaps[order], &p.ranks[order])
	}
}

func (w *waitingTries) remove(try waitingTry) {
	p := try.position()
	if w.timely == p.element {
		w.timely = p.element.Next()
	}
	w.all.Remove(p.element)
	for order := range w.heaps {
		if rank := &p.ranks[order]; rank.inHeap {
			heap.Remove(&w.heaps[order], rank.index)
		}
	}
}

// chooseNext returns the try to send now, which the caller must remove. One must be waiting.
func (w *waitingTries) chooseNext(now time.Time) waitingTry {
	w.order = (w.order + 1) % numOrders
	if w.order != byArrival {
		for h := &w.heaps[w.order]; h.Len() > 0; heap.Pop(h) {
			if first := (*h)[0].claim; !first.isOverdue(now) {
				return first.element.Value.(waitingTry)
			}
		}
	}

	for ; w.timely != nil; w.timely = w.timely.Next() {
		if oldest := w.timely.Value.(waitingTry); !oldest.position().isOverdue(now) {
			return oldest
		}
	}
	return w.all.Back().Value.(waitingTry) // of those with its timeout, it has the most time left
}

// claimRank is the entry of a claim in one claimHeap.
type claimRank struct {
	claim  *queuePosition
	at     time.Time
	index  int
	inHeap bool
}

// claimHeap implements heap.Interface. The earliest time is first, and among equals the oldest claim.
type claimHeap []*claimRank

func (h claimHeap) Len() int { return len(h) }

func (h claimHeap) Less(i, j int) bool {
	if c := h[i].at.Compare(h[j].at); c != 0 {
		return c < 0
	}
	return h[i].claim.arrival < h[j].claim.arrival
}

func (h claimHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *claimHeap) Push(x any) {
	rank := x.(*claimRank)
	rank.index, rank.inHeap = len(*h), true
	*h = append(*h, rank)
}

func (h *claimHeap) Pop() any {
	last := len(*h) - 1
	rank := (*h)[last]
	rank.inHeap = false
	(*h)[last], *h = nil, (*h)[:last]
	return rank
}

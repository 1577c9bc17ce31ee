package admission

import (
	"container/list"
	"net/netip"
	"time"
)

// burst is how many connections of a kind that has been quiet may begin without a pause.
const burst = 4

// queue holds the waiting connections of one kind. It alternates between their hosts, and a host
// that had none waiting goes first. Of one host the newest goes first, because the oldest caller is
// the likeliest to have given up.
type queue struct {
	hosts    list.List // of *host, next first
	byHost   map[netip.Addr]*host
	credit   float64 // connections that may begin now
	credited time.Time
}

type host struct {
	address netip.Addr
	waiting list.List // of *arrival, oldest first
	inQueue *list.Element
}

func newQueue(now time.Time) *queue {
	return &queue{byHost: map[netip.Addr]*host{}, credit: burst, credited: now}
}

func (q *queue) push(a *arrival) {
	h := q.byHost[a.address]
	if h == nil {
		h = &host{address: a.address}
		h.inQueue = q.hosts.PushFront(h)
		q.byHost[a.address] = h
	}
	a.queue, a.inHost = q, h.waiting.PushBack(a)
}

func (q *queue) remove(a *arrival) {
	h := q.byHost[a.address]
	h.waiting.Remove(a.inHost)
	if h.waiting.Len() == 0 {
		q.hosts.Remove(h.inQueue)
		delete(q.byHost, h.address)
	}
}

func (q *queue) empty() bool { return q.hosts.Len() == 0 }

// take returns the connection whose turn it is, which the caller must remove. It returns nil if
// none may begin now.
func (q *queue) take(paced bool) *arrival {
	if q.empty() || q.credit < 1 {
		return nil
	}
	if paced {
		q.credit--
	}
	h := q.hosts.Front().Value.(*host)
	q.hosts.MoveToBack(h.inQueue)
	return h.waiting.Back().Value.(*arrival)
}

// earn credits q with one connection for each pause that has passed.
func (q *queue) earn(now time.Time, pause time.Duration) {
	earned := float64(burst)
	if pause > 0 {
		earned = float64(now.Sub(q.credited)) / float64(pause)
	}
	q.credit, q.credited = min(burst, q.credit+earned), now
}

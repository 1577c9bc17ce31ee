package apicall

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// The kinds of request. Each has slots of its own at each endpoint, so that renewals and outcomes
// never wait behind claims, nor claims behind duplicates that wait at a node.
const (
	parks = iota
	claims
	renewals
	others
	kinds
)

// ConnectionShare returns how many requests of one kind may be under way to one node. It is less
// if the process may open only few files.
func ConnectionShare() int { return min(64, max(4, openFileLimit()/32)) }

func (r *Request) kind() int {
	switch {
	case r.Wait > 0:
		return parks
	case r.Claims || r.onlyClaims:
		return claims
	case r.Op == "extend":
		return renewals
	}
	return others
}

// slots limits the requests of one kind that are under way to an endpoint, and so the connections.
type slots struct {
	mu      sync.Mutex // guards all below
	taken   int
	waiting list.List // of chan struct{}, next first
}

// takeSlot waits for one of most slots for a request of the kind of r. It returns the time that
// is left of the try. The caller must free the slot.
func (e *endpoint) takeSlot(ctx context.Context, r *Request, most int, limit time.Duration) (time.Duration, error) {
	kind := r.kind()
	s := &e.slots[kind]
	s.mu.Lock()
	if s.taken < most {
		s.taken++
		s.mu.Unlock()
		return limit, nil
	}
	queued, got := time.Now(), make(chan struct{})
	push := s.waiting.PushBack
	if kind == claims { // the newest first, as in a lane
		push = s.waiting.PushFront
	}
	place := push(got)
	s.mu.Unlock()
	ends := func() time.Time { return within(ctx, e.waitEnds(queued, limit)) }
	err := wait(ctx, got, limit, ends)
	r.queued(e, queued, time.Now())
	if err == nil {
		return time.Until(ends()), nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-got:
		s.passOn()
	default:
		s.waiting.Remove(place)
	}
	return 0, stayedInQueue(err)
}

func (s *slots) free() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.passOn()
}

// passOn frees a slot. It needs the lock.
func (s *slots) passOn() {
	next := s.waiting.Front()
	if next == nil {
		s.taken--
		return
	}
	close(s.waiting.Remove(next).(chan struct{}))
}

// Park waits up to patience for the right to let a call wait at a node, which takes a connection
// for that long. If it returns true, the caller must call Unpark.
func (s *Caller) Park(ctx context.Context, patience time.Duration) bool {
	if s.parked == nil {
		return true
	}
	select {
	case s.parked <- struct{}{}:
		return true
	default:
	}
	if patience <= 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case s.parked <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// Unpark gives back what Park has granted.
func (s *Caller) Unpark() {
	if s.parked != nil {
		<-s.parked
	}
}

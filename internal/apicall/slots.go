package apicall

import (
	"context"
	"errors"
)

// slots limits the requests under way, and so the connections, to a share of the files that
// the process may open. Each kind of request has a queue of its own, so that renewals and
// settlements never wait behind claims, nor claims behind duplicates that wait at a node.
type slots struct{ waits, claims, others chan struct{} }

// ConnectionShare returns how many requests of one kind may be under way.
func ConnectionShare() int { return max(8, openFileLimit()/10) }

func newSlots(n int) *slots {
	return &slots{make(chan struct{}, n), make(chan struct{}, n), make(chan struct{}, n)}
}

// take waits for a slot for r. The caller frees it by receiving from the returned queue.
func (s *slots) take(ctx context.Context, r *Request) (<-chan struct{}, error) {
	queue := s.others
	switch {
	case r.Wait > 0:
		queue = s.waits
	case r.Claims || r.onlyClaims:
		queue = s.claims
	}
	select {
	case queue <- struct{}{}:
		return queue, nil
	default:
	}
	select {
	case queue <- struct{}{}:
		return queue, nil
	case <-ctx.Done():
		return nil, errors.Join(context.Cause(ctx), errNoSlot, errStayed)
	}
}

var errNoSlot = errors.New("all connections are in use: raise the limit of open files (ulimit -n), or make fewer calls at once")

package apicall

import (
	"context"
	"net/http"
	"time"
)

// A discovered address may be one that this caller cannot reach, as behind a balancer with
// a firewall. So calls use it only once it has responded to a request in the background.

const (
	proofTimeout = 2 * time.Second
	proofAgain   = 250 * time.Millisecond // the least time between two proofs of an address
)

// prove asks the discovered endpoints that calls do not use yet whether they are there.
func (s *Caller) prove() {
	for _, e := range s.endpoints.toProve() {
		started := s.Go(func(ctx context.Context) {
			a, err := s.send(ctx, e, &Request{Method: http.MethodGet, Path: "/healthz"}, time.Time{}, proofTimeout)
			s.endpoints.proved(e, err == nil && a.Named())
		})
		if !started {
			s.endpoints.proved(e, false)
		}
	}
}

// toProve returns the endpoints whose proof is due. The caller must call proved for each.
func (s *endpoints) toProve() (due []*endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.learned {
		if e.unproven.Load() && !e.proving && time.Since(e.lastProof) >= proofAgain {
			e.proving, due = true, append(due, e)
		}
	}
	return due
}

func (s *endpoints) proved(e *endpoint, reached bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.proving, e.lastProof = false, time.Now()
	if reached {
		e.unproven.Store(false)
	}
}

// unreachable makes a discovered endpoint wait for a new proof.
func (s *endpoints) unreachable(e *endpoint) {
	if e.discovered {
		e.unproven.Store(true)
	}
}

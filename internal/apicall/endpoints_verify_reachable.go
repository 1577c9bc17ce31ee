package apicall

import (
	"context"
	"net/http"
	"time"
)

// A discovered address may be one that this caller cannot reach, as behind a balancer with
// a firewall. So calls use it only once it has responded to a request in the background.

const (
	verifyTimeout     = 2 * time.Second
	minVerifyInterval = 250 * time.Millisecond // the least time between two checks of an address
)

// pingUnverifiedEndpoints checks in the background whether the unverified endpoints can be
// reached.
func (c *Caller) pingUnverifiedEndpoints() {
	for _, e := range c.endpoints.beginDueVerifications() {
		started := c.Go(func(ctx context.Context) {
			a, err := c.sendOnce(ctx, e, &Request{Method: http.MethodGet, Path: "/healthz"}, time.Time{}, verifyTimeout)
			c.endpoints.finishVerification(e, err == nil && a.HasNodeID())
		})
		if !started {
			c.endpoints.finishVerification(e, false)
		}
	}
}

// beginDueVerifications returns the endpoints to check now. The caller must call finishVerification
// for each.
func (s *endpointSet) beginDueVerifications() (due []*endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.discovered {
		if e.unverified.Load() && !e.verifying && time.Since(e.lastVerification) >= minVerifyInterval {
			e.verifying, due = true, append(due, e)
		}
	}
	return due
}

func (s *endpointSet) finishVerification(e *endpoint, reached bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.verifying, e.lastVerification = false, time.Now()
	if reached {
		e.unverified.Store(false)
	}
}

// markUnverified keeps calls away from a discovered endpoint until it has been verified again.
func (s *endpointSet) markUnverified(e *endpoint) {
	if e.discovered {
		e.unverified.Store(true)
	}
}

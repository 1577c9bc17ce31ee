package apicall

import (
	"context"
	"net/http"
	"slices"
	"time"
)

const (
	// forwardedWrites is how many writes pass a follower before the leader is looked for.
	forwardedWrites = 8
	searchAgain     = time.Second // doubled after each search that finds nothing
	searchSeldom    = 30 * time.Second
	probeTimeout    = time.Second
	// shunTime is how long an endpoint that gave no answer is not taken as the leader.
	shunTime = 30 * time.Second
	// detour is how much further away than the preferred node the leader may be. Nobody
	// knows beforehand which reserve is a replay, and those belong at the nearest node.
	detour = 5 * time.Millisecond
)

// search is the state of the search for the leader.
type search struct {
	forwarded int
	running   bool
	next      time.Time
	pause     time.Duration
}

// follow takes note of a write that e has decided. If e is a follower, it looks for the
// leader in the background, so that no call waits for an address that does not answer.
func (s *Caller) follow(e *endpoint, h http.Header) {
	candidates := s.endpoints.candidates(e, h.Get("Onced-Node"), h.Get("Onced-Leader"), s.learner)
	if len(candidates) == 0 {
		return
	}
	if !s.Go(func(ctx context.Context) { s.endpoints.found(s.findLeader(ctx, e, candidates)) }) {
		s.endpoints.found(nil)
	}
}

// findLeader returns the candidate that leads, unless it is crowded, or much further away than from.
func (s *Caller) findLeader(ctx context.Context, from *endpoint, candidates []*endpoint) *endpoint {
	for _, e := range candidates {
		if a := s.probe(ctx, e); !a.fromLeader() || a.crowded() {
			continue
		}
		near := probeTimeout
		for range 5 { // on a busy machine a single round trip says little
			if a := s.probe(ctx, from); a != nil {
				near = min(near, a.took)
			}
			if far := s.probe(ctx, e); far.fromLeader() && far.took <= near+detour {
				return e
			}
		}
	}
	return nil
}

// probed is a node's response to a probe.
type probed struct {
	*Answer
	took     time.Duration
	balanced bool // the endpoint is a balancer
}

func (p *probed) fromLeader() bool { return p != nil && !p.balanced && leads(p.Header) }

// probe returns nil if no node responds at e.
func (s *Caller) probe(ctx context.Context, e *endpoint) *probed {
	a, err := s.send(ctx, e, &Request{Method: http.MethodGet, Path: "/healthz"}, time.Time{}, probeTimeout)
	if err != nil || a.Status != http.StatusOK || !a.Named() {
		return nil
	}
	s.endpoints.mu.Lock()
	defer s.endpoints.mu.Unlock()
	e.unproven.Store(false)
	e.answeredAs(a.Header.Get("Onced-Node"))
	return &probed{a, time.Since(a.Sent), e.balancer()}
}

func (e *endpoint) answeredAs(node string) {
	e.varies = e.varies || e.node != "" && e.node != node
	e.node = node
}

// balancer reports whether e is known to be something in front of the nodes.
func (e *endpoint) balancer() bool { return e.path || e.varies && e.member != e.node }

// candidates returns where to look for the leader that e has named, if a search is due.
// The caller must then call found. A member's own address is left only for that of
// another member. Any other address may be a balancer, and is left only for another such
// address that the user gave.
func (s *endpoints) candidates(e *endpoint, node, leader string, members *discovery) (list []*endpoint) {
	if node == "" {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e.answeredAs(node)
	if node == leader {
		return nil
	}
	if s.leader == e {
		s.leader = nil
	}
	if leader == "" || e != s.current || s.leader != nil || e.balancer() || s.spreading() {
		return nil
	}
	now := time.Now()
	if s.search.forwarded++; s.search.forwarded < forwardedWrites || s.search.running || now.Before(s.search.next) || members.busy() {
		return nil
	}
	for _, o := range slices.Concat(s.given, s.learned) {
		fits := o.member == leader
		if e.member == "" {
			fits = o.member == ""
		}
		if fits && o != e && !now.Before(o.shunned) {
			list = append(list, o)
		}
	}
	s.search.forwarded, s.search.running = 0, len(list) > 0
	return list
}

// found ends a search. leader may be nil.
func (s *endpoints) found(leader *endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if leader != nil && s.has(leader) && !s.current.balancer() {
		s.leader, s.search.pause = leader, 0
	}
	s.endSearch()
}

// endSearch sets the time of the next search. It needs the lock.
func (s *endpoints) endSearch() {
	pause := min(max(2*s.search.pause, searchAgain), searchSeldom)
	s.search = search{pause: pause, next: time.Now().Add(pause)}
}

// shun keeps writes from returning to e just because it leads.
func (s *endpoints) shun(e *endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.shunned = time.Now().Add(shunTime)
}

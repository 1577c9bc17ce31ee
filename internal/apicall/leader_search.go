package apicall

import (
	"context"
	"net/http"
	"slices"
	"time"
)

const (
	// forwardedWritesBeforeSearch is how many writes pass a follower before the leader is looked for.
	forwardedWritesBeforeSearch = 8
	minSearchPause              = time.Second // doubled after each search that finds nothing
	maxSearchPause              = 30 * time.Second
	pingTimeout                 = time.Second
	// avoidFor is how long an endpoint that did not respond is not taken as the leader.
	avoidFor = 30 * time.Second
	// maxLeaderDetour is how much further away than the preferred node the leader may be. Nobody
	// knows beforehand which reserve is a replay, and those belong at the nearest node.
	maxLeaderDetour = 5 * time.Millisecond
)

// leaderSearchState is the state of the search for the leader.
type leaderSearchState struct {
	forwarded int
	running   bool
	next      time.Time
	pause     time.Duration
}

// searchForLeaderIfDue is called after each write that e has decided. If e is a follower, it
// searches for the leader in the background, so that no call waits for an address that does not
// respond.
func (c *Caller) searchForLeaderIfDue(e *endpoint, h http.Header) {
	candidates := c.endpoints.leaderCandidatesIfDue(e, h.Get("Onced-Node"), h.Get("Onced-Leader"), c.discovery)
	if len(candidates) == 0 {
		return
	}
	if !c.Go(func(ctx context.Context) {
		c.endpoints.finishLeaderSearch(c.findNearbyUncrowdedLeader(ctx, e, candidates))
	}) {
		c.endpoints.finishLeaderSearch(nil)
	}
}

// findNearbyUncrowdedLeader returns the candidate that leads, unless it is crowded, or much further away than from.
func (c *Caller) findNearbyUncrowdedLeader(ctx context.Context, from *endpoint, candidates []*endpoint) *endpoint {
	for _, e := range candidates {
		if a := c.pingEndpoint(ctx, e); !a.isFromLeader() || a.saysCrowded() {
			continue
		}
		near := pingTimeout
		for range 5 { // on a busy machine a single round trip says little
			if a := c.pingEndpoint(ctx, from); a != nil {
				near = min(near, a.took)
			}
			if far := c.pingEndpoint(ctx, e); far.isFromLeader() && far.took <= near+maxLeaderDetour {
				return e
			}
		}
	}
	return nil
}

// pingResult is a node's response to GET /healthz.
type pingResult struct {
	*Response
	took     time.Duration
	balanced bool // the endpoint is a balancer
}

func (p *pingResult) isFromLeader() bool {
	return p != nil && !p.balanced && isLeaderResponse(p.Header)
}

// pingEndpoint sends GET /healthz to e. It returns nil if no node responds there.
func (c *Caller) pingEndpoint(ctx context.Context, e *endpoint) *pingResult {
	a, err := c.sendOnce(ctx, e, &Request{Method: http.MethodGet, Path: "/healthz"}, time.Time{}, pingTimeout)
	if err != nil || a.Status != http.StatusOK || !a.HasNodeID() {
		return nil
	}
	c.endpoints.mu.Lock()
	defer c.endpoints.mu.Unlock()
	e.unverified.Store(false)
	e.recordNodeID(a.Header.Get("Onced-Node"))
	return &pingResult{a, time.Since(a.Sent), e.isLoadBalancer()}
}

func (e *endpoint) recordNodeID(node string) {
	e.varies = e.varies || e.node != "" && e.node != node
	e.node = node
}

// isLoadBalancer reports whether e is known to be something in front of the nodes.
func (e *endpoint) isLoadBalancer() bool { return e.hasPath || e.varies && e.member != e.node }

// leaderCandidatesIfDue returns where to search for the leader that e has named, if a search is
// due. The caller must then call finishLeaderSearch. If e is a member's own address, only the
// addresses of members are candidates. Any other e may be a load balancer, so the candidates are
// only other such addresses that the user gave.
func (s *endpointSet) leaderCandidatesIfDue(
	e *endpoint, node, leader string, members *memberDiscoverySchedule,
) (list []*endpoint) {
	if node == "" {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	e.recordNodeID(node)
	if node == leader {
		return nil
	}
	if s.leader == e {
		s.leader = nil
	}
	if leader == "" || e != s.preferred || s.leader != nil || e.isLoadBalancer() || s.isSpreadingWrites() {
		return nil
	}

	now := time.Now()
	s.search.forwarded++
	if s.search.forwarded < forwardedWritesBeforeSearch ||
		s.search.running || now.Before(s.search.next) || members.isRunning() {
		return nil
	}

	for _, o := range slices.Concat(s.configured, s.discovered) {
		fits := o.member == leader
		if e.member == "" {
			fits = o.member == ""
		}
		if fits && o != e && !now.Before(o.avoidedUntil) {
			list = append(list, o)
		}
	}
	s.search.forwarded, s.search.running = 0, len(list) > 0
	return list
}

// finishLeaderSearch ends a search. leader may be nil.
func (s *endpointSet) finishLeaderSearch(leader *endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if leader != nil && s.contains(leader) && !s.preferred.isLoadBalancer() {
		s.leader, s.search.pause = leader, 0
	}
	s.scheduleNextLeaderSearch()
}

// scheduleNextLeaderSearch sets the time of the next search. It needs the lock.
func (s *endpointSet) scheduleNextLeaderSearch() {
	pause := min(max(2*s.search.pause, minSearchPause), maxSearchPause)
	s.search = leaderSearchState{pause: pause, next: time.Now().Add(pause)}
}

// suspendLeaderPreference keeps writes from returning to e just because it leads.
func (s *endpointSet) suspendLeaderPreference(e *endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.avoidedUntil = time.Now().Add(avoidFor)
}

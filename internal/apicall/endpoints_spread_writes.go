package apicall

import (
	"context"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"
)

// A request costs its node more than its log entry costs the leader. So when a node says that it is
// crowded, a client that does not batch sends its writes to a node of its own random choice, which
// may be the same one. Many such clients then share the work between all nodes.

const (
	// A choice holds for spreadFor to twice that. So clients return to the leader a few at a time,
	// although it is no longer crowded once they have left.
	spreadFor = 5 * time.Minute
	// A choice to stay at the leader holds only for stayFor. The leader also keeps the log, so
	// clients go on leaving it for as long as it is crowded.
	stayFor = time.Second
	// crowdedResponses is how many responses in a row must report that the node is crowded.
	crowdedResponses = 2
	// A client batches if it has sent a largeBatch within batchRemembered.
	largeBatch      = 4
	batchRemembered = 10 * time.Second
	// sameRegion is how much further away the chosen node may be. It is more than maxLeaderDetour,
	// because both ends are busy while it is measured.
	sameRegion = 20 * time.Millisecond
	// crowdedRemembered is how long a node that was crowded is expected to be late.
	crowdedRemembered = 10 * time.Second
)

// writeSpreadState is a client's choice of a node for its writes.
type writeSpreadState struct {
	to      *endpoint // nil: the preferred one
	until   time.Time // until then the client does not look for the leader
	crowded int       // responses in a row
}

func (resp *Response) saysCrowded() bool { return resp.Header["Onced-Crowded"] != nil }

// spreadWritesIfCrowded is called after each write that e has decided. If e is crowded, it picks a
// random node for the next writes. The move happens in the background, once that node has
// responded.
func (c *Caller) spreadWritesIfCrowded(e *endpoint, a *Response) {
	to := c.endpoints.pickSpreadTargetIfDue(e, a, c.discovery)
	if to == nil {
		return
	}
	move := func(ctx context.Context) {
		switch {
		case to == e && isLeaderResponse(a.Header):
			c.endpoints.setSpreadTarget(to, stayFor)
		case to == e || c.isEndpointNearby(ctx, to, e):
			c.endpoints.setSpreadTarget(to, spreadFor)
		default:
			c.endpoints.setSpreadTarget(nil, 0)
		}
	}
	if !c.Go(move) {
		c.endpoints.setSpreadTarget(nil, 0)
	}
}

// isEndpointNearby reports whether e knows a leader, and is not much further away than from. It sends
// nothing to from, where that could take another connection.
func (c *Caller) isEndpointNearby(ctx context.Context, e, from *endpoint) bool {
	for range 4 { // the first includes the handshake
		a := c.pingEndpoint(ctx, e)
		if a == nil || a.Header.Get("Onced-Leader") == "" {
			return false
		}
		if e.liveness.fastestRoundTrip() <= from.liveness.fastestRoundTrip()+sameRegion {
			return true
		}
	}
	return false
}

// pickSpreadTargetIfDue returns a random endpoint for writes if a new choice is due, or nil. With
// an endpoint, the caller must then call setSpreadTarget.
func (s *endpointSet) pickSpreadTargetIfDue(e *endpoint, resp *Response, members *memberDiscoverySchedule) *endpoint {
	s.mu.Lock()
	defer s.mu.Unlock()

	if resp.batched >= largeBatch {
		s.lastLargeBatch = resp.Sent
	}
	if !resp.saysCrowded() || resp.Sent.Sub(s.lastLargeBatch) < batchRemembered {
		s.spread.crowded = 0
		return nil
	}

	now := time.Now()
	if s.spread.to != nil && now.Before(s.spread.until) {
		if !isLeaderResponse(resp.Header) { // the leader has more to do than this follower
			s.spread.until = laterTime(s.spread.until, now.Add(spreadFor))
		}
		return nil
	}

	s.spread.crowded++
	if s.spread.crowded < crowdedResponses || e.isLoadBalancer() ||
		s.search.running || now.Before(s.search.next) || members.isRunning() {
		return nil
	}

	choices := slices.DeleteFunc(slices.Concat(s.configured, s.discovered), func(o *endpoint) bool {
		return o != e && (o.isLoadBalancer() || (o.member == "") != (e.member == "") || now.Before(o.avoidedUntil))
	})
	if len(choices) < 2 {
		return nil
	}
	s.search.running = true
	return choices[rand.N(len(choices))]
}

// setSpreadTarget sends writes to the picked endpoint, for a random time between holds and twice
// that. to is nil if the picked node is of no use.
func (s *endpointSet) setSpreadTarget(to *endpoint, holds time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if to != nil && s.contains(to) {
		s.spread = writeSpreadState{to: to, until: time.Now().Add(holds + rand.N(holds))}
		s.leader, s.search.pause = nil, 0
	}
	s.scheduleNextLeaderSearch()
}

// isSpreadingWrites reports whether the client keeps away from the leader. It needs the lock.
func (s *endpointSet) isSpreadingWrites() bool {
	if !s.spread.until.IsZero() && time.Now().After(s.spread.until) {
		s.spread = writeSpreadState{}
	}
	return !s.spread.until.IsZero()
}

// spreadTargetOrLeader returns the endpoint that writes try first, or nil. It needs the lock.
func (s *endpointSet) spreadTargetOrLeader() *endpoint {
	if s.isSpreadingWrites() {
		return s.spread.to
	}
	return s.leader
}

// isLeaderResponse reports whether a response is the leader's.
func isLeaderResponse(h http.Header) bool {
	return h.Get("Onced-Node") != "" && h.Get("Onced-Node") == h.Get("Onced-Leader")
}

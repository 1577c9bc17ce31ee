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
	// A choice to stay at the leader holds only for stayFor. It has the log to keep as well, so
	// clients go on leaving it for as long as it is crowded.
	stayFor = time.Second
	// crowdedResponses is how many responses in a row must say so.
	crowdedResponses = 2
	// A client batches if it has sent a largeBatch within batchRemembered.
	largeBatch      = 4
	batchRemembered = 10 * time.Second
	// sameRegion is how much further away the chosen node may be. It is more than detour, because
	// both ends are busy while it is measured.
	sameRegion = 20 * time.Millisecond
	// crowdedRemembered is how long a node that has said so is expected to be late.
	crowdedRemembered = 10 * time.Second
)

// spread is a client's choice of a node for its writes.
type spread struct {
	to      *endpoint // nil: the preferred one
	until   time.Time // until then the client does not look for the leader
	crowded int       // responses in a row
}

func (a *Answer) crowded() bool { return a.Header["Onced-Crowded"] != nil }

// moveIfCrowded takes note of a write that e has decided. A move happens in the background, once
// the other node has responded.
func (s *Caller) moveIfCrowded(e *endpoint, a *Answer) {
	to := s.endpoints.choose(e, a, s.learner)
	if to == nil {
		return
	}
	move := func(ctx context.Context) {
		switch {
		case to == e && leads(a.Header):
			s.endpoints.chosen(to, stayFor)
		case to == e || s.isNear(ctx, to, e):
			s.endpoints.chosen(to, spreadFor)
		default:
			s.endpoints.chosen(nil, 0)
		}
	}
	if !s.Go(move) {
		s.endpoints.chosen(nil, 0)
	}
}

// isNear reports whether e knows a leader, and is not much further away than from. It sends
// nothing to from, where that could take another connection.
func (s *Caller) isNear(ctx context.Context, e, from *endpoint) bool {
	for range 4 { // the first includes the handshake
		a := s.probe(ctx, e)
		if a == nil || a.Header.Get("Onced-Leader") == "" {
			return false
		}
		if e.liveness.roundTrip() <= from.liveness.roundTrip()+sameRegion {
			return true
		}
	}
	return false
}

// choose returns a random endpoint if a choice is due, or nil. The caller must then call chosen.
func (s *endpoints) choose(e *endpoint, a *Answer, members *discovery) *endpoint {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.batched >= largeBatch {
		s.batched = a.Sent
	}
	if !a.crowded() || a.Sent.Sub(s.batched) < batchRemembered {
		s.spread.crowded = 0
		return nil
	}
	now := time.Now()
	if s.spread.to != nil && now.Before(s.spread.until) {
		if !leads(a.Header) { // the leader has more to do than this follower
			s.spread.until = later(s.spread.until, now.Add(spreadFor))
		}
		return nil
	}
	s.spread.crowded++
	if s.spread.crowded < crowdedResponses || e.balancer() || s.search.running || now.Before(s.search.next) || members.busy() {
		return nil
	}
	choices := slices.DeleteFunc(slices.Concat(s.given, s.learned), func(o *endpoint) bool {
		return o != e && (o.balancer() || (o.member == "") != (e.member == "") || now.Before(o.shunned))
	})
	if len(choices) < 2 {
		return nil
	}
	s.search.running = true
	return choices[rand.N(len(choices))]
}

// chosen ends a choice. to is nil if the chosen node is of no use.
func (s *endpoints) chosen(to *endpoint, holds time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if to != nil && s.has(to) {
		s.spread = spread{to: to, until: time.Now().Add(holds + rand.N(holds))}
		s.leader, s.search.pause = nil, 0
	}
	s.endSearch()
}

// spreading reports whether the client keeps away from the leader. It needs the lock.
func (s *endpoints) spreading() bool {
	if !s.spread.until.IsZero() && time.Now().After(s.spread.until) {
		s.spread = spread{}
	}
	return !s.spread.until.IsZero()
}

// forWrites returns the endpoint that writes try first, or nil. It needs the lock.
func (s *endpoints) forWrites() *endpoint {
	if s.spreading() {
		return s.spread.to
	}
	return s.leader
}

// leads reports whether a response is the leader's.
func leads(h http.Header) bool {
	return h.Get("Onced-Node") != "" && h.Get("Onced-Node") == h.Get("Onced-Leader")
}

package cluster

import (
	"slices"
	"time"
)

// zonesSeen says which states a simulation has reached between zones.
type zonesSeen struct {
	overlap      bool // of a leader's entries, with links of 1 ms
	disagreement bool // one node has found the cluster near, and another has found it distant
}

func (z zonesSeen) all() bool { return z.overlap && z.disagreement }

// injectFaultsBetweenZones causes one fault with links of 1 ms, and one with unequal links on both sides of
// defaultDistantFrom. Then a new leader may overlap its entries where the old one did not, or the other way round.
func (s *simCluster) injectFaultsBetweenZones() {
	defer s.placeNodesAtRandom(true)
	defer s.net.setLongestDelay(2 * time.Millisecond)

	s.placeNodesInZones(func(_, _ *simNode) time.Duration { return time.Millisecond })
	window := s.awaitLeader().node.entryWindow
	before := window.Overlapped()
	time.Sleep(s.pace)
	s.zonesSeen.overlap = s.zonesSeen.overlap || window.Overlapped() > before
	s.injectRandomFault()

	leader := s.awaitLeader()
	neighbour := s.nodes[(slices.Index(s.nodes, leader)+1)%len(s.nodes)]
	s.placeNodesInZones(func(x, y *simNode) time.Duration {
		apart := time.Duration(100+s.rng.Intn(300)) * time.Microsecond
		if x == leader && y == neighbour || x == neighbour && y == leader {
			return defaultDistantFrom - apart
		}
		return defaultDistantFrom + apart
	})
	isNear := func(x *simNode) bool { return x.node.peers.meter.distance() == 0 }
	isDistant := func(x *simNode) bool { return !isNear(x) }
	s.zonesSeen.disagreement = s.zonesSeen.disagreement || slices.ContainsFunc(s.nodes, isNear) && slices.ContainsFunc(s.nodes, isDistant)
	s.injectRandomFault()
}

// placeNodesInZones gives the links their round trips and no other delay, and returns when all nodes have measured those.
func (s *simCluster) placeNodesInZones(roundTrip func(x, y *simNode) time.Duration) {
	s.placeNodesAtRandom(true) // for the speed of the disks
	s.net.setLongestDelay(0)
	var nodes []*Node
	for i, x := range s.nodes {
		nodes = append(nodes, x.node)
		for _, y := range s.nodes[:i] {
			s.net.setRoundTrip(x.id+":1", y.id+":1", roundTrip(x, y))
		}
	}
	replaceKeptPings(s.t.Context(), nodes)
	time.Sleep(pingEvery)
}

package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/internal/sleep"
)

// checkNodesKeepUpWithOneFarAway moves one node far away, and resets its connections under a load of more entries
// than raft alone would send it. After one more fault, every node must come within a few round trips of the leader.
func (s *simCluster) checkNodesKeepUpWithOneFarAway() {
	far, roundTrip := s.nodes[s.rng.Intn(len(s.nodes))], time.Duration(250+s.rng.Intn(51))*time.Millisecond
	s.placeOneNodeFarAway(far, roundTrip)
	defer s.placeNodesAtRandom(true)
	defer s.net.setLongestDelay(2 * time.Millisecond)

	ctx, cancel := context.WithCancel(context.Background())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	load.Go(func() { s.makeEntriesOneAfterAnother(ctx) })

	s.injectRandomFault()
	s.placeOneNodeFarAway(far, roundTrip) // the fault may have moved the nodes
	for _, x := range s.nodes {
		s.net.resetConnectionsBetween(x.id+":1", far.id+":1")
	}
	s.waitUntil("a near node leads", func() bool { return s.awaitLeader() != far })

	leader := s.awaitLeader().node
	began, first := time.Now(), leader.fsm.Index()
	var checks sync.WaitGroup
	for _, x := range s.nodes {
		checks.Go(func() {
			if _, err := awaitKeepingUp(leader, x.node, roundTrip, 30*time.Second); err != nil {
				s.t.Error(err)
			}
		})
	}
	checks.Wait()

	inOneRoundTrip := float64(leader.fsm.Index()-first) * roundTrip.Seconds() / time.Since(began).Seconds()
	if inOneRoundTrip > float64(raft.DefaultConfig().MaxAppendEntries) {
		s.keptUp++
	}
}

func (s *simCluster) placeOneNodeFarAway(far *simNode, roundTrip time.Duration) {
	s.placeNodesAtRandom(false)
	s.net.setLongestDelay(0)
	for _, x := range s.nodes {
		s.net.setRoundTrip(x.id+":1", far.id+":1", roundTrip)
	}
}

// makeEntriesOneAfterAnother has whichever node leads make about 500 empty entries a second.
func (s *simCluster) makeEntriesOneAfterAnother(ctx context.Context) {
	for sleep.For(ctx, 2*time.Millisecond) == nil {
		for _, x := range s.nodes {
			s.mu.Lock()
			n := x.node
			s.mu.Unlock()
			if n != nil && n.isLeader() {
				call, cancel := context.WithTimeout(ctx, time.Second)
				n.entryBatcher.Submit(call, proposal.New(call, nil))
				cancel()
			}
		}
	}
}

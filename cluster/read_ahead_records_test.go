package cluster

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

func TestReplaysFromDiskDoNotDelayNewKeys(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		const read = 20 * time.Millisecond
		s.commitKeysThenSlowDiskReads(900, read)
		leader, others := s.leaderAndFollowers()

		for name, duplicates := range map[string]func(){
			"replayed by the leader": func() { leader.node.ReplayEach(reserveCmdsForKeyRange(0, 300)) },
			"replayed by a follower": func() { mustProposeUnrefused(t, others[0].node, reserveCmdsForKeyRange(300, 600)...) },
			"decided by the log": func() {
				mustProposeUnrefused(t, others[1].node, append(reserveCmdsForKeyRange(600, 900), reserveCmd("new-key-0"))...)
			},
		} {
			var storm sync.WaitGroup
			storm.Go(duplicates)
			for i := range 60 { // also while every node counts the replays
				began := time.Now()
				reserveAndCommit(t, leader.node, fmt.Sprintf("new-%x-%d", name, i))
				if took := time.Since(began); took > 3*read {
					t.Fatalf("beside duplicates that are %s, a new key took %v, want at most %v", name, took, 3*read)
				}
				time.Sleep(50 * time.Millisecond)
			}
			storm.Wait()
		}

		for _, x := range s.nodes {
			if n := x.state.readsUnderLock.Load(); n > 0 {
				t.Errorf("%s has read from its disk %d times while it held the state machine's lock, want never",
					x.id, n)
			}
		}
	})
}

package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/testio"
	"github.com/onced/onced/internal/sleep"
)

func TestNodesWithSlowDisksStillElectALeader(t *testing.T) {
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { checkElectionOnSlowDisks(t, size) })
	}
}

func checkElectionOnSlowDisks(t *testing.T, size int) {
	withFaultyCluster(t, size, func(t *testing.T, fc *faultyCluster) {
		for i := range fc.faults {
			fc.faults[i].syncDelay.Store(int64(150 * time.Millisecond))
		}
		fc.crash(fc.leader)

		// A rival that is still storing its vote when the winner's first heartbeat comes may begin another term.
		for began := time.Now(); !fc.allFollowOneLeader(); time.Sleep(sleep.FastTick) {
			if time.Since(began) > 2*time.Minute { // raft's timers are random
				t.Fatal("the nodes have not agreed on a leader")
			}
		}
		fc.assertGrantsWithin(5*time.Second, fc.nthFollowerIndex(1), fc.nthFollowerIndex(2))
		fc.assertKeepsGranting(maxElectionDoublings*leaderStableAfter+2*time.Second, fc.nthFollowerIndex(1))
		for _, n := range fc.runningNodes() {
			if got := n.electionTimeout(); got != n.cfg.electionTimeout() {
				t.Errorf("%s has an election timeout of %v under a stable leader, want it back at %v",
					n.ID(), got, n.cfg.electionTimeout())
			}
		}
	})
}

// allFollowOneLeader reports whether all running nodes know the same leader, in a later term than the first one's.
func (fc *faultyCluster) allFollowOneLeader() bool {
	first := fc.runningNodes()[0].raft.Load()
	_, leader := first.LeaderWithID()
	for _, n := range fc.runningNodes() {
		r := n.raft.Load()
		if _, id := r.LeaderWithID(); id != leader || r.CurrentTerm() != first.CurrentTerm() {
			return false
		}
	}
	return leader != "" && first.CurrentTerm() > fc.leaderTerm
}

func TestANodeThatWasCutOffKeepsItsElectionTimeout(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		alone := fc.nodes[fc.leader]
		fc.crash(fc.nthFollowerIndex(1))
		fc.crash(fc.nthFollowerIndex(2))
		time.Sleep(30 * time.Second)
		if got := alone.electionTimeout(); got != alone.cfg.electionTimeout() {
			t.Errorf("election timeout of a node that reaches nobody = %v, want it unchanged at %v",
				got, alone.cfg.electionTimeout())
		}
	})
}

func TestTheElectionTimeoutRisesByStepsToALimit(t *testing.T) {
	t.Parallel()
	var p electionTimeoutBackoff
	now := time.Now()
	for term := uint64(1); term < 10; term++ {
		p.observeTerm(now, term, false, time.Second)
		p.observeTerm(now, term, false, time.Second) // a term counts once
		if want := min(int(term)-1, maxElectionDoublings); p.doublings != want {
			t.Fatalf("the election timeout has doubled %d times in term %d, want %d", p.doublings, term, want)
		}
	}
}

// A node that reaches nobody does not raise its term, however often it asks for
// votes. With a higher term it would depose the leader when it is back. This is
// pre-vote, through the product's own transport: raft silently turns it off if a wrapper hides it.
func TestPreVoteKeepsAnIsolatedNodeFromRaisingItsTerm(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testPreVoteKeepsAnIsolatedNodeFromRaisingItsTerm)
}

func testPreVoteKeepsAnIsolatedNodeFromRaisingItsTerm(t *testing.T) {
	logs := map[string]*testio.Buffer{"n1": {}, "n2": {}, "n3": {}}
	c := startTestCluster(t, 3, "", func(cfg *Config) {
		quickElections(cfg)
		cfg.Logger = slog.New(slog.NewTextHandler(logs[cfg.NodeID], nil))
	})
	alone := c.nodes[(c.leaderIndex()+1)%3]
	for i, n := range c.nodes {
		if n != alone {
			c.crash(i)
		}
	}
	before := alone.raft.Load().CurrentTerm()
	c.eventually("the isolated node has lost three pre-vote campaigns", func() error {
		if n := strings.Count(logs[alone.ID()].String(), "pre-vote campaign failed"); n < 3 {
			return errors.New("not yet")
		}
		return nil
	})
	// One more is allowed: an election may have been won just before the others
	// died.
	if after := alone.raft.Load().CurrentTerm(); after > before+1 {
		t.Errorf("an isolated node raised its term from %d to %d, want pre-vote to prevent that", before, after)
	}
}

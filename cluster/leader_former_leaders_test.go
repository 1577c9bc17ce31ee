package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/lab/nodetest"
)

// withAvoidingLeader runs f when n1 has just begun to lead. Only the nodes in willing lack avoid-leading.
// No node has led in the last ten minutes but n1 and n2.
func withAvoidingLeader(t *testing.T, willing []string, f func(t *testing.T, fc *faultyCluster)) {
	if testing.Short() {
		t.Skip("slow")
	}
	withNearFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.moveLeaderTo(1)
		time.Sleep(time.Second)
		for _, n := range fc.nodes {
			n.leader.former.mu.Lock()
			clear(n.leader.former.since)
			n.leader.former.mu.Unlock()
		}
		fc.moveLeaderTo(0)
		f(t, fc)
	}, func(cfg *Config) {
		cfg.AvoidLeading = !slices.Contains(willing, cfg.NodeID)
		cfg.Multiplier = 10 // fewer heartbeats to simulate
	})
}

func (fc *faultyCluster) moveLeaderTo(i int) {
	fc.t.Helper()
	if err := fc.nodes[fc.leaderIndex()].MoveLeader(fc.t.Context(), fsm.Basis{}, fc.members[i].ID); err != nil {
		fc.t.Fatal(err)
	}
	fc.leader, fc.leaderTerm = fc.leaderIndex(), fc.nodes[i].raft.Load().CurrentTerm()
}

// timeUntilLeading returns limit if node i does not lead by then.
func (fc *faultyCluster) timeUntilLeading(i int, limit time.Duration) time.Duration {
	began := time.Now()
	for !fc.nodes[i].isLeader() && time.Since(began) < limit {
		time.Sleep(100 * time.Millisecond)
	}
	return min(time.Since(began), limit)
}

func TestALeaderThatAvoidsLeadingHandsOverAfterAMinute(t *testing.T) {
	withAvoidingLeader(t, []string{"n2", "n3"}, func(t *testing.T, fc *faultyCluster) {
		for i, x := range fc.nodes[2].Status(t.Context()).Nodes {
			if x.AvoidsLeading != (i == 0) {
				t.Errorf("the status says that %s avoids leading: %t", x.ID, x.AvoidsLeading)
			}
		}
		fc.assertKeepsGranting(health.SteadyFor-time.Second, 1)
		fc.assertLeaderUnchanged()

		fc.assertKeepsGranting(5*time.Second, 1)
		fc.assertLeaderDropEvent(0, "hands over leadership: it has the setting avoid-leading")
		fc.leader, fc.leaderTerm = 2, fc.leaderTerm+1 // n2 has led lately
		fc.assertLeaderUnchanged()
	})
}

func TestALeaderThatAvoidsLeadingWaitsForAVoterThatKeepsUp(t *testing.T) {
	withAvoidingLeader(t, []string{"n3"}, func(t *testing.T, fc *faultyCluster) {
		fc.assertKeepsGranting(30*time.Second, 0)
		fc.faults[2].applyDelay.Store(int64(time.Second)) // too short to count as stuck
		fc.assertKeepsGranting(15*time.Second, 0)
		fc.faults[2].applyDelay.Store(0)

		if took := fc.timeUntilLeading(2, 2*health.SteadyFor); took < health.SteadyFor-5*time.Second || took > health.SteadyFor+5*time.Second {
			t.Errorf("n3 leads %v after it has caught up, want about %v", took, health.SteadyFor)
		}
	})
}

func TestLeadershipGoesSixTimesAnHourToAVoterThatFailsWheneverItLeads(t *testing.T) {
	if nodetest.RaceShortOrLong(true, false, false) {
		t.Skip("slow; the other tests of this file have the same goroutines")
	}
	withAvoidingLeader(t, []string{"n3"}, func(t *testing.T, fc *faultyCluster) {
		terms := 0
		for end := time.Now().Add(time.Hour); fc.timeUntilLeading(2, time.Until(end)) > 0 && time.Now().Before(end); terms++ {
			fc.crash(2)
			time.Sleep(20 * time.Second)
			fc.openNode(2)

			// The next leader has just restarted, and knows of n3's term only from the pongs.
			time.Sleep(20 * time.Second)
			follower := 1 - fc.leaderIndex()
			fc.stopNode(follower)
			fc.openNode(follower)
			time.Sleep(20 * time.Second)
			fc.moveLeaderTo(follower)
		}
		if terms != 6 {
			t.Errorf("n3 has led %d times in an hour, want 6", terms)
		}
	})
}

// No node has seen that voter lead, and yet each try costs an election.
func TestAVoterThatCannotWinIsNotGivenLeadershipAgainAtOnce(t *testing.T) {
	withAvoidingLeader(t, []string{"n3"}, func(t *testing.T, fc *faultyCluster) {
		fc.blockDialsFromTo(2, 0)
		fc.blockDialsFromTo(2, 1)
		time.Sleep(health.SteadyFor + 45*time.Second)
		fc.assertLeaderDropEvent(0, "it has the setting avoid-leading")

		fc.leader = fc.leaderIndex()
		fc.leaderTerm = fc.nodes[fc.leader].raft.Load().CurrentTerm()
		time.Sleep(2 * health.SteadyFor)
		fc.assertLeaderUnchanged()
	})
}

func TestWhatANodeThatIsGoneKnewOfFormerLeadersDoesNotCountForEver(t *testing.T) {
	withAvoidingLeader(t, []string{"n2"}, func(t *testing.T, fc *faultyCluster) {
		time.Sleep(2 * pingEvery)
		fc.crash(2)
		if took := fc.timeUntilLeading(1, 2*formerLeaderFor); took < formerLeaderFor-10*time.Second || took > formerLeaderFor+10*time.Second {
			t.Errorf("n2 leads again after %v, want about %v", took, formerLeaderFor)
		}
	})
}

func TestAStoppingLeaderHandsOverToAVoterThatAvoidsLeading(t *testing.T) {
	withAvoidingLeader(t, []string{"n3"}, func(t *testing.T, fc *faultyCluster) {
		fc.moveLeaderTo(2)
		fc.stopNode(2)
		fc.assertGrantsWithin(time.Second, 0, 1)
	})
}

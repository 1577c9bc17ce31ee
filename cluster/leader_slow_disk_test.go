package cluster

import (
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/health"
)

func TestASlowLeaderHandsOver(t *testing.T) {
	for _, sync := range []time.Duration{300 * time.Millisecond, 700 * time.Millisecond} {
		t.Run(sync.String(), func(t *testing.T) {
			withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				began := time.Now()
				fc.faults[fc.leader].syncDelay.Store(int64(sync))
				for quick := false; !quick; {
					took, granted := fc.reserveNewKey(fc.nthFollower(1))
					quick = granted && took < health.SlowSync
					if time.Since(began) > 20*time.Second {
						t.Fatalf("a claim still takes %v after 20 s, want the leader with the slow disk to hand over",
							took)
					}
				}
				t.Logf("quick again after %v", time.Since(began))
				fc.assertLeaderDropEvent(fc.leader, "hands over leadership: a sync takes "+sync.String())
				fc.assertKeepsGranting(10*time.Second, fc.nthFollower(1), fc.nthFollower(2))
				fc.assertReportedUnhealthy(fc.nthFollower(1), fc.leader, "has a slow disk: a sync takes "+sync.String())

				fc.faults[fc.leader].syncDelay.Store(0)
				time.Sleep(20 * time.Second)
				if status := fc.nodes[fc.nthFollower(1)].Status(t.Context()); status.Quorum.CanLose != 1 {
					t.Errorf("the idle cluster has not noticed that the disk has recovered: %+v", status.Nodes)
				}
			})
		})
	}
}

func TestALeaderSaysThatItsDiskSilencedIt(t *testing.T) {
	withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.nodes[fc.leader].store.Stalls.Add(1)
		time.Sleep(2 * time.Second)
		fc.assertLeaderDropEvent(fc.leader, "its disk did not respond in time")
	})
}

// Every write would still wait for a slow disk.
func TestASlowLeaderStaysWithoutAFasterMajority(t *testing.T) {
	for name, third := range map[string]func(fc *faultyCluster){
		"the third node is down": func(fc *faultyCluster) { fc.crash(fc.nthFollower(2)) },
		"the third node is slow": func(fc *faultyCluster) { fc.faults[fc.nthFollower(2)].syncDelay.Store(int64(health.SlowSync)) },
	} {
		t.Run(name, func(t *testing.T) {
			withFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
				fc.assertKeepsGranting(2*time.Second, fc.leader)
				third(fc)
				fc.faults[fc.leader].syncDelay.Store(int64(2 * health.SlowSync))
				fc.assertKeepsGranting(4*health.SlowFor, fc.nthFollower(1))
				fc.assertLeaderUnchanged()
			})
		})
	}
}

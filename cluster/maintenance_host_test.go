package cluster

import (
	"fmt"
	"testing"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestSweepSizeGrowsWithTheNumberOfImportedKeys(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, _ := s.leaderAndFollowers()
		settle := &fsm.Command{Op: fsmpb.Op_OP_SETTLE, Namespace: "default", Reason: "import", Actor: "test"}
		for i := range 900 {
			settle.Settlements = append(settle.Settlements, &fsmpb.Settlement{Key: fmt.Sprint("imported-", i), Verdict: fsmpb.Verdict_VERDICT_COMMITTED})
		}
		host := nodeAsMaintenanceHost{leader.node}
		before := host.Writes()
		mustPropose(t, leader.node, settle)
		if got := host.Writes() - before; got < 900 {
			t.Errorf("after an import of 900 keys: the next sweep makes up for %d records, want at least 900", got)
		}
	})
}

func TestTheSweeperLearnsOfCallsAndOfAFollowersDisk(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		host := nodeAsMaintenanceHost{leader.node}
		before := host.Commands()
		mustPropose(t, leader.node, reserveCmd("beside-1"))
		if got := host.Commands(); got == before {
			t.Errorf("commands after a call = %d, want more than before it", got)
		}

		if host.IsAnyDiskLowOnSpace() {
			t.Error("a disk is low on space in a new cluster, want none")
		}
		others[0].space.Store(&storage.Space{Free: 150 << 20, Total: 1 << 30})
		s.waitUntil("the leader knows that a follower is low on space", host.IsAnyDiskLowOnSpace)
	})
}

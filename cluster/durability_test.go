package cluster

import (
	"context"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

// startClusterWithLogGates starts three nodes. A node's appends to its log wait while the gate of its id is shut.
func startClusterWithLogGates(t *testing.T) (*testCluster, map[string]*blockingGate) {
	t.Helper()
	gates := map[string]*blockingGate{"n1": {}, "n2": {}, "n3": {}}
	c := startTestCluster(t, 3, "", func(cfg *Config) {
		gate := gates[cfg.NodeID]
		cfg.wrapLogs = func(s raft.LogStore) raft.LogStore { return blockableLogStore{s, gate} }
	})
	for _, gate := range gates {
		t.Cleanup(gate.open)
	}
	return c, gates
}

// TestLogSyncsEntriesBeforeAnAppendReturns has the other half of durability: what is stored survives a power cut.
func TestAWriteIsAcknowledgedOnlyOnceAMajorityHasStoredIt(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		c, gates := startClusterWithLogGates(t)
		leads := c.leaderIndex()
		leader := c.nodes[leads]
		first, second := gates[c.members[(leads+1)%3].ID], gates[c.members[(leads+2)%3].ID]
		c.awaitLogReplicated(leader)

		first.shut()
		second.shut()
		ctx, cancel := context.WithTimeout(t.Context(), leader.raftConfig().LeaderLeaseTimeout/2)
		defer cancel()
		if d, err := leader.Propose(ctx, []*fsm.Command{reserveCmd("order-0001")}, 0); err == nil {
			t.Errorf("reserve that only the leader has stored: outcome = %v, want no decision", d.Results[0].Outcome)
		}

		first.open()
		reserveAndCommit(t, leader, "order-0002")
	})
}

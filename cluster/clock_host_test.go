package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

// TestARestartedNodeReplaysNoResponseUntilItHearsALeader starts a node alone, on a snapshot that has an outcome.
// Until the node has heard log time, it cannot tell whether the outcome has
// expired, or whether the key was claimed anew. So it must not replay the outcome.
// A chaos run found an outcome that was replayed 31 s after its end, when the key
// had another one (seed 504, disk).
func TestARestartedNodeReplaysNoResponseUntilItHearsALeader(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inVirtualTime(t, testARestartedNodeReplaysNoResponseUntilItHearsALeader)
}

func testARestartedNodeReplaysNoResponseUntilItHearsALeader(t *testing.T) {
	disks := map[string]*inMemoryStores{"n1": newInMemoryStores(), "n2": newInMemoryStores(), "n3": newInMemoryStores()}
	c := startTestCluster(t, 3, "", func(cfg *Config) { cfg.memory = disks[cfg.NodeID] })
	old := c.followerIndex()
	reserveAndCommit(t, c.nodes[old], "kept-on-disk")
	c.eventually("the follower can replay the outcome", func() error {
		if d := c.nodes[old].prefetchAndReplayResponses([]*fsm.Command{reserveCmd("kept-on-disk")}, allResponses); d == nil {
			return errors.New("not yet")
		}
		return nil
	})
	c.eventually("a snapshot is taken", func() error {
		if err := c.nodes[old].raft.Load().Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return err
		}
		return nil
	})

	for i := range c.nodes {
		c.crash(i)
	}
	if err := c.startNode(old); err != nil {
		t.Fatal(err)
	}
	n := c.nodes[old]
	n.fsm.Read(func(m *fsm.Machine) {
		if r, ok := m.Record("default", "kept-on-disk"); !ok || !r.Settled() {
			t.Fatal("the snapshot has no outcome: the test shows nothing")
		}
	})

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if d, err := n.Propose(ctx, []*fsm.Command{reserveCmd("kept-on-disk")}, 0); err == nil {
		t.Errorf("a node that has been alone since its start responded %v as of %d, want no replay from its old data",
			d.Results[0].Outcome, d.Time)
	}

	for i := range c.nodes {
		if i != old {
			if err := c.startNode(i); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.waitReady()
	if r, d := mustPropose(t, n, reserveCmd("kept-on-disk")); r.Outcome != fsm.OutcomeReplayed || !d.Local {
		t.Errorf("duplicate after the others are back: %v %s, from memory %v; want a replay from memory",
			r.Outcome, r.Code, d.Local)
	}
}

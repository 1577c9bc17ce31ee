package cluster

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

// A node that was away is not ready before it has applied what the leader had when
// this node first heard it. Until then its memory is that of its last stop.
func TestNotReadyUntilCaughtUp(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testNotReadyUntilCaughtUp)
}

func testNotReadyUntilCaughtUp(t *testing.T) {
	disks := map[string]*inMemoryStores{"n1": newInMemoryStores(), "n2": newInMemoryStores(), "n3": newInMemoryStores()}
	gates := map[string]*blockingGate{"n1": {}, "n2": {}, "n3": {}}
	c := startTestCluster(t, 3, "", func(cfg *Config) {
		cfg.memory = disks[cfg.NodeID]
		g := gates[cfg.NodeID]
		cfg.wrapLogs = func(s raft.LogStore) raft.LogStore { return blockableLogStore{s, g} }
	})

	away := c.followerIndex()
	c.crash(away)
	c.commitKeys("away", 16)
	g := gates[c.members[away].ID]
	g.shut()
	t.Cleanup(g.open)
	if err := c.start(away); err != nil {
		t.Fatal(err)
	}

	n := c.nodes[away]
	c.eventually("the returning node has heard the leader", func() error {
		if n.Leader() == "" || n.catchUpTarget.Load() == 0 || g.waiting.Load() == 0 {
			return errors.New("not yet")
		}
		return nil
	})

	caughtUp := true
	for _, k := range n.Ready() {
		if k.Name == "caughtUp" {
			caughtUp = k.OK
		}
	}
	n.fsm.withReadLock(func(m *fsm.Machine) {
		if _, ok := m.Record("default", "away-000015"); ok || m.Index() >= n.catchUpTarget.Load() {
			t.Error("the node has caught up although its log is blocked, so the test shows nothing")
		}
	})
	if caughtUp {
		t.Errorf("the node says that it has caught up at index %d, but the leader was at %d",
			n.fsm.lastAppliedIndex(), n.catchUpTarget.Load())
	}

	g.open()
	c.waitReady()
	c.assertHasKeys(n, "away", 16)
}

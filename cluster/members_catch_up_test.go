package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/replication"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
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
	if err := c.startNode(away); err != nil {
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
	n.fsm.Read(func(m *fsm.Machine) {
		if _, ok := m.Record("default", "away-000015"); ok || m.Index() >= n.catchUpTarget.Load() {
			t.Error("the node has caught up although its log is blocked, so the test shows nothing")
		}
	})
	if caughtUp {
		t.Errorf("the node says that it has caught up at index %d, but the leader was at %d",
			n.fsm.Index(), n.catchUpTarget.Load())
	}

	g.open()
	c.waitReady()
	c.assertHasCommittedKeys(n, "away", 16)
}

func TestANodeCatchesUpOverASlowLink(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		far := others[0]
		s.net.slow.Store(far.id+":1", 200_000)
		commitLargeResponses(t, leader.node, 8, time.Hour)
		s.waitUntil("the node that lags behind a slow link is not ready", func() bool { return !far.isReady() })
		s.waitUntil("the node behind the slow link has caught up and is ready", far.isReady)
	})
}

// A snapshot brings today's state under the index of an older mark.
func TestStatusCountsANodeForQuorumOnlyOnceItHasTheLog(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		far := others[0]
		var views atomic.Int32
		leader.node.store.ServeSnapshots(func() *fsm.View { views.Add(1); return leader.node.View() })

		s.stopNode(far, false)
		s.writeUntilLogsTruncated(leader.lastLogIndex() + 64)
		if err := leader.node.raft.Load().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		commitLargeResponses(t, leader.node, 6, time.Second)
		end := leader.lastLogIndex()
		time.Sleep(2 * replication.RedialAtMost)
		if n := views.Load(); n > 0 {
			t.Errorf("the leader has read its state %d times for a dead node", n)
		}

		s.net.slow.Store(far.id+":1", 200_000)
		s.reopenStoppedNode(far)
		s.waitUntil("the returning node has the leader's state", func() bool { return far.node.fsm.Index() >= end })
		st := leader.node.Status(t.Context())
		if x := st.Nodes[slices.Index(s.nodes, far)]; far.isReady() || !x.CatchingUp || x.Lag == 0 || st.Quorum.CanLose != 0 {
			t.Errorf("with the state but not the log: ready %v, %+v, %+v; want it catching up and not counted",
				far.isReady(), x, st.Quorum)
		}

		s.waitUntil("the returning node is ready", far.isReady)
		if q := leader.node.Status(t.Context()).Quorum; far.lastLogIndex() < end || q.CanLose != 1 {
			t.Errorf("the node is ready with %d of %d entries, quorum %+v; want all entries, and one node to spare",
				far.lastLogIndex(), end, q)
		}
	})
}

func TestANodeReplaysNoResponseBeforeItHasCaughtUp(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testANodeReplaysNoResponseBeforeItHasCaughtUp)
}

func testANodeReplaysNoResponseBeforeItHasCaughtUp(t *testing.T) {
	n := startTestCluster(t, 1, "", nil).nodes[0]
	reserveAndCommit(t, n, "settled")
	duplicate := []*fsm.Command{reserveCmd("settled")}

	n.caughtUp.Store(false)
	if d := n.prefetchAndReplayResponses(duplicate, allResponses); d != nil {
		t.Error("the node replays from memory before it has caught up")
	}
	n.caughtUp.Store(true)
	if d := n.prefetchAndReplayResponses(duplicate, allResponses); d == nil {
		t.Error("the node does not replay from memory after it has caught up")
	}
}

func TestANodeThatIsBehindRefusesCalls(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testANodeThatIsBehindRefusesCalls)
}

func testANodeThatIsBehindRefusesCalls(t *testing.T) {
	c := startTestCluster(t, 3, "", nil)
	n := c.nodes[c.followerIndex()]
	c.eventually("a node that is behind the leader refuses a call", func() error {
		n.behind.Store(true) // until its next ping shows otherwise
		_, err := n.Propose(timeoutContext(t), []*fsm.Command{reserveCmd("new")}, 0)
		refusal, ok := errors.AsType[*idem.Error](err)
		if !ok || refusal.Applied != idem.AppliedNo || !strings.Contains(refusal.Detail, "behind the leader") {
			return fmt.Errorf("got %v", err)
		}
		return nil
	})
}

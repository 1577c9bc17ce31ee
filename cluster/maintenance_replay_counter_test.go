package cluster

import (
	"fmt"
	"testing"

	"github.com/onced/onced/fsm"
)

// awaitReplayCount waits until every running node has counted so many replays of a key.
func (c *testCluster) awaitReplayCount(key string, want uint64) {
	c.t.Helper()
	for _, n := range c.runningNodes() {
		c.eventually(fmt.Sprintf("%d replays are counted", want), func() error {
			var got, version uint64
			n.fsm.Read(func(m *fsm.Machine) {
				r, _ := m.Record("default", key)
				got, version = r.Replays, r.Version
			})
			if got != want {
				return fmt.Errorf("%s counts %d", n.ID(), got)
			}
			if version != 2 {
				c.t.Errorf("counting replays changed the record's version to %d, want 2", version)
			}
			return nil
		})
	}
}

func TestReplaysAreCountedOnceOverAllNodes(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testReplaysAreCountedOnceOverAllNodes)
}

func testReplaysAreCountedOnceOverAllNodes(t *testing.T) {
	c := startTestCluster(t, 3, "", nil)
	reserveAndCommit(t, c.nodes[0], "counted-key")
	c.awaitSameState()
	for i := range 20 {
		mustPropose(t, c.nodes[i%3], reserveCmd("counted-key"))
	}
	for i := range 10 { // and some that go through the log
		list := []*fsm.Command{reserveCmd(fmt.Sprintf("beside-%06d", i)), reserveCmd("counted-key")}
		if d, err := c.nodes[i%3].Propose(timeoutContext(t), list, 0); err != nil || d.Local || d.Results[1].Outcome != fsm.OutcomeReplayed {
			t.Fatalf("list with a new key and a duplicate: %+v, %v, want a replay through the log", d, err)
		}
	}
	c.awaitReplayCount("counted-key", 30)
	c.awaitSameState()
}

// TestReplaysOfALeavingNodeAreCounted stops a follower, and then the leader,
// gracefully, right after they have served replays.
func TestReplaysOfALeavingNodeAreCounted(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testReplaysOfALeavingNodeAreCounted)
}

func testReplaysOfALeavingNodeAreCounted(t *testing.T) {
	c := startTestCluster(t, 3, t.TempDir(), nil)
	reserveAndCommit(t, c.nodes[0], "counted-key")
	c.awaitSameState()
	var served uint64
	for _, which := range []func() int{c.followerIndex, c.leaderIndex} {
		i := which()
		for range 7 {
			mustPropose(t, c.nodes[i], reserveCmd("counted-key"))
			served++
		}
		c.stopNode(i)
		c.awaitReplayCount("counted-key", served)
		if err := c.startNode(i); err != nil {
			t.Fatal(err)
		}
		c.waitReady()
	}
}

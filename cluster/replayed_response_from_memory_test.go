package cluster

import (
	"testing"

	"github.com/onced/onced/fsm"
)

func TestSettledIsReplayedFromMemory(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, testSettledIsReplayedFromMemory)
}

func testSettledIsReplayedFromMemory(t *testing.T) {
	c := startTestCluster(t, 3, "", nil)
	reserveAndCommit(t, c.nodes[0], "memory-key")
	c.awaitSameState()
	for _, n := range c.nodes {
		entries, forwarded := n.entries.Load(), n.forwarded.Load()
		r, d := mustPropose(t, n, reserveCmd("memory-key"))
		if r.Outcome != fsm.OutcomeReplayed || !d.Local {
			t.Errorf("duplicate on %s: %v %s, from memory %v; want a replay from memory",
				n.ID(), r.Outcome, r.Code, d.Local)
		}
		if e, f := n.entries.Load(), n.forwarded.Load(); e != entries || f != forwarded {
			t.Errorf("%s wrote %d entries and forwarded %d messages for a replay, want none",
				n.ID(), e-entries, f-forwarded)
		}
	}
}

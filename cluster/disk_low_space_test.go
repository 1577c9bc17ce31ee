package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

func TestSnapshotSpaceWarningLastsUntilTheNodeAdvances(t *testing.T) {
	var w snapshotDoesNotFitTracker
	for i, step := range []struct {
		lackedRoom bool
		index      uint64
		warnings   int
	}{{false, 0, 0}, {false, 7, 0}, {true, 8, 1}, {false, 8, 1}, {false, 9, 0}, {false, 9, 0}} {
		if got := w.updateWarnings(step.lackedRoom, step.index); len(got) != step.warnings {
			t.Errorf("step %d: warnings that a snapshot does not fit = %v, want %d", i, got, step.warnings)
		}
	}
}

func TestLowDiskSpaceRefusesOnlyNewClaims(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		short := &storage.Space{Free: 90 << 20, Total: 1 << 30}
		first, _ := s.leaderAndFollowers()
		first.space.Store(short)
		time.Sleep(2 * pingEvery)
		leader, others := s.leaderAndFollowers()
		if leader == first {
			t.Fatal("the only node that is low on space still leads")
		}

		reserveAndCommit(t, first.node, "settled-1")
		claim, _ := mustPropose(t, first.node, reserveCmd("claimed-1"))
		for _, full := range [][]*simNode{others, s.nodes} {
			for _, x := range full {
				x.space.Store(short)
			}
			time.Sleep(2 * pingEvery)
			d, err := first.node.Propose(t.Context(), []*fsm.Command{
				reserveCmd("settled-1"), reserveCmd("new-key-1"), commitCmd("claimed-1", claim.Record.Token),
			}, 0)
			if err != nil {
				t.Fatal(err)
			}
			if r := d.Results; r[0].Outcome != fsm.OutcomeReplayed || r[2].Outcome != fsm.OutcomeCommitted ||
				r[1].Code != idem.CodeUnavailable || r[1].Unknown || !strings.Contains(r[1].Detail, first.id) {
				t.Errorf("with %d disks low on space: %+v, want a replay, a refused new claim, and a commit",
					len(full), r)
			}
		}

		for _, x := range s.nodes {
			x.space.Store(nil)
		}
		time.Sleep(2 * pingEvery)
		reserveAndCommit(t, first.node, "new-key-1")
	})
}

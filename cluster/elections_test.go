package cluster

import (
	"testing"
	"time"
)

func TestSlowDisksElect(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		for i := range w.beds {
			w.beds[i].sync.Store(int64(150 * time.Millisecond))
		}
		w.crash(w.lead)
		w.grantsWithin(30*time.Second, w.other(1), w.other(2))
		w.keepsGranting(maxElectionSteps*stableFor+2*time.Second, w.other(1))
		for _, n := range w.up() {
			if got := n.electionTimeout(); got != n.cfg.electionTimeout() {
				t.Errorf("%s has an election timeout of %v under a stable leader", n.ID(), got)
			}
		}
	})
}

func TestANodeThatWasCutOffKeepsItsElectionTimeout(t *testing.T) {
	inWard(t, 3, func(t *testing.T, w *ward) {
		alone := w.nodes[w.lead]
		w.crash(w.other(1))
		w.crash(w.other(2))
		time.Sleep(30 * time.Second)
		if got := alone.electionTimeout(); got != alone.cfg.electionTimeout() {
			t.Errorf("the election timeout is %v", got)
		}
	})
}

func TestTheElectionTimeoutRisesByStepsToALimit(t *testing.T) {
	t.Parallel()
	var p electionPace
	now := time.Now()
	for term := uint64(1); term < 10; term++ {
		for _, led := range []bool{false, false} {
			p.observe(now, term, led, time.Second)
		}
		if want := min(int(term)-1, maxElectionSteps); p.steps != want {
			t.Fatalf("%d steps in term %d, want %d", p.steps, term, want)
		}
	}
}

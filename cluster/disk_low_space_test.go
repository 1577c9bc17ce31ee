package cluster

import "testing"

func TestTheWarningOfASnapshotLastsUntilTheNodeGetsFurther(t *testing.T) {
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

package fsm

import (
	"fmt"
	"testing"
	"time"
)

// sweptSpanCountingEngine is an engine that counts the spans that sweeps clear.
type sweptSpanCountingEngine struct {
	Engine
	n int
}

func (e *sweptSpanCountingEngine) Commit(changes []Change, cleared ...Span) {
	for _, span := range cleared {
		if span.Swept() {
			e.n++
		}
	}
	e.Engine.Commit(changes, cleared...)
}

// A record that the sweep leaves must keep its place in the removal index, or it would
// stay for ever.
func TestSweepRangeDeletesOnlyIndexEntriesOfRemovedRecords(t *testing.T) {
	t.Parallel()
	const records = 3 * minSweptAsSpan
	key := func(i int) string { return fmt.Sprintf("order-%08d", i) }
	for name, c := range map[string]struct {
		entry          []*Command
		removed, spans int
	}{
		"all":                     {[]*Command{sweepCmd(MaxSweep)}, records, 1},
		"up to the limit":         {[]*Command{sweepCmd(minSweptAsSpan)}, minSweptAsSpan, 1},
		"few":                     {[]*Command{sweepCmd(minSweptAsSpan - 1)}, minSweptAsSpan - 1, 0},
		"around a used record":    {[]*Command{reserveCmd(key(7), "b"), sweepCmd(MaxSweep)}, records - 1, 0},
		"up to a used record":     {[]*Command{reserveCmd(key(minSweptAsSpan), "b"), sweepCmd(minSweptAsSpan)}, minSweptAsSpan, 1},
		"twice in one entry":      {[]*Command{sweepCmd(minSweptAsSpan), sweepCmd(minSweptAsSpan)}, 2 * minSweptAsSpan, 1},
		"and a key is used again": {[]*Command{sweepCmd(MaxSweep), cancelCmd(key(7))}, records - 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := &sweptSpanCountingEngine{Engine: NewMemory()}
			tm := &testMachine{tb: t, m: New(e), now: t0}
			for i := range records {
				tm.mustApply(commitCmd(key(i), tm.mustApply(reserveCmd(key(i), "a")).Record.Token, digestA))
			}

			tm.advanceClock(9 * 24 * time.Hour).applyEntry(c.entry...)
			assertIndexesAndCountsConsistent(t, tm.m)
			if removed := records - int(tm.m.RecordCount()); removed != c.removed || e.n != c.spans {
				t.Errorf("%d removed with %d spans, want %d with %d", removed, e.n, c.removed, c.spans)
			}

			tm.advanceClock(9 * 24 * time.Hour).mustApply(sweepCmd(MaxSweep))
			if left := tm.m.RecordCount(); left != 0 {
				t.Errorf("%d records are never removed", left)
			}
		})
	}
}

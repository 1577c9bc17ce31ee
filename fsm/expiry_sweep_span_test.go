package fsm

import (
	"fmt"
	"testing"
	"time"
)

// sweptSpans is an engine that counts the spans that sweeps clear.
type sweptSpans struct {
	Engine
	n int
}

func (e *sweptSpans) Commit(changes []Change, cleared ...Span) {
	for _, span := range cleared {
		if span.Swept() {
			e.n++
		}
	}
	e.Engine.Commit(changes, cleared...)
}

// A record that the sweep leaves must keep its place in the removal index, or it would
// stay for ever.
func TestLargeSweepsClearOnlyWhatTheyRemove(t *testing.T) {
	t.Parallel()
	const records = 3 * minSweptAsSpan
	key := func(i int) string { return fmt.Sprintf("order-%08d", i) }
	for name, c := range map[string]struct {
		entry          []*Command
		removed, spans int
	}{
		"all":                     {[]*Command{sweep(MaxSweep)}, records, 1},
		"up to the limit":         {[]*Command{sweep(minSweptAsSpan)}, minSweptAsSpan, 1},
		"few":                     {[]*Command{sweep(minSweptAsSpan - 1)}, minSweptAsSpan - 1, 0},
		"around a used record":    {[]*Command{reserve(key(7), "b"), sweep(MaxSweep)}, records - 1, 0},
		"up to a used record":     {[]*Command{reserve(key(minSweptAsSpan), "b"), sweep(minSweptAsSpan)}, minSweptAsSpan, 1},
		"twice in one entry":      {[]*Command{sweep(minSweptAsSpan), sweep(minSweptAsSpan)}, 2 * minSweptAsSpan, 1},
		"and a key is used again": {[]*Command{sweep(MaxSweep), cancel(key(7))}, records - 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := &sweptSpans{Engine: NewMemory()}
			g := &rig{tb: t, m: New(e), now: t0}
			for i := range records {
				g.must(commit(key(i), g.must(reserve(key(i), "a")).Record.Token, aHash))
			}

			g.pass(9 * 24 * time.Hour).entry(c.entry...)
			audit(t, g.m)
			if removed := records - int(g.m.RecordCount()); removed != c.removed || e.n != c.spans {
				t.Errorf("%d removed with %d spans, want %d with %d", removed, e.n, c.removed, c.spans)
			}

			g.pass(9 * 24 * time.Hour).must(sweep(MaxSweep))
			if left := g.m.RecordCount(); left != 0 {
				t.Errorf("%d records are never removed", left)
			}
		})
	}
}

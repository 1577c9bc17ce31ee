package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/onced/onced/internal/docblock"
)

// goal has the ratio that onced must reach, and a better one that it aims at.
type goal struct{ must, aim float64 }

// reached says which of the two a ratio reaches.
func (g goal) reached(v float64) string {
	better := g.aim - g.must // only its sign counts
	switch {
	case (v-g.aim)*better >= 0:
		return "aim"
	case (v-g.must)*better >= 0:
		return "must"
	}
	return "**neither**"
}

// target is a ratio with a goal, as a run measured it.
type target struct {
	what   string
	goal   goal
	values []float64 // one for each round
	whole  bool      // all of its part was measured
}

const targetHead = "| figure | median | rounds | must | aim | reached | commit |\n|---|--:|--:|--:|--:|---|---|\n"

func (t target) row(commit string) string {
	bound := "≥"
	if t.goal.aim < t.goal.must {
		bound = "≤"
	}
	return fmt.Sprintf("| %s | %s | %s %g | %s %g | %s | `%s` |\n",
		t.what, spreadCells(t.values), bound, t.goal.must, bound, t.goal.aim, t.goal.reached(median(t.values)), commit)
}

func (r *report) targets() (targets []target) {
	for _, t := range ratios {
		if v := t.values(r.rounds()); t.goal != (goal{}) && len(v) > 0 {
			_, whole := r.figuresOf(t.part)
			targets = append(targets, target{t.what, t.goal, v, whole})
		}
	}
	return targets
}

// compare measures the chosen parts, and ends with the table of their targets. If a later
// part fails, the earlier ones are still published.
func compare(ctx context.Context, o options) (err error) {
	var targets []target
	if len(o.needed()) > 0 {
		targets, err = peers(ctx, o)
	}
	if err == nil && slices.Contains(o.parts, partSize) {
		var more []target
		more, err = sizes(ctx, o)
		targets = append(targets, more...)
	}
	if len(targets) > 0 {
		fmt.Print(targetHead)
	}
	for _, t := range targets {
		fmt.Print(t.row(o.commit))
		if o.document != "" && t.whole {
			err = cmp.Or(err, docblock.Bench.WriteRow(o.targets, "targets", targetHead, t.row(o.commit)))
		}
	}
	return err
}

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/onced/onced/internal/docblock"
)

// goal has the ratio that onced must reach, and a better one that it aims at, or 0 for none.
type goal struct {
	must, aim float64
	bound     string
}

func atLeast(must, aim float64) goal { return goal{must, aim, "≥"} }
func atMost(must, aim float64) goal  { return goal{must, aim, "≤"} }

// reached says which of the two a ratio reaches.
func (g goal) reached(v float64) string {
	reaches := func(limit float64) bool { return g.bound == "≥" && v >= limit || g.bound == "≤" && v <= limit }
	switch {
	case g.aim != 0 && reaches(g.aim):
		return "aim"
	case reaches(g.must):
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
	aim := "–"
	if t.goal.aim != 0 {
		aim = fmt.Sprintf("%s %g", t.goal.bound, t.goal.aim)
	}
	return fmt.Sprintf("| %s | %s | %s %g | %s | %s | `%s` |\n",
		t.what, spreadCells(t.values), t.goal.bound, t.goal.must, aim, t.goal.reached(median(t.values)), commit)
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

// longParts are the parts that other programs measure. Only the command targets has them.
var longParts = []struct {
	name    string
	measure func(context.Context, options) ([]target, error)
}{
	{partSize, sizes},
	{partSteady, steady},
}

// compare measures the chosen parts, and ends with the table of their targets. If a part
// fails, the others are still published.
func compare(ctx context.Context, o options) (err error) {
	var targets []target
	if err := o.findPeers(o.needed(o.parts...)); err != nil {
		return err
	}
	if len(o.needed(o.parts...)) > 0 || slices.Contains(o.parts, partFloor) {
		targets, err = peers(ctx, o)
	}
	for _, p := range longParts {
		if slices.Contains(o.parts, p.name) && ctx.Err() == nil {
			more, failed := p.measure(ctx, o)
			targets, err = append(targets, more...), errors.Join(err, failed)
		}
	}
	if len(targets) > 0 {
		fmt.Print(targetHead)
	}
	for _, t := range targets {
		fmt.Print(t.row(o.commit))
		if o.document != "" && t.whole {
			err = errors.Join(err, docblock.Bench.WriteRow(o.targets, "targets", targetHead, t.row(o.commit)))
		}
	}
	return err
}

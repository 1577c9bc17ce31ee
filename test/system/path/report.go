package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/onced/onced/internal/lab/docblock"
)

var errFailed = errors.New("the run has failed")

func newOnced(r *rig) system { return &onced{rig: r} }

// trial makes a run and prints its verdict. It keeps the folder unless the verdict is
// accepted.
func trial(
	ctx context.Context, o options, name string, newSystem func(*rig) system, accept func(verdict) bool,
) (result, error) {
	dir, err := os.MkdirTemp("", "onced-path-")
	if err != nil {
		return result{}, err
	}

	fmt.Printf("=== %s: seed %d, in %s\n", name, o.seed, dir)
	res, err := run(ctx, o, dir, newSystem)
	if ctx.Err() != nil {
		return res, errors.Join(ctx.Err(), os.RemoveAll(dir))
	}
	if len(res.idle) > 0 {
		err = errors.Join(err, fmt.Errorf("the ledger has no line of %v", res.idle))
	}

	v := judge(res.orders, res.ledger, plain, redriven, tx)
	for _, guard := range o.guards {
		fmt.Println(summary(guard, res))
	}
	figures := fmt.Sprintf("%s: operations=%d faults=%d", name, v.orders, res.faults)
	for _, kind := range violations {
		figures += fmt.Sprintf(" %s=%d", kind, len(v.found[kind]))
		for _, why := range v.found[kind][:min(5, len(v.found[kind]))] {
			fmt.Printf("%s: %s\n", kind, why)
		}
	}
	figures += fmt.Sprintf(" listed=%d held=%d seconds=%.0f", v.listed, v.held, res.took.Seconds())
	if err != nil {
		fmt.Println(err)
	}
	switch {
	case err != nil || !accept(v):
		fmt.Printf("the logs, tries, orders and ledger are in %s\nrepeat it with: %s\nFAIL %s\n", dir, o.command, figures)
		return res, errFailed
	case v.passed():
		fmt.Println("PASS", figures)
	default:
		fmt.Println("MEASURED", figures)
	}
	return res, os.RemoveAll(dir)
}

// summary says what became of the orders of one tier of guards.
func summary(guard string, res result) string {
	orders := slices.DeleteFunc(slices.Clone(res.orders), func(o *order) bool { return o.Route.Guard != guard })
	text := fmt.Sprintf("%-10s", guard)
	for _, via := range routesOf[guard] {
		v := judge(orders, res.ledger, via.Path)
		text += fmt.Sprintf(" %s: %d orders, %d paid, %d for an operator, %d held through the outage;",
			via.Path, v.orders, v.paid, v.listed, v.held)
	}
	return strings.TrimSuffix(text, ";")
}

// prove makes the run with onced, and replaces the page's table with its row.
func prove(ctx context.Context, o options) error {
	res, err := trial(ctx, o, "path", newOnced, verdict.passed)
	if err != nil || o.document == "" {
		return err
	}
	of := func(paths ...string) verdict { return judge(res.orders, res.ledger, paths...) }
	v := of(plain, redriven, tx)
	return docblock.Chaos.Write(o.document, "path",
		"| command | commit | operations | faults | double runs | lost effects | foreign answers | "+
			"outcomes held | keys for an operator: plain | redriven | tx |\n"+
			"|---|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n"+
			fmt.Sprintf("| `%s` | %s | %d | %d | %d | %d | %d | %d | %d | %d | %d |\n", o.command, o.commit, v.orders, res.faults,
				len(v.found[doubleRun]), len(v.found[lostEffect]), len(v.found[foreign]), v.held,
				of(plain).listed, of(redriven).listed, of(tx).listed))
}

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/onced/onced/internal/lab/docblock"
)

var errFailed = errors.New("the run has failed")

func newOnced(r *rig) system { return &oncedSystem{rig: r} }

// runAndReport makes a run and prints its verdict. It keeps the folder unless the verdict is
// accepted.
func runAndReport(
	ctx context.Context, o options, name string, newSystem func(*rig) system, accept func(judgement) bool,
) (runResult, error) {
	dir, err := os.MkdirTemp("", "onced-path-")
	if err != nil {
		return runResult{}, err
	}

	fmt.Printf("=== %s: seed %d, in %s\n", name, o.seed, dir)
	res, err := runUnderFaults(ctx, o, dir, newSystem)
	if ctx.Err() != nil {
		return res, errors.Join(ctx.Err(), os.RemoveAll(dir))
	}
	if routes := routesWithoutReplay(o.guards, res.orders); err == nil && len(routes) > 0 {
		err = fmt.Errorf("no duplicate got a replay on %v", routes)
	}
	if o.respondEarly && err == nil {
		err = o.checkEarlyResponsesTookPart(res.orders)
	}
	if len(res.idle) > 0 {
		err = errors.Join(err, fmt.Errorf("the ledger has no line of %v", res.idle))
	}

	j := judgeOrders(res.orders, res.ledger, plainPath, redrivenPath, txPath)
	for _, guard := range o.guards {
		fmt.Println(summarizeGuard(guard, res))
	}
	figures := fmt.Sprintf("%s: operations=%d faults=%d", name, j.orders, res.faults)
	for _, kind := range allViolations {
		figures += fmt.Sprintf(" %s=%d", kind, len(j.found[kind]))
		for _, why := range j.found[kind][:min(5, len(j.found[kind]))] {
			fmt.Printf("%s: %s\n", kind, why)
		}
	}
	if early, uncommitted := countEarlyResponses(res.orders); o.respondEarly {
		figures += fmt.Sprintf(" early=%d earlylisted=%d", early, uncommitted)
	}
	figures += fmt.Sprintf(" listed=%d held=%d toolarge=%d seconds=%.0f", j.listed, j.held, j.tooLarge, res.took.Seconds())
	if err != nil {
		fmt.Println(err)
	}
	switch {
	case err != nil || !accept(j):
		fmt.Printf("the logs, tries, orders and ledger are in %s\nrepeat it with: %s\nFAIL %s\n", dir, o.command, figures)
		return res, errFailed
	case j.passed():
		fmt.Println("PASS", figures)
	default:
		fmt.Println("MEASURED", figures)
	}
	return res, os.RemoveAll(dir)
}

// summarizeGuard says what became of the orders of one tier of guards.
func summarizeGuard(guard string, res runResult) string {
	orders := ordersOfGuard(guard, res.orders)
	text := fmt.Sprintf("%-10s", guard)
	for _, via := range routesOf[guard] {
		j := judgeOrders(orders, res.ledger, via.Path)
		text += fmt.Sprintf(" %s: %d orders, %d paid, %d replayed, %d too large to replay, %d for an operator, %d held through the outage;",
			via.Path, j.orders, j.paid, j.replayed, j.tooLarge, j.listed, j.held)
	}
	return strings.TrimSuffix(text, ";")
}

// runWithOnced makes the run with onced, and replaces the page's table with its row.
func runWithOnced(ctx context.Context, o options) error {
	res, err := runAndReport(ctx, o, "path", newOnced, judgement.passed)
	if err != nil || o.document == "" {
		return err
	}
	if o.respondEarly {
		return o.writeRespondEarlyTable(res)
	}
	of := func(paths ...string) judgement { return judgeOrders(res.orders, res.ledger, paths...) }
	j := of(plainPath, redrivenPath, txPath)
	return docblock.Chaos.Write(o.document, "path",
		"| command | commit | operations | faults | double runs | lost effects | foreign answers | "+
			"409 for a large response | outcomes held | keys for an operator: plain | redriven | tx |\n"+
			"|---|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n"+
			fmt.Sprintf("| `%s` | %s | %d | %d | %d | %d | %d | %d | %d | %d | %d | %d |\n", o.command, o.commit, j.orders, res.faults,
				len(j.found[doubleRun]), len(j.found[lostEffect]), len(j.found[wrongResponse]), j.tooLarge, j.held,
				of(plainPath).listed, of(redrivenPath).listed, of(txPath).listed))
}

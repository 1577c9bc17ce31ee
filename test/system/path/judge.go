package main

import (
	"fmt"
	"slices"
)

// keyState is what a system knows about a key. Any other than these three is wrong at the
// end of a run.
type keyState string

const (
	keyFree            keyState = "free" // a retry would run
	keyCommitted       keyState = "committed"
	keyListedUncertain keyState = "listed" // it waits for a person, who can find it
)

func (s keyState) isFinal() bool { return s == keyFree || s == keyCommitted || s == keyListedUncertain }

// violation is a kind of broken promise, by its name in the last line.
type violation string

const (
	doubleRun        violation = "double"    // a second line for an order, or a line for none
	lostEffect       violation = "lost"      // acknowledged or committed, and not in the ledger; or a message that vanished
	wrongResponse    violation = "foreign"   // another order's receipt, or a wrong body
	forgottenOutcome violation = "forgotten" // a recorded or held response is gone, or a paid key is free
	stuckKey         violation = "stuck"     // neither committed, free nor listed; refused for no reason; or Tx needs an operator
)

var allViolations = []violation{doubleRun, lostEffect, wrongResponse, forgottenOutcome, stuckKey}

// judgement counts orders.
type judgement struct {
	orders, paid  int
	replayed      int // a duplicate got the receipt
	listed        int
	held          int // their outcomes were kept through the outage
	lostResponses int // a caller had a receipt, and a retry got another or none
	tooLarge      int // a retry got 409, because the response was too large to store
	found         map[violation][]string
}

func (j judgement) passed() bool { return j.paid > 0 && len(j.found) == 0 }

func (e ledgerEntry) receipt() string { return fmt.Sprintf("order %d line %d;", e.Order, e.Line) }

// judgeOrders compares what callers were told, and the state of their keys, with the ledger.
// It counts the orders on the given paths.
func judgeOrders(orders []*order, ledger []ledgerEntry, paths ...string) judgement {
	j := judgement{found: map[violation][]string{}}
	receipts := map[int][]string{}
	for _, e := range ledger {
		receipts[e.Order] = append(receipts[e.Order], e.receipt())
	}
	for _, o := range orders {
		if slices.Contains(paths, o.Route.Path) {
			j.count(o)
			for kind, why := range o.violations(receipts[o.Order]) {
				j.found[kind] = append(j.found[kind],
					fmt.Sprintf("order %d on %s/%s: %s", o.Order, o.Route.Guard, o.Route.Path, why))
			}
		}
		delete(receipts, o.Order)
	}
	for _, lines := range receipts {
		j.found[doubleRun] = append(j.found[doubleRun], fmt.Sprintf("nobody ordered %q", lines))
	}
	return j
}

func (j *judgement) count(o *order) {
	j.orders++
	if o.State == keyListedUncertain {
		j.listed++
	}
	if o.Held {
		j.held++
	}
	if slices.ContainsFunc(o.Answers, func(resp response) bool { return resp.TooLarge }) {
		j.tooLarge++
	}
	first := slices.IndexFunc(o.Answers, response.paid)
	if first < 0 {
		return
	}
	j.paid++
	if slices.ContainsFunc(o.Answers, func(resp response) bool { return resp.paid() && resp.Replayed }) {
		j.replayed++
	}
	hasOtherReceipt := func(resp response) bool { return resp.paid() && resp.Receipt != o.Answers[first].Receipt }
	if o.State != keyCommitted || slices.ContainsFunc(o.Answers, hasOtherReceipt) {
		j.lostResponses++
	}
}

// violations judges an order by the receipts of its lines in the ledger.
func (o *order) violations(receipts []string) map[violation]string {
	found := map[violation]string{}
	if len(receipts) > 1 {
		found[doubleRun] = fmt.Sprintf("the ledger has %q", receipts)
	}

	switch {
	case o.State == keyCommitted && len(receipts) == 0:
		found[lostEffect] = "its key is committed, and the ledger has no line"
	case o.State == keyFree && len(receipts) > 0:
		found[forgottenOutcome] = "it is paid, and its key is free"
	case !o.State.isFinal():
		found[stuckKey] = fmt.Sprintf("its key is %q, and not listed", o.State)
	case o.Held && o.State != keyCommitted:
		found[forgottenOutcome] = fmt.Sprintf("its guard had the outcome during the outage, and its key is %s", o.State)
	case o.Route.Path == txPath && o.State == keyListedUncertain:
		found[stuckKey] = "its key needs an operator"
	}

	if o.Unheard > 0 {
		found[lostEffect] = fmt.Sprintf("%d of its messages were neither handled nor put on the dead-letter topic", o.Unheard)
	}

	for _, resp := range o.Answers {
		var reported ledgerEntry
		_, err := fmt.Sscanf(resp.Receipt, "order %d line %d;", &reported.Order, &reported.Line)
		switch {
		case resp.uncertain() && o.Route.Path != txPath:
		case resp.TooLarge && o.State != keyCommitted:
			found[forgottenOutcome] = fmt.Sprintf("its caller was told that it is paid, and its key is %s", o.State)
		case resp.TooLarge:
		case !resp.paid():
			found[stuckKey] = fmt.Sprintf("it was refused with %d %s", resp.Status, resp.Problem)
		case err != nil || reported.Order != o.Order:
			found[wrongResponse] = fmt.Sprintf("its caller got %q", resp.Receipt)
		case resp.BadBody != "":
			found[wrongResponse] = "its caller got " + resp.BadBody
		case !slices.Contains(receipts, resp.Receipt):
			found[lostEffect] = fmt.Sprintf("its caller got %q, and the ledger has %q", resp.Receipt, receipts)
		case resp.Recorded && o.State != keyCommitted:
			found[forgottenOutcome] = fmt.Sprintf("its answer was recorded, and its key is %s", o.State)
		}
	}
	return found
}

// routesWithoutReplay returns the routes on which no duplicate got its receipt. A guard that
// calls every duplicate uncertain breaks no other rule.
func routesWithoutReplay(guards []string, orders []*order) (names []string) {
	for _, guard := range guards {
		for _, via := range routesOf[guard] {
			if judgeOrders(ordersOfGuard(guard, orders), nil, via.Path).replayed == 0 {
				names = append(names, guard+"/"+via.Path)
			}
		}
	}
	return names
}

func ordersOfGuard(guard string, all []*order) []*order {
	return slices.DeleteFunc(slices.Clone(all), func(o *order) bool { return o.Route.Guard != guard })
}

// idleWriters returns the programs that have written no line.
func idleWriters(writers []*program, ledger []ledgerEntry) (names []string) {
	for _, p := range writers {
		if !slices.ContainsFunc(ledger, func(e ledgerEntry) bool { return e.Writer == p.name }) {
			names = append(names, p.name)
		}
	}
	return names
}

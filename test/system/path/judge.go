package main

import (
	"fmt"
	"slices"
)

// state is what a system knows about a key. Any other than these three is wrong at the
// end of a run.
type state string

const (
	free      state = "free" // a retry would run
	committed state = "committed"
	listed    state = "listed" // it waits for a person, who can find it
)

func (s state) atRest() bool { return s == free || s == committed || s == listed }

// violation is a kind of broken promise, by its name in the last line.
type violation string

const (
	doubleRun  violation = "double"    // a second line for an order, or a line for none
	lostEffect violation = "lost"      // acknowledged or committed, and not in the ledger; or a message that vanished
	foreign    violation = "foreign"   // another order's receipt, or a wrong body
	forgotten  violation = "forgotten" // a recorded or held response is gone, or a paid key is free
	stuck      violation = "stuck"     // neither committed, free nor listed; refused for no reason; or Tx needs an operator
)

var violations = []violation{doubleRun, lostEffect, foreign, forgotten, stuck}

// verdict counts orders.
type verdict struct {
	orders, paid int
	listed       int
	held         int // their outcomes were kept through the outage
	lostAnswers  int // a caller had a receipt, and a retry got another or none
	omitted      int // a replay had no body
	found        map[violation][]string
}

func (v verdict) passed() bool { return v.paid > 0 && len(v.found) == 0 }

func (e entry) receipt() string { return fmt.Sprintf("order %d line %d;", e.Order, e.Line) }

// judge compares what callers were told, and the state of their keys, with the ledger.
// It counts the orders on the given paths.
func judge(orders []*order, ledger []entry, paths ...string) verdict {
	v := verdict{found: map[violation][]string{}}
	receipts := map[int][]string{}
	for _, e := range ledger {
		receipts[e.Order] = append(receipts[e.Order], e.receipt())
	}
	for _, o := range orders {
		if slices.Contains(paths, o.Route.Path) {
			v.count(o)
			for kind, why := range o.violations(receipts[o.Order]) {
				v.found[kind] = append(v.found[kind],
					fmt.Sprintf("order %d on %s/%s: %s", o.Order, o.Route.Guard, o.Route.Path, why))
			}
		}
		delete(receipts, o.Order)
	}
	for _, lines := range receipts {
		v.found[doubleRun] = append(v.found[doubleRun], fmt.Sprintf("nobody ordered %q", lines))
	}
	return v
}

func (v *verdict) count(o *order) {
	v.orders++
	if o.State == listed {
		v.listed++
	}
	if o.Held {
		v.held++
	}
	first := slices.IndexFunc(o.Answers, answer.paid)
	if first < 0 {
		return
	}
	v.paid++
	hasOtherReceipt := func(a answer) bool { return a.paid() && a.Receipt != o.Answers[first].Receipt }
	if o.State != committed || slices.ContainsFunc(o.Answers, hasOtherReceipt) {
		v.lostAnswers++
	}
	if slices.ContainsFunc(o.Answers, func(a answer) bool { return a.Omitted }) {
		v.omitted++
	}
}

// violations judges an order by the receipts of its lines in the ledger.
func (o *order) violations(receipts []string) map[violation]string {
	found := map[violation]string{}
	if len(receipts) > 1 {
		found[doubleRun] = fmt.Sprintf("the ledger has %q", receipts)
	}

	switch {
	case o.State == committed && len(receipts) == 0:
		found[lostEffect] = "its key is committed, and the ledger has no line"
	case o.State == free && len(receipts) > 0:
		found[forgotten] = "it is paid, and its key is free"
	case !o.State.atRest():
		found[stuck] = fmt.Sprintf("its key is %q, and not listed", o.State)
	case o.Held && o.State != committed:
		found[forgotten] = fmt.Sprintf("its guard had the outcome during the outage, and its key is %s", o.State)
	case o.Route.Path == tx && o.State == listed:
		found[stuck] = "its key needs an operator"
	}

	if o.Unheard > 0 {
		found[lostEffect] = fmt.Sprintf("%d of its messages were neither handled nor put on the dead-letter topic", o.Unheard)
	}

	for _, a := range o.Answers {
		var told entry
		_, err := fmt.Sscanf(a.Receipt, "order %d line %d;", &told.Order, &told.Line)
		switch {
		case a.uncertain() && o.Route.Path != tx:
		case !a.paid():
			found[stuck] = fmt.Sprintf("it was refused with %d %s", a.Status, a.Problem)
		case err != nil || told.Order != o.Order:
			found[foreign] = fmt.Sprintf("its caller got %q", a.Receipt)
		case a.BadBody != "":
			found[foreign] = "its caller got " + a.BadBody
		case !slices.Contains(receipts, a.Receipt):
			found[lostEffect] = fmt.Sprintf("its caller got %q, and the ledger has %q", a.Receipt, receipts)
		case a.Recorded && o.State != committed:
			found[forgotten] = fmt.Sprintf("its answer was recorded, and its key is %s", o.State)
		}
	}
	return found
}

// idle returns the programs that have written no line.
func idle(writers []*program, ledger []entry) (names []string) {
	for _, p := range writers {
		if !slices.ContainsFunc(ledger, func(e entry) bool { return e.Writer == p.name }) {
			names = append(names, p.name)
		}
	}
	return names
}

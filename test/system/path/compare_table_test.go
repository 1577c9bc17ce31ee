package main

import (
	"strings"
	"testing"
	"time"
)

func TestComparisonAddsUpRunsForEachReceiver(t *testing.T) {
	placed := func(n int, path string, state keyState) *order {
		return &order{payment: payment{Order: n}, Route: route{"gateway", path}, State: state}
	}
	table := comparisonTable([]*contender{{name: "a lock", runs: []runResult{
		{
			orders: []*order{placed(1, plainPath, keyCommitted), placed(2, plainPath, keyListedUncertain), placed(3, redrivenPath, keyFree)},
			ledger: []ledgerEntry{{Order: 1, Line: 1}, {Order: 1, Line: 2}},
			outage: 2500 * time.Millisecond,
		},
		{orders: []*order{placed(1, plainPath, keyListedUncertain)}, outage: time.Second},
	}}})

	for _, want := range []string{
		"| takes no id | a lock | 3 (1–2) | 1 (0–1) | 0 | 0 | 2 (1–1) | 1.0–2.5 s |\n",
		"| deduplicates | a lock | 1 (0–1) | 0 | 0 | 0 | 0 | 1.0–2.5 s |\n",
	} {
		if !strings.Contains(table, want) {
			t.Errorf("the table lacks %q:\n%s", want, table)
		}
	}
}

package scenes

import (
	"strings"
	"testing"
	"time"
)

// This runs each scenario at a tiny size. It checks the results, not the speed.
func TestEachScenarioMeasuresItsHeadlineFigures(t *testing.T) {
	for _, sc := range fleetScenarios {
		if sc.part == "plain-fivefold" {
			continue // it has the same code as plain-threefold
		}
		t.Run(sc.part, func(t *testing.T) {
			r := newQuickRunner(t)
			r.For = time.Second
			res := runResult{}
			play := func(tb *testbed) error { return sc.play(t.Context(), tb, 0, res) }
			if err := r.withTestbed(t.Context(), r.builds[0], play); err != nil {
				t.Fatal(err)
			}

			for _, f := range append(headlines[sc.part], failedCalls) {
				if _, measured := res[f]; !measured {
					t.Errorf("the result of the scenario lacks the figure %q", f)
				}
			}
			// An order is two calls, and each needs a round trip.
			if sc.part == "hurried" && res[medianTime] < 2*milliseconds(roundTrip) {
				t.Errorf("the cluster was not slowed: %s; want a median of at least %v",
					res.text(scenarioFigures), 2*roundTrip)
			}
		})
	}
}

func TestAScenarioIsComparedByItsMedians(t *testing.T) {
	ours := []runResult{{longestCall: 300, failedCalls: 0}, {longestCall: 1200, failedCalls: 0}, {longestCall: 600, failedCalls: 0}}
	theirs := []runResult{{longestCall: 400, failedCalls: 0}}
	const want = "| longest call, ms | 600 | 300 to 1,200 | 400 | 400 | 1.50 x |\n| failed calls | 0 | 0 | 0 | 0 | – |\n"
	if got := scenarioTable([][]runResult{ours, theirs}).String(); !strings.HasSuffix(got, want) {
		t.Errorf("table of two builds:\n%swant at its end:\n%s", got, want)
	}
}

package scenes

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// This runs each scenario at a tiny size. It checks the results, not the speed.
func TestEachScenarioMeasuresItsHeadlineFigures(t *testing.T) {
	for _, sc := range slices.Concat(fleetScenarios, comparedScenarios, workerScenarios) {
		if sc.part == "plain-fivefold" {
			continue // it has the same code as plain-threefold
		}
		t.Run(sc.part, func(t *testing.T) {
			if _, err := exec.LookPath("strace"); err != nil && sc.part == "newcomers-slow-disks" {
				t.Skipf("strace is not installed: %v", err)
			}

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
			// An order is two calls, and each needs a round trip or a sync.
			slowed := sc.part == "hurried" || strings.HasPrefix(sc.part, "newcomers")
			if slowed && res[medianTime] < 2*milliseconds(syncDelay) {
				t.Errorf("the cluster was not slowed: %s; want a median of at least %v",
					res.text(scenarioFigures), 2*syncDelay)
			}
		})
	}
}

func TestAScenarioIsComparedByItsMedians(t *testing.T) {
	ours := []runResult{{waitingRate: 300, failedCalls: 0}, {waitingRate: 1200, failedCalls: 0}, {waitingRate: 600, failedCalls: 0}}
	theirs := []runResult{{waitingRate: 400, failedCalls: 0}}
	const want = "| orders a second | 600 | 300 to 1,200 | 400 | 400 | 1.50 x |\n| failed calls | 0 | 0 | 0 | 0 | – |\n"
	if got := scenarioTable([][]runResult{ours, theirs}).String(); !strings.HasSuffix(got, want) {
		t.Errorf("table of two builds:\n%swant at its end:\n%s", got, want)
	}
}

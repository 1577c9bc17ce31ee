package scenes

import (
	"encoding/xml"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/tools/bench/setup"
)

// newQuickRunner returns a runner as with --quick. The tests give it no limit, which would need root.
func newQuickRunner(t *testing.T) *runner {
	t.Helper()
	if testing.Short() {
		t.Skip("starts servers")
	}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	r, err := newRunner(setup.Options{Onced: nodetest.Onced(t), Quick: true, Rounds: 1, For: 200 * time.Millisecond, Dir: t.TempDir()}, root)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// This runs scenarios at a tiny size, and writes their rows. It checks the results, not the speed.
func TestScenes(t *testing.T) {
	for _, sc := range slices.Concat(goScenarios, languageScenarios()) {
		if !slices.Contains([]string{"kill-gateways", "twice", "crowd", "python-kill", "typescript-kill", "java-kill"}, sc.part) {
			continue // it has the same code as one of these
		}
		t.Run(sc.part, func(t *testing.T) {
			r := newQuickRunner(t)
			r.Document = filepath.Join(t.TempDir(), "page.md")
			const empty = "<!-- bench surge 8e7b9b2320b46e80: written by the command, do not edit -->\n<!-- /bench -->"
			if err := os.WriteFile(r.Document, []byte(empty), 0o644); err != nil {
				t.Fatal(err)
			}
			sc.cores = 0
			if _, err := r.measureSurgeScenario(t.Context(), sc); err != nil {
				t.Fatal(err)
			}
			if written, _ := os.ReadFile(r.Document); !strings.Contains(string(written), surgeHead+"| "+sc.title+" |") {
				t.Errorf("page after the run:\n%s\nwant a row for %q", written, sc.title)
			}
		})
	}
}

func TestARowShowsTheWorstRun(t *testing.T) {
	runs := []runResult{
		{capacity: 900, goodput: 1, failedCalls: 0, recovery: 1, elections: 0},
		{capacity: 1000, goodput: 0.2, failedCalls: 1300, recovery: math.Inf(1), elections: 0},
		{capacity: 1100, goodput: 0.9, failedCalls: 0, recovery: 2, elections: 0},
	}
	const want = "| twice | 0.25 | 1,000 | – | 0.9 (0.2) | 0 (1,300) | – | 2 (over 15) | 0 | – | – | – | 3 | `abc` |\n"
	if got := formatSurgeRow("twice", 0.25, "abc", runs); got != want {
		t.Errorf("row of three runs:\ngot  %swant %s", got, want)
	}
}

func TestPlot(t *testing.T) {
	curves := []goodputCurve{{name: "onced"}, {name: "etcd <3.7>"}}
	for _, spread := range []float64{0.9, 1, 1.1} {
		var steady, collapsing []goodputPoint
		for _, times := range loadMultiples {
			steady = append(steady, goodputPoint{capacity: 900, offered: 900 * times, goodput: 900 * min(times, spread)})
			collapsing = append(collapsing, goodputPoint{capacity: 300, offered: 300 * times, goodput: 300 * min(times, spread/times)})
		}
		curves[0].runs = append(curves[0].runs, steady)
		curves[1].runs = append(curves[1].runs, collapsing)
	}

	var picture struct {
		Lines []struct {
			Points string `xml:"points,attr"`
		} `xml:"polyline"`
	}
	if err := xml.Unmarshal(plotGoodput(curves), &picture); err != nil || len(picture.Lines) != 4 {
		t.Fatalf("the chart has %d lines (error %v), want 4: two systems in two panels", len(picture.Lines), err)
	}
	// The right panel goes to 5 across and to 1.2 upwards.
	if got, want := picture.Lines[2].Points, "450,280 481,188 512,97 574,97 636,97 760,97"; got != want {
		t.Errorf("onced against its capacity: %s, want %s", got, want)
	}
}

// Any version of etcd will do, because the speeds are not compared.
func TestCurves(t *testing.T) {
	r := newQuickRunner(t)
	var ours, theirs goodputCurve
	if err := r.rampOnced(t.Context(), r.builds[0], 0, &ours); err != nil {
		t.Fatal(err)
	}

	var err error
	if r.Etcd, err = exec.LookPath("etcd"); err != nil {
		t.Skipf("etcd is not installed: %v", err)
	}
	if err := r.rampEtcd(t.Context(), 0, &theirs); err != nil {
		t.Fatal(err)
	}

	for _, c := range []goodputCurve{ours, theirs} {
		if !slices.ContainsFunc(c.runs[0], func(p goodputPoint) bool { return p.goodput > 0 }) || len(c.runs[0]) != len(loadMultiples) {
			t.Errorf("curve of %s = %+v, want %d points and some goodput", c.name, c.runs, len(loadMultiples))
		}
	}
}

func TestGoodputIsComparedWithTheHighestOfItsOwnRun(t *testing.T) {
	c := goodputCurve{name: "onced"}
	for _, goodputs := range [][]float64{{50, 100, 200, 180, 100}, {500, 1000, 900, 800, 700}, {5, 10, 10, 10, 9}} {
		var run []goodputPoint
		for _, g := range goodputs {
			run = append(run, goodputPoint{capacity: goodputs[1], goodput: g})
		}
		c.add(run)
	}
	const last = "| onced | 5 | 0 | 100 | 0.9 | 0.70 to 1.00 | 0.7 | 0.50 to 0.90 | 0 |\n"
	if got := curveTable([]goodputCurve{c}).String(); !strings.HasSuffix(got, last) {
		t.Errorf("table of goodput:\n%swant at its end:\n%s", got, last)
	}
}

// This runs each scenario at a tiny size. It checks the results, not the speed.
func TestScenarios(t *testing.T) {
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
			if err := r.withTestbed(t.Context(), r.builds[0], func(tb *testbed) error { return sc.play(t.Context(), tb, 0, res) }); err != nil {
				t.Fatal(err)
			}

			for _, f := range append(headlines[sc.part], failedCalls) {
				if _, measured := res[f]; !measured {
					t.Errorf("the result of the scenario lacks the figure %q", f)
				}
			}
			// An order is two calls, and each needs a round trip or a sync.
			if slowed := sc.part == "hurried" || strings.HasPrefix(sc.part, "newcomers"); slowed && res[medianTime] < 2*milliseconds(syncDelay) {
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

package scenes

import (
	"encoding/xml"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/nodetest"
	"github.com/onced/onced/tools/bench/setup"
)

// TestScenes plays scenes at a tiny size, and writes their rows. It checks the results, not the speed.
func TestScenes(t *testing.T) {
	if testing.Short() {
		t.Skip("starts servers")
	}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, sc := range slices.Concat(goScenes, languageScenes()) {
		if strings.HasSuffix(sc.part, "-many") || strings.HasSuffix(sc.part, "-twice") {
			continue // LANGUAGE-kill has the same program
		}
		t.Run(sc.part, func(t *testing.T) {
			page := filepath.Join(t.TempDir(), "page.md")
			const empty = "<!-- bench surge 8e7b9b2320b46e80: written by the command, do not edit -->\n<!-- /bench -->"
			if err := os.WriteFile(page, []byte(empty), 0o644); err != nil {
				t.Fatal(err)
			}
			r, err := newRunner(setup.Options{Onced: nodetest.Onced(t), Quick: true, Rounds: 1, Dir: t.TempDir(), Document: page}, root)
			if err != nil {
				t.Fatal(err)
			}
			sc.cores = 0 // a limit needs root
			if _, err := r.measureScene(t.Context(), sc); err != nil {
				t.Fatal(err)
			}
			if written, _ := os.ReadFile(page); !strings.Contains(string(written), surgeHead+"| "+sc.title+" |") {
				t.Errorf("the page has no row:\n%s", written)
			}
		})
	}
}

func TestARowShowsTheWorstRun(t *testing.T) {
	runs := []result{
		{capacity: 900, goodput: 1, failedCalls: 0, recovery: 1, elections: 0},
		{capacity: 1000, goodput: 0.2, failedCalls: 1300, recovery: math.Inf(1), elections: 0},
		{capacity: 1100, goodput: 0.9, failedCalls: 0, recovery: 2, elections: 0},
	}
	const want = "| twice | 0.25 | 1,000 | – | 0.9 (0.2) | 0 (1,300) | – | 2 (over 15) | 0 | – | – | – | 3 | `abc` |\n"
	if got := row("twice", 0.25, "abc", runs); got != want {
		t.Errorf("got  %swant %s", got, want)
	}
}

func TestPlot(t *testing.T) {
	curves := []curve{{name: "onced"}, {name: "etcd <3.7>"}}
	for _, spread := range []float64{0.9, 1, 1.1} {
		var steady, collapsing []point
		for _, times := range multiples {
			steady = append(steady, point{capacity: 900, offered: 900 * times, goodput: 900 * min(times, spread)})
			collapsing = append(collapsing, point{capacity: 300, offered: 300 * times, goodput: 300 * min(times, spread/times)})
		}
		curves[0].runs = append(curves[0].runs, steady)
		curves[1].runs = append(curves[1].runs, collapsing)
	}
	var picture struct {
		Lines []struct {
			Points string `xml:"points,attr"`
		} `xml:"polyline"`
	}
	if err := xml.Unmarshal(plot(curves), &picture); err != nil || len(picture.Lines) != 4 {
		t.Fatalf("%d lines, %v", len(picture.Lines), err)
	}
	// The right panel goes to 5 across and to 1.2 upwards.
	if got, want := picture.Lines[2].Points, "450,280 481,188 512,97 574,97 636,97 760,97"; got != want {
		t.Errorf("onced against its capacity: %s, want %s", got, want)
	}
}

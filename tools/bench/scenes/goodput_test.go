package scenes

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Any version of etcd will do, because the speeds are not compared.
func TestLoadRampYieldsGoodputCurvesForOncedAndEtcd(t *testing.T) {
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

package peers

import (
	"slices"
	"strings"
	"testing"
)

// newCompleteReport has one round with every row of the plan.
func newCompleteReport() *report {
	r := &report{selection: selection{plan: peersPlan}, Rounds: 1}
	for _, s := range peersPlan {
		for _, turn := range s.turns {
			r.Figures = append(r.Figures, measurement{
				Part: s.part, System: turn.system, Work: turn.work, Clients: s.clients,
				OpsPerSecond: 2, P50: 2, ServerCPU: 2, ClientCPU: 2,
			})
		}
	}
	return r
}

func TestEveryRatioIsMeasuredByItsPart(t *testing.T) {
	for _, x := range ratios {
		figures, _ := newCompleteReport().figuresOf(x.part)
		if len(x.values((&report{Rounds: 2, Figures: figures}).rounds(x.part))) != 1 {
			t.Errorf("%s: want a value for a whole round, and none for an empty one", x.what)
		}
	}
}

// The rates of the rounds differ tenfold, and their ratios hardly.
func TestRatiosAreTakenWithinARound(t *testing.T) {
	r := &report{selection: selection{ratios: ratios}, Rounds: 3}
	for round, rates := range [][2]float64{{19, 5}, {4, 1}, {42, 10}} {
		for i, system := range []string{nameOnced, nameEtcd} {
			r.Figures = append(r.Figures, measurement{
				Part: "guard", Round: round, System: system, Work: guard, Clients: 64, OpsPerSecond: rates[i],
			})
		}
	}
	if got := r.ratioTable("guard"); !strings.HasSuffix(got, "| 4.00 x | 3.52 to 4.53 |\n") {
		t.Errorf("table of ratios:\n%swant 4.00 x with the interval 3.52 to 4.53", got)
	}
}

func TestReportBlockWithAMissingRowIsIncomplete(t *testing.T) {
	r := newCompleteReport()
	r.Figures = slices.DeleteFunc(r.Figures, func(f measurement) bool { return f.System == nameNginx })
	for _, b := range r.blocks() {
		if b.complete == slices.Contains([]string{"gateway", "machine"}, b.name) {
			t.Errorf("without the rows of nginx, block %s: complete = %t, want %t", b.name, b.complete, !b.complete)
		}
	}
}

func TestARoundWithFailedCallsOfThePeerIsLeftOut(t *testing.T) {
	r := &report{selection: selection{ratios: ratios}, Rounds: 2, Figures: []measurement{
		{Part: "guard", Round: 0, System: nameOnced, Work: guard, Clients: 64, OpsPerSecond: 30},
		{Part: "guard", Round: 0, System: nameEtcd, Work: guard, Clients: 64, OpsPerSecond: 10},
		{Part: "guard", Round: 1, System: nameOnced, Work: guard, Clients: 64, OpsPerSecond: 30},
		{Part: "guard", Round: 1, System: nameEtcd, Work: guard, Clients: 64, OpsPerSecond: 1, Errors: map[string]int64{"timeout": 1}},
	}}
	if got := r.ratioTable("guard"); !strings.HasSuffix(got, "| 3.00 x | – |\n") {
		t.Errorf("table of ratios:\n%swant 3.00 x from the round without failed calls, and no interval", got)
	}
}

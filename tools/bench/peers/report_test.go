package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// wholeReport has one round with every row of the plan.
func wholeReport() *report {
	r := &report{Rounds: 1, Floors: [][]limit{{}}}
	for _, s := range plan {
		for _, turn := range s.turns {
			r.Figures = append(r.Figures, figure{System: turn.system, Work: turn.work, Clients: s.clients, OpsPerSecond: 2, P50: 2, ServerCPU: 2, ClientCPU: 2})
		}
	}
	return r
}

func TestEveryRatioIsMeasuredByItsPart(t *testing.T) {
	for _, x := range ratios {
		figures, _ := wholeReport().figuresOf(x.part)
		if len(x.values((&report{Rounds: 2, Figures: figures}).rounds())) != 1 {
			t.Errorf("%s: want a value for a whole round, and none for an empty one", x.what)
		}
	}
}

// The ratio of the medians would be 2.
func TestRatiosAreTakenWithinARound(t *testing.T) {
	r := &report{Rounds: 3}
	for round, rates := range [][2]float64{{20, 5}, {10, 10}, {100, 20}} {
		for i, system := range []string{nameOnced, nameEtcd} {
			r.Figures = append(r.Figures, figure{Round: round, System: system, Work: guard, Clients: 64, OpsPerSecond: rates[i]})
		}
	}
	got := r.targets()
	if len(got) != 1 || got[0].whole || !strings.HasSuffix(got[0].row("abc"), "| 4.00 x | 1.00 to 5.00 | ≥ 3.3 | ≥ 4.5 | must | `abc` |\n") {
		t.Errorf("%+v", got)
	}
}

func TestGoals(t *testing.T) {
	for g, cases := range map[goal]map[float64]string{
		atMost(1, 0):    {1.1: "**neither**", 1: "must", 0: "must"},
		atLeast(3, 4.5): {2.9: "**neither**", 3: "must", 4.5: "aim", 9: "aim"},
		atMost(8, 5):    {8.1: "**neither**", 8: "must", 5: "aim", 0: "aim"},
	} {
		for v, want := range cases {
			if got := g.reached(v); got != want {
				t.Errorf("%v reaches %s of %v, want %s", v, got, g, want)
			}
		}
	}
}

func TestAPartWithoutARowIsNotWhole(t *testing.T) {
	r := wholeReport()
	r.Figures = slices.DeleteFunc(r.Figures, func(f figure) bool { return f.System == nameNginx })
	for _, b := range r.blocks() {
		if b.whole == slices.Contains([]string{"gateway", "machine"}, b.name) {
			t.Errorf("%s is whole: %v", b.name, b.whole)
		}
	}
}

func TestSizeTargets(t *testing.T) {
	var r sizeReport
	const file = `{"records":1000000,"join":{"this":[2],"released":[8]},"sweep":{"this":[-1,3,0],"released":[10,10,0]},"pace":{"this":[4000],"released":[9000]}}`
	if err := json.Unmarshal([]byte(file), &r); err != nil {
		t.Fatal(err)
	}
	got, err := r.targets()
	if err != nil || spreadCells(got[0].values) != "0.25 x | 0.25 to 0.25" || spreadCells(got[1].values) != "0.30 x | 0.00 to +Inf" {
		t.Errorf("%+v, %v", got, err)
	}
	if table := r.table("abc"); !strings.Contains(table, "| seconds to join | 2.0 | 8.0 |") || !strings.Contains(table, "| 4,000 | 9,000 |") {
		t.Error(table)
	}
	r.Sweep.This = nil
	if _, err := r.targets(); err == nil {
		t.Error("missing rounds are accepted")
	}
}

func TestOptionsChooseTheSystems(t *testing.T) {
	for args, want := range map[string]string{
		"--systems onced,etcd,valkey,postgres": "onced etcd valkey postgres",
		"--only gateway":                       "onced gateway nginx",
		"--callers 256":                        "onced etcd valkey valkey-replicas",
		"--systems express-redis":              "valkey express-redis",
		"--only tls --systems valkey":          "no row matches",
		"--only size":                          `--only: "size" is none of`,
	} {
		o, err := parse("peers", strings.Fields(args))
		if got := strings.Join(o.needed(o.parts...), " "); got != want && (err == nil || !strings.HasPrefix(err.Error(), want)) {
			t.Errorf("%s: %q, %v", args, got, err)
		}
	}
}

func TestARoundWithFailedCallsOfThePeerIsLeftOut(t *testing.T) {
	r := &report{Rounds: 2, Figures: []figure{
		{Round: 0, System: nameOnced, Work: guard, Clients: 64, OpsPerSecond: 30},
		{Round: 0, System: nameEtcd, Work: guard, Clients: 64, OpsPerSecond: 10},
		{Round: 1, System: nameOnced, Work: guard, Clients: 64, OpsPerSecond: 30},
		{Round: 1, System: nameEtcd, Work: guard, Clients: 64, OpsPerSecond: 1, Errors: map[string]int64{"timeout": 1}},
	}}
	if got := r.targets(); len(got) != 1 || !slices.Equal(got[0].values, []float64{3}) {
		t.Errorf("%+v", got)
	}
}

func TestSummary(t *testing.T) {
	r := &report{Rounds: 1, Systems: []facts{{Name: nameEtcd, Version: "3.7.1"}}, Figures: []figure{
		{System: nameOnced, Work: guard, Clients: 64, OpsPerSecond: 3000},
		{System: nameEtcd, Work: guard, Clients: 64, OpsPerSecond: 1200},
	}}
	if got := r.summary(); !strings.Contains(got, "| etcd 3.7.1, three nodes | – | 1,200 (2.50 x) | – |\n") || !strings.Contains(got, "| – | 3,000 | – |") {
		t.Error(got)
	}
}

//go:build long

package chaos

import (
	"testing"
	"time"
)

// TestRunWithSurgeSurvivesNodeKill kills a node under a small load from clients, a gateway and plain callers.
func TestRunWithSurgeSurvivesNodeKill(t *testing.T) {
	binary := buildOncedAndChaosTool(t)
	faults, err := ParseFaults("kill")
	if err != nil {
		t.Fatal(err)
	}
	report, err := Run(t.Context(), Config{
		Binary: binary, Program: binary + "-chaos", Nodes: 3, For: time.Millisecond, AtLeast: 1, Faults: faults, Workload: OrderOnce,
		Clients: 1, Rest: 200 * time.Millisecond, Surge: Surge{Rate: 20, Clients: 2, Gateways: 1, Plain: 20}, Seed: 1, Dir: t.TempDir(), Progress: t.Logf,
	})
	if err != nil {
		t.Fatal(err)
	}
	if s := report.Surge; !report.Pass || s.Orders < 10 || s.Effects < 10 || report.Plain.Effects < 10 {
		t.Errorf("kill under a surge: %s: %v; want PASS, 10 orders, and 10 effects from each kind of caller",
			report.Verdict(), report.Reasons)
	}
}

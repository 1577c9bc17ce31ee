//go:build long

package chaos

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// onced builds the product as the fault runs do, with a wall clock that can be
// moved, and onced-chaos beside it.
func onced(t *testing.T) string {
	t.Helper()
	return filepath.Join(nodetest.Build(t, "chaos", "-tags=chaos", "./cmd/onced", "./cmd/onced-chaos"), "onced")
}

// TestRun makes a short run on real nodes and checks that its report is consistent.
func TestRun(t *testing.T) {
	dir := t.TempDir()
	binary := onced(t)
	faults, err := ParseFaults("kill,pause,isolate,reset,restart")
	if err != nil {
		t.Fatal(err)
	}
	report, err := Run(context.Background(), Config{
		Binary: binary, Program: binary + "-chaos", Nodes: 3, For: nodetest.Length(2*time.Second, 6*time.Second), Faults: faults, Workload: Mixed, Clients: nodetest.Length(4, 12), Seed: 1, Dir: dir, Progress: t.Logf,
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, reason := range report.Reasons {
		t.Error(reason)
	}
	if !report.Pass || report.Operations < 100 || len(report.Faults) == 0 || report.Audited == 0 || report.Fills == 0 || report.Hashes == 0 {
		t.Errorf("%s: audited %d, filled %d, compared %d", report.Verdict(), report.Audited, report.Fills, report.Hashes)
	}
	form := regexp.MustCompile(`^(PASS|FAIL) seed=\d+ operations=\d+ faults=\d+ double_grants=\d+ lost_outcomes=\d+ differing_replays=\d+ linearizable=(yes|no|undecided) longest_gap_ms=\d+$`)
	if !form.MatchString(report.Verdict()) {
		t.Errorf("the verdict has another form: %s", report.Verdict())
	}
	// CheckAgain on the stored files must have the same result.
	again, err := CheckAgain(t.Context(), dir, Limits{})
	if err != nil || !again.Pass || again.Operations != report.Operations {
		t.Errorf("checked again: %+v, %v", again, err)
	}
	// If an outcome in the history is changed, the check must find it.
	ops, err := ReadHistory(filepath.Join(dir, "history.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range ops {
		if o.Fate == Known && o.Answer.Says == "replayed" && o.NS == "orders" {
			o.Answer.Record.Response = `{"fill":0}`
			break
		}
	}
	fills, err := ReadLedger(filepath.Join(dir, "ledger.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	f := Check(t.Context(), ops, fills, Limits{})
	if f.Linearizable || len(f.Unexplained) != 1 {
		t.Errorf("a changed outcome was not noticed: %v", f.Reasons)
	}
	picture := filepath.Join(dir, "picture.html")
	if err := draw(t.Context(), picture, f.Unexplained[0]); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(picture); err != nil || info.Size() < 1000 {
		t.Errorf("no picture: %v", err)
	}
}

// TestRunFindsAForgottenKey runs nodes whose sweep ignores keepForever.
func TestRunFindsAForgottenKey(t *testing.T) {
	mutant := filepath.Join(t.TempDir(), "onced")
	if out, err := exec.Command("../../../scripts/mutants.sh", "--build", mutant, "sweepforgets").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	faults, err := ParseFaults("kill")
	if err != nil {
		t.Fatal(err)
	}
	report, err := Run(t.Context(), Config{
		Binary: mutant, Program: onced(t) + "-chaos", Nodes: 3, For: 6 * time.Second, Faults: faults, Workload: Mixed, Clients: 2, Seed: 1, Dir: t.TempDir(), Progress: t.Logf,
	})
	if err != nil {
		t.Fatal(err)
	}
	filledTwice := func(reason string) bool {
		return strings.HasPrefix(reason, keptNS+"/") && strings.Contains(reason, "was filled")
	}
	if report.Pass || report.DoubleGrants == 0 || !slices.ContainsFunc(report.Reasons, filledTwice) {
		t.Errorf("%s: %q", report.Verdict(), report.Reasons)
	}
}

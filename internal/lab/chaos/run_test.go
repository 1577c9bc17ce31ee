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

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// buildOncedAndChaosTool builds the product as the fault runs do, with a wall clock that can be
// moved, and onced-chaos beside it.
func buildOncedAndChaosTool(t *testing.T) string {
	t.Helper()
	return filepath.Join(nodetest.Build(t, "chaos", "-tags=chaos", "./cmd/onced", "./cmd/onced-chaos"), "onced")
}

// TestRunPassesAndItsHistoryCanBeRechecked makes a short run on real nodes and checks that its report is consistent.
func TestRunPassesAndItsHistoryCanBeRechecked(t *testing.T) {
	dir := t.TempDir()
	binary := buildOncedAndChaosTool(t)
	faults, err := ParseFaults("kill,pause,isolate,reset,restart")
	if err != nil {
		t.Fatal(err)
	}

	report, err := Run(context.Background(), Config{
		Binary: binary, Program: binary + "-chaos", Nodes: 3, For: nodetest.ShortOrLong(2*time.Second, 6*time.Second),
		Faults: faults, Workload: Mixed, Clients: nodetest.ShortOrLong(4, 12), Seed: 1, Dir: dir, Progress: t.Logf,
	})
	if err != nil {
		t.Fatal(err)
	}

	for _, reason := range report.Reasons {
		t.Errorf("the run under faults failed a check: %s", reason)
	}
	if !report.Pass || report.Operations < 100 || len(report.Faults) == 0 || report.Audited == 0 || report.Fills == 0 || report.Hashes == 0 {
		t.Errorf("%s: audited %d, filled %d, compared %d; want PASS, 100 operations, a fault, and each count above 0",
			report.Verdict(), report.Audited, report.Fills, report.Hashes)
	}
	form := regexp.MustCompile(`^(PASS|FAIL) seed=\d+ operations=\d+ faults=\d+ double_grants=\d+ ` +
		`lost_outcomes=\d+ differing_replays=\d+ linearizable=(yes|no|undecided) longest_gap_ms=\d+$`)
	if !form.MatchString(report.Verdict()) {
		t.Errorf("verdict = %s, want a match of %s", report.Verdict(), form)
	}

	// CheckStoredRun on the stored files must have the same result.
	again, err := CheckStoredRun(t.Context(), dir, CheckLimits{})
	if err != nil || !again.Pass || again.Operations != report.Operations {
		t.Errorf("check of the stored history = %+v, error %v; want a pass with %d operations",
			again, err, report.Operations)
	}

	// If an outcome in the history is changed, the check must find it.
	ops, err := ReadHistory(filepath.Join(dir, "history.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range ops {
		if o.Fate == FateKnown && o.Answer.Says == "replayed" && o.NS == "orders" {
			o.Answer.Record.Response = `{"fill":0}`
			break
		}
	}

	fills, err := ReadLedger(filepath.Join(dir, "ledger.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	f := Check(t.Context(), ops, fills, CheckLimits{})
	if f.Linearizable || len(f.Unexplained) != 1 {
		t.Fatalf("a changed outcome was not noticed: %v", f.Reasons)
	}

	picture := filepath.Join(dir, "picture.html")
	if err := drawKeyHistory(t.Context(), picture, f.Unexplained[0]); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(picture); err != nil || info.Size() < 1000 {
		t.Errorf("the picture of the violation is missing or under 1000 bytes: error = %v", err)
	}
}

// The time is over before the first fault, as on a very slow machine.
func TestRunKillsLeaderAndFollowerEvenIfItsTimeIsOver(t *testing.T) {
	dir, binary := t.TempDir(), buildOncedAndChaosTool(t)
	faults, err := ParseFaults("pause,isolate,restart")
	if err != nil {
		t.Fatal(err)
	}
	report, err := Run(t.Context(), Config{
		Binary: binary, Program: binary + "-chaos", Nodes: 3, For: time.Nanosecond, Faults: faults, KillBothRoles: true,
		Workload: OrderOnce, Clients: 2, Seed: 1, Dir: dir, Progress: t.Logf,
	})
	if err != nil {
		t.Fatal(err)
	}

	const want = "kills: 1 of the leader, 1 of a follower"
	if summary := report.Summary(""); !report.Pass || !strings.Contains(summary, want) || len(report.NotReached) != 2 {
		t.Errorf("the run reports %q and\n%swant a pass, %q, and two kinds that were not reached", report.Reasons, summary, want)
	}

	ops, err := ReadHistory(filepath.Join(dir, "history.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(ops, func(o *Op) bool { return o.Leader != "" && o.Leader != o.Node }) {
		t.Errorf("none of %d stored calls names another node as the leader, want those that a follower served", len(ops))
	}
}

// TestRunFailsIfNodesSweepAKeepForeverKey pastes the manual's commands, which run nodes whose sweep ignores keepForever.
func TestRunFailsIfNodesSweepAKeepForeverKey(t *testing.T) {
	dir := t.TempDir()
	printed := manual.Read(t, "../../../cmd/onced-chaos/README.md").Section("See it fail").ShellBlocks()[0]
	cmd := exec.Command("bash", "-ec", strings.ReplaceAll(printed, "bin/", dir+"/"))
	cmd.Dir, cmd.Env = "../../..", append(os.Environ(), "TMPDIR="+dir)
	out, err := cmd.CombinedOutput()

	want := regexp.MustCompile(`(?s)\nTimeline: +([^\n]+)\n.*\nwrong: ` + keepForeverNS + `/\S+ was filled .*\nFAIL [^\n]* double_grants=[1-9]`)
	found := want.FindSubmatch(out)
	if err == nil || found == nil {
		t.Fatalf("the commands ended with error %v, and printed\n%s\nwant a failure that matches %s", err, out, want)
	}
	if picture, err := os.ReadFile(string(found[1])); !regexp.MustCompile(`<title>FAIL .*: \S+.*</title>`).Match(picture) {
		t.Errorf("the timeline begins with %.200q (error %v), want a title with FAIL and a reason", picture, err)
	}
}

package chaos

import (
	"strings"
	"testing"
)

func TestSummaryClaimsOnlyWhatHappened(t *testing.T) {
	t.Parallel()
	done := []*InjectedFault{{Name: "kill", Target: "n1", Leader: true}, {Name: "kill-all", Trouble: "could not be injected"}}
	wanted := []*Fault{{Name: "kill"}, {Name: "kill-all"}, {Name: "pause"}}
	report := &Report{Nodes: 3, Faults: done, NotReached: faultKindsNotInjected(wanted, done), MajorityGapMs: 1200}
	report.Successes = Successes{{Commit, 7}, {countSwept, 0}}

	summary := report.Summary("run.svg")
	for text, want := range map[string]bool{
		"1 of the leader, 0 of a follower, 0 of all nodes": true,
		"Not reached:   kill-all, pause\n":                 true,
		"1.2 s without a write while the faults":           true,
		"took the majority away":                           false,
		"Succeeded:     commit=7 swept=0\n":                true,
		"Not checked:":                                     true,
		"outcomes on every node":                           false,
	} {
		if got := strings.Contains(summary, text); got != want {
			t.Errorf("the summary has %q: %t, want %t\n%s", text, got, want, summary)
		}
	}
}

package chaos

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// runnerWithHistory returns a run whose history has an order, a batch and ops.
func runnerWithHistory(t *testing.T, workload string, nodes int, ops []*Op) *runner {
	t.Helper()
	history, err := NewHistory("")
	if err != nil {
		t.Fatal(err)
	}
	history.add(&Op{NS: "orders", Kind: Commit, Batch: 1, Fate: FateKnown, Answer: &Answer{Says: "committed"}})
	for _, o := range ops {
		history.add(o)
	}
	return &runner{Config: Config{Workload: workload, Nodes: nodes, Progress: t.Logf}, history: history, report: &Report{}}
}

func TestRunFailsIfSomethingNeverSucceeds(t *testing.T) {
	t.Parallel()
	nothing := func(*Op) bool { return false }
	isRemoval := func(o *Op) bool { return o.Answer.Says == "not_found" }
	isAtFollower := func(o *Op) bool { return o.Node != o.Leader }
	wholeRun := []*InjectedFault{{ReadyMs: 1000}}

	for name, c := range map[string]struct {
		workload string
		nodes    int
		faults   []*InjectedFault
		lacks    func(*Op) bool
		want     string
	}{
		"all succeeds":            {Mixed, 3, nil, nothing, ""},
		"no sweep":                {Mixed, 3, nil, isRemoval, "swept"},
		"keys do not expire":      {OrderOnce, 3, nil, isRemoval, ""},
		"no read":                 {OrderOnce, 3, nil, func(o *Op) bool { return o.Kind == Get }, "get_at_leader, get_at_follower"},
		"no read at a follower":   {OrderOnce, 3, nil, isAtFollower, "get_at_follower"},
		"there is no follower":    {OrderOnce, 1, nil, isAtFollower, ""},
		"the roles are not known": {Mixed, 3, wholeRun, nothing, "get_at_leader, get_at_follower"},
		"extends are all refused": {Mixed, 3, nil, func(o *Op) bool { return o.Answer.Says == "extended" }, "extend"},
		"no release":              {Mixed, 3, nil, func(o *Op) bool { return o.Kind == Release }, "release, fenced_release"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := runnerWithHistory(t, c.workload, c.nodes, slices.DeleteFunc(scriptHistory(t, (*fsmDriver).applyOp), c.lacks))
			r.report.Faults = c.faults
			began := time.Now()
			r.awaitSuccesses(t.Context())

			if _, got, _ := strings.Cut(strings.Join(r.report.Reasons, "\n"), ": "); got != c.want {
				t.Errorf("%s: the run fails for the lack of %q, want %q", name, got, c.want)
			}
			if waited := time.Since(began); c.want == "" && waited > 0 {
				t.Errorf("%s: the load went on for %v, want it to end at once", name, waited)
			}
		})
	}
}

func TestRunGoesOnUntilALateSweep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ops := scriptHistory(t, (*fsmDriver).applyOp)
		r := runnerWithHistory(t, Mixed, 3, ops[:len(ops)-1])
		time.AfterFunc(successTimeout/2, func() { r.history.add(ops[len(ops)-1]) })
		r.awaitSuccesses(t.Context())

		got := r.report.Successes
		if len(r.report.Reasons) > 0 || !slices.Contains(got, Success{countSwept, 1}) || !slices.Contains(got, Success{Commit, 1}) {
			t.Errorf("after a late sweep: failures = %q, successes = %s; want none, swept=1 and commit=1", r.report.Reasons, got)
		}
	})
}

package chaos

import (
	"math/rand/v2"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestModelAcceptsEveryStateMachineResponse checks that the model allows every answer of the
// product's state machine to the workload's calls, with and without lost answers.
func TestModelAcceptsEveryStateMachineResponse(t *testing.T) {
	t.Parallel()
	n := nodetest.ShortOrLong(4000, 8000)
	says := map[string]int{}
	for seed := range uint64(4) {
		d := newFSMDriver(t)
		ops := d.randomHistory(rand.New(rand.NewPCG(seed, 7)), n, []float64{0, 0.05}[seed%2])
		for _, op := range ops {
			if op.Fate == FateKnown {
				says[op.Kind+" "+op.Answer.Says]++
			}
		}

		f := Check(t.Context(), ops, nil, CheckLimits{})
		for _, r := range f.Reasons {
			t.Errorf("seed %d: the state machine's responses break the model of the contract: %s", seed, r)
		}
		for _, part := range f.Unexplained[:min(1, len(f.Unexplained))] {
			for _, op := range part {
				t.Logf("%d-%d %s", op.Call, op.Return, op)
			}
		}
	}

	// The histories must contain all the interesting cases.
	for _, want := range []string{
		"reserve reserved", "reserve in_flight", "reserve uncertain", "reserve conflict", "reserve replayed", "reserve duplicate",
		"reserve expired", "reserve cancelled", "reserve attempt_spent", "commit committed", "commit stale_token", "commit already_settled",
		"commit stale_version", "commit not_found", "fail failed", "release released", "extend extended", "cancel cancelled",
		"cancel in_flight", "doubt doubted", "doubt already_settled", "extend uncertain", "resolve resolved", "resolve in_flight", "get ok", "get not_found",
		"release uncertain", "resolve uncertain",
	} {
		if says[want] == 0 {
			t.Errorf("the histories have no call and response %q, want at least one", want)
		}
	}
}

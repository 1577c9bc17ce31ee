package chaos

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/onced/onced/internal/lab/nodetest"
)

// With copies anywhere in the log, the search of this key takes very long.
func TestLinearizerAllowsRetriedCallsTwiceInLog(t *testing.T) {
	t.Parallel()
	ops, err := ReadHistory("testdata/calls-repeated-on-a-key-that-runs-again.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for copies, want := range map[repeatedCallPlacement]bool{noCopies: false, earlyCopies: true} {
		l := newLinearizer(t.Context(), ops, copies)
		if got := porcupine.CheckOperations(l.porcupineModel(), l.porcupineOperations()); got != want {
			t.Errorf("search with copy mode %d: found an order = %v, want %v", copies, got, want)
		}
	}
}

// TestCheckDecidesContendedHistoriesInTime checks that hard histories get the right verdict
// within a limited number of steps. A search that placed each call with an unknown
// result by itself had no verdict after minutes.
func TestCheckDecidesContendedHistoriesInTime(t *testing.T) {
	t.Parallel()
	seeds := nodetest.ShortOrLong[uint64](2, 8)
	limit := CheckLimits{Within: 2 * time.Minute} // the check needs only a small part of it
	for _, ns := range mixedNamespaces {
		for seed := range seeds {
			rng := rand.New(rand.NewPCG(seed, 13))
			ops := newFSMDriver(t).contendedHistory(rng, ns, 150)
			began := time.Now()
			f := Check(t.Context(), ops, nil, limit)
			for _, r := range f.Reasons {
				t.Errorf("%s, seed %d: the state machine's responses break the model of the contract: %s", ns, seed, r)
			}
			good := time.Since(began)

			// The same history with one impossible answer.
			o := ops[len(ops)*3/4+rng.IntN(len(ops)/4)]
			for o.Fate != FateKnown || o.Answer.Record == nil || o.Answer.Local {
				o = ops[len(ops)/2+rng.IntN(len(ops)/2)]
			}
			o.Answer.Record.Attempt += 7
			began = time.Now()
			f = Check(t.Context(), ops, nil, limit)
			if f.Linearizable || f.Undecided > 0 {
				t.Errorf("%s, seed %d: with an impossible response, linearizable = %v, undecided = %d; want false, 0: %q",
					ns, seed, f.Linearizable, f.Undecided, f.Reasons)
			}
			t.Logf("%s, seed %d: %d calls: %v, with a wrong answer %v", ns, seed, len(ops), good, time.Since(began))
		}
	}
}

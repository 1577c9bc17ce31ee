package chaos

import (
	"math/rand/v2"
	"testing"
	"time"
)

// validFingerprintHistory returns a correct history of one fingerprint over several minutes.
// It is claimed, repeated, settled, repeated within the window, and claimed again
// in a later minute.
func validFingerprintHistory(t *testing.T) (ops []*Op) {
	t.Helper()
	d := newFSMDriver(t)
	rng := rand.New(rand.NewPCG(6, 1))
	clock := int64(0)
	do := func(after time.Duration, op *Op) *Op {
		clock += 1000
		d.now = d.now.Add(after)
		op.ID, op.Client, op.NS, op.Call, op.Return, op.Fate = len(ops)+1, len(ops), tradesNS, clock, clock+900, FateKnown
		op.Answer = d.applyOp(op)
		ops = append(ops, op)
		return op
	}
	reserve := func() *Op {
		return &Op{Fingerprint: "BTC", Kind: Reserve, Request: "t|", AttemptID: newAttemptID(rng)}
	}
	for range 3 {
		r := do(time.Minute, reserve())
		do(time.Minute, reserve()) // in another minute, and uncertain
		do(time.Second, &Op{Key: r.Key, Kind: Commit, Token: r.Answer.Token, Verdict: "committed", Response: `1`})
		do(200*time.Millisecond, reserve()) // within the window
	}
	return ops
}

// TestCheckFindsDoubleClaimsOfAFingerprint: a correct history of a fingerprint passes. A second claim
// fails while the first is open, or was settled only just now.
func TestCheckFindsDoubleClaimsOfAFingerprint(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		spoil func(ops []*Op) []*Op
		bad   bool
	}{
		"good": {func(ops []*Op) []*Op { return ops }, false},
		"claimed beside an open claim": {func(ops []*Op) []*Op {
			return append(ops[:2:2], ops[4:]...) // without the commit
		}, true},
		"a commit whose response was lost": {func(ops []*Op) []*Op {
			ops[2].Fate, ops[2].Answer = FateUnknown, nil
			return append(ops[:3:3], ops[4:]...)
		}, false},
		"claimed within the window": {func(ops []*Op) []*Op {
			ops[2].Answer.Record.Settled = ops[4].Answer.Time - fingerprintWindowMs/2
			return append(ops[:3:3], ops[4:]...)
		}, true},
		"an old key after the window": {func(ops []*Op) []*Op {
			ops[3].Answer.Time += 2 * fingerprintWindowMs
			return ops[:4]
		}, true},
	} {
		f := &Findings{Linearizable: true}
		f.checkFingerprintKeyWindows(c.spoil(validFingerprintHistory(t)))
		if bad := len(f.Reasons) > 0; bad != c.bad {
			t.Errorf("%s: the check of fingerprints reports %q, want a violation: %v", name, f.Reasons, c.bad)
		}
	}

	f := Check(t.Context(), validFingerprintHistory(t), nil, CheckLimits{})
	if len(f.Reasons) > 0 || f.Keys != 3 {
		t.Errorf("Check of a correct history: %d keys, violations %q; want 3 keys and no violation", f.Keys, f.Reasons)
	}
}

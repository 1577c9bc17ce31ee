package chaos

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// TestCheckIsUndecidedAfterTimeoutOrCancel: a check whose time is over says so, and how to continue. A check
// whose context ends returns.
func TestCheckIsUndecidedAfterTimeoutOrCancel(t *testing.T) {
	t.Parallel()
	ops := newFSMDriver(t).contendedHistory(rand.New(rand.NewPCG(1, 13)), "rerun", 150)
	f := Check(t.Context(), ops, nil, CheckLimits{Within: time.Nanosecond})
	r := &Report{}
	r.addFindings(f)
	r.decidePass()
	if f.Undecided != 1 || r.Pass || r.Linearizable != "undecided" || len(r.Reasons) != 1 {
		t.Errorf("check without time: %d keys undecided, verdict %s, reasons %q; want 1, FAIL as undecided, one reason",
			f.Undecided, r.Verdict(), r.Reasons)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if f := Check(ctx, ops, nil, CheckLimits{}); f.Undecided != 1 || len(f.Unexplained) != 1 {
		t.Errorf("cancelled check = %+v, want one key undecided and unexplained", f)
	}
}

func TestInterruptedCheckPreparesNoFurtherKey(t *testing.T) {
	ops := newFSMDriver(t).contendedHistory(rand.New(rand.NewPCG(1, 13)), "rerun", 150)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if n := testing.AllocsPerRun(10_000, func() { linearizeKey(ctx, ops, time.Hour) }); n > 0 {
		t.Errorf("a key after the interrupt took %.0f allocations, want none", n)
	}
}

func TestInterruptedCheckSkipsTheOtherChecksAndFails(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	filledTwice := []Fill{{NS: "orders", Key: "a"}, {NS: "orders", Key: "a"}}
	f := Check(ctx, nil, filledTwice, CheckLimits{})
	if want := []string{"the check was interrupted"}; !slices.Equal(f.Reasons, want) {
		t.Errorf("interrupted check: reasons = %q, want %q", f.Reasons, want)
	}
}

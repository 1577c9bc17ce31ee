package chaos

import (
	"context"
	"math/rand/v2"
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

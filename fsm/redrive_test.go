package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func reserveCmdWithRedriveWindow(attempt string, window, lease time.Duration) *Command {
	c := reserveCmd(key1, attempt)
	c.RedriveForUs, c.LeaseUs = Micros(window), Micros(lease)
	return c
}

func redrivableReserveCmd(attempt string) *Command {
	return reserveCmdWithRedriveWindow(attempt, time.Hour, 30*time.Second)
}

func withAllAttemptsFlag(c *Command) *Command { c.AllAttempts = true; return c }

// machineWithLapsedClaim returns a machine one minute after the claim of first.
func machineWithLapsedClaim(t *testing.T, first *Command) (*testMachine, *Record) {
	tm := newTestMachine(t)
	r := tm.mustApply(first).Record
	return tm.advanceClock(time.Minute), r
}

func (tm *testMachine) mustRefuseAsUncertain(c *Command, why string) {
	tm.tb.Helper()
	if res := tm.mustRefuse(idem.CodeUncertain, c); !strings.Contains(res.Detail, why) {
		tm.tb.Errorf("reason of the refusal = %q, want it to contain %q", res.Detail, why)
	}
}

func TestRedriveKeepsTheEffectIDAndFencesTheOldToken(t *testing.T) {
	t.Parallel()
	tm, first := machineWithLapsedClaim(t, redrivableReserveCmd("a"))
	tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
	second := tm.mustApply(redrivableReserveCmd("b")).Record
	want := *first.Effect
	want.Redrives = 1
	if *second.Effect != want || len(want.ID) != 32 || second.Token <= first.Token ||
		second.Previous.Ended != "lapsed" {
		t.Fatalf("redrive = %+v with effect %+v; "+
			"want the effect %+v with 1 redrive, a higher token and a lapsed predecessor",
			second, second.Effect, first.Effect)
	}
	if trail := tm.m.Audit(0, 9); len(trail) != 1 || trail[0].Action != "redrive" || trail[0].Key != key1 {
		t.Errorf("audit trail = %v, want one redrive of the key", trail)
	}
	for _, c := range []*Command{
		commitCmd(key1, first.Token, "o1"),
		releaseCmd(key1, first.Token),
		withAllAttemptsFlag(failCmd(key1, first.Token, "o1")),
	} {
		tm.mustRefuse(idem.CodeStaleToken, c)
	}
	tm.mustRefuse(idem.CodeInFlight, redrivableReserveCmd("c"))
	tm.advanceClock(time.Minute).mustRefuse(idem.CodeAttemptSpent, redrivableReserveCmd("a"))
	tm.mustApply(commitCmd(key1, second.Token, "o1"))
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestRedriveNeedsBothAttemptsToDeclareIt(t *testing.T) {
	t.Parallel()
	for _, policy := range []*fsmpb.PolicyPatch{noRerunPolicy(), rerunPolicy()} {
		tm := newTestMachine(t)
		tm.putNamespace("default", policy)
		tm.mustApply(reserveCmd(key1, "a"))
		tm.advanceClock(time.Minute).mustRefuseAsUncertain(redrivableReserveCmd("b"), "earlier attempt had no redriveFor")

		tm = newTestMachine(t)
		tm.putNamespace("default", policy)
		tm.mustApply(redrivableReserveCmd("a"))
		tm.advanceClock(time.Minute).mustRefuseAsUncertain(reserveCmd(key1, "b"), "this attempt has no redriveFor")
		tm.advanceClock(MaxTTL).mustApply(sweepCmd(MaxSweep))
		tm.mustGetRecord(key1) // it waits for a person under every policy
	}
}

func TestRedriveNeedsTheSameCredentials(t *testing.T) {
	t.Parallel()
	tm, _ := machineWithLapsedClaim(t, redrivableReserveCmd("a"))
	c := redrivableReserveCmd("b")
	c.CredentialDigest = "other"
	tm.mustRefuseAsUncertain(c, "other credentials")
}

func TestRedriveIsRefusedIfItsLeaseOutlastsTheWindow(t *testing.T) {
	t.Parallel()
	const over = "a new lease would end after the window"
	tm, _ := machineWithLapsedClaim(t, redrivableReserveCmd("a"))
	tm.mustRefuseAsUncertain(reserveCmdWithRedriveWindow("b", 89*time.Second, 30*time.Second), over)
	tm.mustApply(reserveCmdWithRedriveWindow("b", 10*time.Minute, 30*time.Second))
	tm.advanceClock(8*time.Minute+31*time.Second).mustRefuseAsUncertain(redrivableReserveCmd("c"), over)
	tm.mustApply(reserveCmdWithRedriveWindow("c", time.Hour, 29*time.Second))

	tm, _ = machineWithLapsedClaim(t, redrivableReserveCmd("a")) // all nodes stand still for an hour
	tm.leaseTimeLag += LeaseTime(Micros(time.Hour))
	tm.advanceClock(time.Hour).mustRefuseAsUncertain(redrivableReserveCmd("b"), over)
}

func TestRedriveLeasesEndInsideTheWindow(t *testing.T) {
	t.Parallel()
	tm, first := machineWithLapsedClaim(t, reserveCmdWithRedriveWindow("a", 2*time.Minute, 3*time.Minute))
	tm.mustApply(doubtCmd(key1, first.Token))
	tm.advanceClock(time.Second).mustRefuseAsUncertain(redrivableReserveCmd("b"), "lease of the earlier attempt")

	tm, first = machineWithLapsedClaim(t, reserveCmdWithRedriveWindow("a", 4*time.Minute, 3*time.Minute))
	tm.mustApply(doubtCmd(key1, first.Token))
	second := tm.advanceClock(time.Second).mustApply(redrivableReserveCmd("b")).Record
	if second.LeaseEnd != first.LeaseEnd {
		t.Errorf("the lease of the redrive ends at %d, want %d like the longer one of the earlier attempt",
			second.LeaseEnd, first.LeaseEnd)
	}
	renewals := []*Command{extendCmd(key1, second.Token), redrivableReserveCmd("b")}
	tm.now = first.Effect.Until.Add(-time.Second)
	for _, c := range renewals {
		if res := tm.mustApply(c); res.LeaseRemaining != time.Second ||
			res.Record.LeaseExpiresAt != first.Effect.Until {
			t.Errorf("%v 1s before the redrive window ends: lease of %v, until %d; want 1s, until %d",
				c.Op, res.LeaseRemaining, res.Record.LeaseExpiresAt, first.Effect.Until)
		}
	}
	tm.advanceClock(time.Second)
	for _, c := range renewals {
		tm.mustRefuseAsUncertain(c, "not renewed")
	}
	tm.mustApply(commitCmd(key1, second.Token, "o1"))
}

func TestRedriveEffectIDsDifferBetweenClaimsAndClusters(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, cluster := range []string{"one", "restored"} { // with the same tokens
		tm := newTestMachine(t)
		tm.mustApply(&Command{Op: fsmpb.Op_OP_INIT, ClusterId: cluster})
		for _, attempt := range []string{"a", "b"} {
			r := tm.mustApply(redrivableReserveCmd(attempt)).Record
			seen[r.Effect.ID] = true
			tm.mustApply(releaseCmd(key1, r.Token))
		}
		if e := tm.mustApply(reserveCmd(key1, "c")).Record.Effect; e != nil {
			t.Errorf("a claim without redriveFor has the effect %+v, want none", e)
		}
	}
	if len(seen) != 4 {
		t.Errorf("effect ids of two claims in each of two clusters = %v, want 4 different ones", seen)
	}
}

func TestRedriveNeedsTheAllAttemptsFlagForFailOrNotApplied(t *testing.T) {
	t.Parallel()
	for _, no := range []func(uint64) *Command{
		resolveNotAppliedCmd,
		func(token uint64) *Command { return failCmd(key1, token, "o1") },
		func(token uint64) *Command { return resolveCmd(key1, token, verdictFailed) },
	} {
		tm, _ := machineWithLapsedClaim(t, redrivableReserveCmd("a"))
		token := tm.mustApply(redrivableReserveCmd("b")).Record.Token
		tm.advanceClock(time.Minute).mustRefuseAsUncertain(withAllAttemptsFlag(releaseCmd(key1, token)), "cannot release")
		tm.mustRefuseAsUncertain(no(token), "allAttempts")
		tm.mustApply(withAllAttemptsFlag(no(token)))
	}
	tm, first := machineWithLapsedClaim(t, redrivableReserveCmd("a"))
	tm.mustRefuseAsUncertain(resolveNotAppliedCmd(first.Token), "allAttempts")
	tm.mustApply(failCmd(key1, first.Token, "o1"))
}

func TestRedriveCannotBeFailedByAnImport(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		level    uint32
		attempts string
		verdict  fsmpb.Verdict
		refused  bool
	}{
		{4, "ab", verdictFailed, true},
		{4, "ab", verdictCommitted, false},
		{4, "a", verdictFailed, false},
		{3, "ab", verdictFailed, false}, // older nodes must get the same state
	} {
		tm := machineAtFeatureLevel(t, c.level)
		for _, attempt := range c.attempts {
			tm.mustApply(redrivableReserveCmd(string(attempt)))
			tm.advanceClock(time.Minute)
		}
		tm.mustApply(holdNamespaceCmd("default"))
		res := tm.mustApply(importCmd(importedOutcome(key1, c.verdict, "o1"), importedOutcome("order-00000002", verdictFailed, "o1")))
		refused := len(res.Unsettled) == 1 && res.Unsettled[0].Code == string(idem.CodeUncertain) && strings.Contains(res.Unsettled[0].Detail, "allAttempts")
		if refused != c.refused || tm.mustGetRecord(key1).Settled() == c.refused ||
			!tm.mustGetRecord("order-00000002").Settled() {
			t.Errorf("import in case %+v = %+v, "+
				"want the first key refused only if the case says so, and the second recorded", c, res)
		}
	}
}

func TestRedriveIsRefusedAfterARestoreOrInAHeldNamespace(t *testing.T) {
	t.Parallel()
	for _, held := range []bool{true, false} {
		tm, _ := machineWithLapsedClaim(t, redrivableReserveCmd("a"))
		tm.m.FenceRestore(tm.now, "cluster-2", held)
		tm.mustApply(openNamespaceCmd("default"))
		tm.mustRefuseAsUncertain(redrivableReserveCmd("b"), "restored")
		if tm.m.Redrivable(tm.mustGetRecord(key1), tm.logAndLeaseTime()) {
			t.Error("a claim from before a restore is reported as redrivable")
		}
	}
	tm, _ := machineWithLapsedClaim(t, redrivableReserveCmd("a"))
	tm.mustApply(holdNamespaceCmd("default"))
	tm.mustRefuse(idem.CodeHeld, redrivableReserveCmd("b"))
	tm.mustApply(openNamespaceCmd("default"))
	tm.mustApply(redrivableReserveCmd("b"))

	// A key that is newer than the hold is granted, but not redriven.
	tm = newTestMachine(t)
	tm.mustApply(holdNamespaceCmd("default"))
	newer := redrivableReserveCmd("a")
	newer.KeyBornUs = int64(tm.advanceClock(2 * maxBirthLead).now)
	tm.mustApply(newer)
	tm.advanceClock(time.Minute).mustRefuse(idem.CodeHeld, redrivableReserveCmd("b"))
}

// A key that counts as redrivable is left to its retries, and not to an operator.
func TestKeyIsRedrivableOnlyWhileUncertainInItsWindowAndNotHeld(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		window, after time.Duration
		held, want    bool
	}{
		"in its window":       {window: time.Hour, after: time.Minute, want: true},
		"without a window":    {after: time.Minute},
		"under its lease":     {window: time.Hour},
		"at its window's end": {window: time.Hour, after: time.Hour},
		"in a held namespace": {window: time.Hour, after: time.Minute, held: true},
	} {
		tm := newTestMachine(t)
		r := tm.mustApply(reserveCmdWithRedriveWindow("a", c.window, time.Second)).Record
		if c.held {
			tm.mustApply(holdNamespaceCmd("default"))
		}

		now, view := tm.advanceClock(c.after).logAndLeaseTime(), tm.m.View()
		if got, inView := tm.m.Redrivable(r, now), view.Redrivable(r, now); got != c.want || inView != c.want {
			t.Errorf("claim %s: redrivable = %t, and %t in a view; want %t", name, got, inView, c.want)
		}
		view.Release()
	}
}

func TestRedrivePauseDoubles(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	for i, seconds := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		pause := seconds * time.Second
		tm.mustApply(doubtCmd(key1, tm.mustApply(redrivableReserveCmd(fmt.Sprint(i))).Record.Token))
		if got := tm.mustRefuse(idem.CodeInFlight, redrivableReserveCmd("early")).RetryAfter; got != pause ||
			tm.m.RedrivePause(tm.mustGetRecord(key1), redrivableReserveCmd("early"), tm.leaseTime()) != pause {
			t.Fatalf("pause before redrive %d = %v, want %v from both the refusal and RedrivePause", i, got, pause)
		}
		tm.advanceClock(pause)
	}
}

func TestRedriveWindowEndCountsTheKeyAsNotRedrivableInStats(t *testing.T) {
	t.Parallel()
	tm, first := machineWithLapsedClaim(t, redrivableReserveCmd("a"))
	if st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; st.Uncertain != 1 || st.Redrivable != 1 ||
		st.OldestUncertain != 0 {
		t.Errorf("stats inside the redrive window = %+v, want 1 uncertain and redrivable, and no OldestUncertain", st)
	}
	tm.advanceClock(time.Hour)
	if st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; st.Redrivable != 0 || st.NotRedrivable != 1 ||
		st.OldestUncertain != first.LeaseExpiresAt {
		t.Errorf("stats after the redrive window = %+v, want 1 not redrivable, uncertain since the end of its lease",
			st)
	}
}

package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func reserveWithRedriveWindow(attempt string, window, lease time.Duration) *Command {
	c := reserveCmd(key1, attempt)
	c.RedriveForUs, c.LeaseUs = Micros(window), Micros(lease)
	return c
}

func redrivableReserve(attempt string) *Command {
	return reserveWithRedriveWindow(attempt, time.Hour, 30*time.Second)
}

func withAllAttempts(c *Command) *Command { c.AllAttempts = true; return c }

// machineWithLapsedClaim returns a machine one minute after the claim of first.
func machineWithLapsedClaim(t *testing.T, first *Command) (*testMachine, *Record) {
	tm := newTestMachine(t)
	r := tm.mustApply(first).Record
	return tm.advance(time.Minute), r
}

func (tm *testMachine) mustRefuseAsUncertain(c *Command, why string) {
	tm.tb.Helper()
	if res := tm.mustRefuse(idem.CodeUncertain, c); !strings.Contains(res.Detail, why) {
		tm.tb.Errorf("reason of the refusal = %q, want it to contain %q", res.Detail, why)
	}
}

func TestRedriveKeepsTheEffectAndFencesTheOldToken(t *testing.T) {
	t.Parallel()
	tm, first := machineWithLapsedClaim(t, redrivableReserve("a"))
	tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
	second := tm.mustApply(redrivableReserve("b")).Record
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
	for _, c := range []*Command{commitCmd(key1, first.Token, "o1"), releaseCmd(key1, first.Token), withAllAttempts(failCmd(key1, first.Token, "o1"))} {
		tm.mustRefuse(idem.CodeStaleToken, c)
	}
	tm.mustRefuse(idem.CodeInFlight, redrivableReserve("c"))
	tm.advance(time.Minute).mustRefuse(idem.CodeAttemptSpent, redrivableReserve("a"))
	tm.mustApply(commitCmd(key1, second.Token, "o1"))
	assertConsistent(t, tm.m)
}

func TestRedriveNeedsBothAttemptsToDeclareIt(t *testing.T) {
	t.Parallel()
	for _, policy := range []*fsmpb.PolicyPatch{noRerunPolicy(), rerunPolicy()} {
		tm := newTestMachine(t)
		tm.putNamespace("default", policy)
		tm.mustApply(reserveCmd(key1, "a"))
		tm.advance(time.Minute).mustRefuseAsUncertain(redrivableReserve("b"), "earlier attempt had no redriveFor")

		tm = newTestMachine(t)
		tm.putNamespace("default", policy)
		tm.mustApply(redrivableReserve("a"))
		tm.advance(time.Minute).mustRefuseAsUncertain(reserveCmd(key1, "b"), "this attempt has no redriveFor")
		tm.advance(MaxTTL).mustApply(sweepCmd(MaxSweep))
		tm.mustGetRecord(key1) // it waits for a person under every policy
	}
}

func TestRedriveNeedsTheSameCredentials(t *testing.T) {
	t.Parallel()
	tm, _ := machineWithLapsedClaim(t, redrivableReserve("a"))
	c := redrivableReserve("b")
	c.CredentialDigest = "other"
	tm.mustRefuseAsUncertain(c, "other credentials")
}

func TestRedriveIsRefusedIfItsLeaseOutlastsTheWindow(t *testing.T) {
	t.Parallel()
	const over = "a new lease would end after the window"
	tm, _ := machineWithLapsedClaim(t, redrivableReserve("a"))
	tm.mustRefuseAsUncertain(reserveWithRedriveWindow("b", 89*time.Second, 30*time.Second), over)
	tm.mustApply(reserveWithRedriveWindow("b", 10*time.Minute, 30*time.Second))
	tm.advance(8*time.Minute+31*time.Second).mustRefuseAsUncertain(redrivableReserve("c"), over)
	tm.mustApply(reserveWithRedriveWindow("c", time.Hour, 29*time.Second))

	tm, _ = machineWithLapsedClaim(t, redrivableReserve("a")) // all nodes stand still for an hour
	tm.leaseTimeLag += LeaseTime(Micros(time.Hour))
	tm.advance(time.Hour).mustRefuseAsUncertain(redrivableReserve("b"), over)
}

func TestRedriveLeasesEndInsideTheWindow(t *testing.T) {
	t.Parallel()
	tm, first := machineWithLapsedClaim(t, reserveWithRedriveWindow("a", 2*time.Minute, 3*time.Minute))
	tm.mustApply(doubtCmd(key1, first.Token))
	tm.advance(time.Second).mustRefuseAsUncertain(redrivableReserve("b"), "lease of the earlier attempt")

	tm, first = machineWithLapsedClaim(t, reserveWithRedriveWindow("a", 4*time.Minute, 3*time.Minute))
	tm.mustApply(doubtCmd(key1, first.Token))
	second := tm.advance(time.Second).mustApply(redrivableReserve("b")).Record
	if second.LeaseEnd != first.LeaseEnd {
		t.Errorf("the lease of the redrive ends at %d, want %d like the longer one of the earlier attempt",
			second.LeaseEnd, first.LeaseEnd)
	}
	renewals := []*Command{extendCmd(key1, second.Token), redrivableReserve("b")}
	tm.now = first.Effect.Until.Add(-time.Second)
	for _, c := range renewals {
		if res := tm.mustApply(c); res.LeaseRemaining != time.Second ||
			res.Record.LeaseExpiresAt != first.Effect.Until {
			t.Errorf("%v 1s before the redrive window ends: lease of %v, until %d; want 1s, until %d",
				c.Op, res.LeaseRemaining, res.Record.LeaseExpiresAt, first.Effect.Until)
		}
	}
	tm.advance(time.Second)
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
			r := tm.mustApply(redrivableReserve(attempt)).Record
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

func TestRedriveNeedsAllAttemptsForANegativeVerdict(t *testing.T) {
	t.Parallel()
	for _, no := range []func(uint64) *Command{
		notAppliedCmd,
		func(token uint64) *Command { return failCmd(key1, token, "o1") },
		func(token uint64) *Command { return resolveCmd(key1, token, verdictFailed) },
	} {
		tm, _ := machineWithLapsedClaim(t, redrivableReserve("a"))
		token := tm.mustApply(redrivableReserve("b")).Record.Token
		tm.advance(time.Minute).mustRefuseAsUncertain(withAllAttempts(releaseCmd(key1, token)), "cannot release")
		tm.mustRefuseAsUncertain(no(token), "allAttempts")
		tm.mustApply(withAllAttempts(no(token)))
	}
	tm, first := machineWithLapsedClaim(t, redrivableReserve("a"))
	tm.mustRefuseAsUncertain(notAppliedCmd(first.Token), "allAttempts")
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
		tm := machineAtLevel(t, c.level)
		for _, attempt := range c.attempts {
			tm.mustApply(redrivableReserve(string(attempt)))
			tm.advance(time.Minute)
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

func TestRedriveStopsAtARestore(t *testing.T) {
	t.Parallel()
	for _, held := range []bool{true, false} {
		tm, _ := machineWithLapsedClaim(t, redrivableReserve("a"))
		tm.m.FenceRestore(tm.now, "cluster-2", held)
		tm.mustApply(openNamespaceCmd("default"))
		tm.mustRefuseAsUncertain(redrivableReserve("b"), "restored")
		if tm.m.Redrivable(tm.mustGetRecord(key1), tm.moment()) {
			t.Error("a claim from before a restore is reported as redrivable")
		}
	}
	tm, _ := machineWithLapsedClaim(t, redrivableReserve("a"))
	tm.mustApply(holdNamespaceCmd("default"))
	tm.mustRefuse(idem.CodeHeld, redrivableReserve("b"))
	tm.mustApply(openNamespaceCmd("default"))
	tm.mustApply(redrivableReserve("b"))
}

func TestRedrivePauseDoubles(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	for i, seconds := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		pause := seconds * time.Second
		tm.mustApply(doubtCmd(key1, tm.mustApply(redrivableReserve(fmt.Sprint(i))).Record.Token))
		if got := tm.mustRefuse(idem.CodeInFlight, redrivableReserve("early")).RetryAfter; got != pause ||
			tm.m.RedrivePause(tm.mustGetRecord(key1), redrivableReserve("early"), tm.leaseTime()) != pause {
			t.Fatalf("pause before redrive %d = %v, want %v from both the refusal and RedrivePause", i, got, pause)
		}
		tm.advance(pause)
	}
}

func TestRedriveWindowEndLeavesTheKeyToAnOperator(t *testing.T) {
	t.Parallel()
	tm, first := machineWithLapsedClaim(t, redrivableReserve("a"))
	if st := tm.m.Stats(tm.moment())["default"]; st.Uncertain != 1 || st.Redrivable != 1 || st.OldestUncertain != 0 {
		t.Errorf("stats inside the redrive window = %+v, want 1 uncertain and redrivable, and no OldestUncertain", st)
	}
	tm.advance(time.Hour)
	if st := tm.m.Stats(tm.moment())["default"]; st.Redrivable != 0 || st.NotRedrivable != 1 ||
		st.OldestUncertain != first.LeaseExpiresAt {
		t.Errorf("stats after the redrive window = %+v, want 1 not redrivable, uncertain since the end of its lease",
			st)
	}
}

package fsm

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// machineWithReleasedRedrivableKey returns a machine one minute after the holder has released a claim with a window
// of one hour, and that claim.
func machineWithReleasedRedrivableKey(t *testing.T, level uint32, unbound bool) (*testMachine, *Record) {
	tm := machineAtFeatureLevel(t, level)
	tm.putNamespace("default", &fsmpb.PolicyPatch{TtlUs: proto.Int64(Micros(time.Second))})
	first := tm.mustApply(redrivableReserveCmd("a")).Record
	c := releaseCmd(key1, first.Token)
	c.Unbound = unbound
	tm.mustApply(c)
	return tm.advanceClock(time.Minute), first
}

func resolveNotAppliedCmd(token uint64) *Command {
	return resolveCmd(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED)
}

func TestKeptEffect_OnlyARetryInTheWindowInheritsTheID(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		level   uint32
		unbound bool
		before  func(*testMachine, *Command)
		same    bool
	}{
		"the retry":                {4, false, func(*testMachine, *Command) {}, true},
		"after an unbound release": {4, true, func(*testMachine, *Command) {}, true},
		"with other credentials":   {4, true, func(_ *testMachine, c *Command) { c.CredentialDigest = "new" }, true},
		"after a sweep":            {4, false, func(tm *testMachine, _ *Command) { tm.mustApply(sweepCmd(MaxSweep)) }, true},
		"from a snapshot":          {4, false, func(tm *testMachine, _ *Command) { tm.m = loadSnapshot(tm.tb, snapshotOf(tm.tb, tm.m)) }, true},
		"the last lease that fits": {4, false, func(tm *testMachine, _ *Command) { tm.advanceClock(58*time.Minute + 30*time.Second) }, true},
		"a lease beyond the window": {4, false, func(tm *testMachine, _ *Command) {
			tm.advanceClock(58*time.Minute + 30*time.Second + time.Microsecond)
		}, false},
		"a shorter window":  {4, false, func(_ *testMachine, c *Command) { c.RedriveForUs = Micros(89 * time.Second) }, false},
		"another request":   {4, true, func(_ *testMachine, c *Command) { c.RequestDigest = digestB }, false},
		"another operation": {4, true, func(_ *testMachine, c *Command) { c.Operation = "refund" }, false},
		"after a restore": {4, false, func(tm *testMachine, _ *Command) {
			tm.backUpAndRestoreWithHold()
			tm.mustApply(openNamespaceCmd("default"))
		}, false},
		"under a new name": {4, false, func(_ *testMachine, c *Command) { c.Key, c.FormerKeys = "caller:1:"+key1, []string{key1} }, false},
		"after a claim without redriveFor": {4, false, func(tm *testMachine, _ *Command) {
			tm.mustApply(releaseCmd(key1, tm.mustApply(reserveCmd(key1, "plain")).Record.Token))
		}, false},
		"at level 3": {3, false, func(*testMachine, *Command) {}, false},
	} {
		t.Run(name, func(t *testing.T) {
			tm, first := machineWithReleasedRedrivableKey(t, c.level, c.unbound)
			next := redrivableReserveCmd("b")
			c.before(tm, next)

			got := tm.mustApply(next).Record.Effect
			if c.same && *got != *first.Effect || !c.same && (got.ID == first.Effect.ID || got.From != tm.now) {
				t.Errorf("claim after a release: effect = %+v, earlier effect = %+v; want it inherited: %t",
					got, first.Effect, c.same)
			}
			assertIndexesAndCountsConsistent(t, tm.m)
		})
	}
}

func TestKeptEffect_ReleasedRecordStaysUntilTheRedriveWindowEnds(t *testing.T) {
	t.Parallel()
	tm, first := machineWithReleasedRedrivableKey(t, 4, false)
	tm.now = first.Effect.Until - 1
	early := tm.mustApply(sweepCmd(MaxSweep)).Removed
	tm.now++
	if late := tm.mustApply(sweepCmd(MaxSweep)).Removed; early != 0 || late != 1 {
		t.Errorf("sweeps removed %d released records inside the redrive window and %d at its end, want 0 and 1",
			early, late)
	}
	if tm, _ = machineWithReleasedRedrivableKey(t, 3, false); tm.mustApply(sweepCmd(MaxSweep)).Removed != 1 {
		t.Error("at level 3 the record outlives its ttl")
	}
}

func TestKeptEffect_RedriveWindowCountsFromTheFirstAttempt(t *testing.T) {
	t.Parallel()
	tm, first := machineWithReleasedRedrivableKey(t, 4, false)
	e := tm.mustApply(reserveCmdWithRedriveWindow("b", 10*time.Minute, 30*time.Second)).Record.Effect
	if e.From != first.Effect.From || e.Until != e.From.Add(10*time.Minute) {
		t.Errorf("inherited effect = %+v, want a window of 10m from the start of the first effect %+v", e, first.Effect)
	}
	tm.advanceClock(8*time.Minute+31*time.Second).mustRefuseAsUncertain(redrivableReserveCmd("c"), "after the window")
}

func TestKeptEffect_ClaimAfterAReleaseIsNotARedrive(t *testing.T) {
	t.Parallel()
	tm, first := machineWithReleasedRedrivableKey(t, 4, false)
	tm.mustApply(releaseCmd(key1, tm.mustApply(redrivableReserveCmd("b")).Record.Token))
	r := tm.mustApply(failCmd(key1, tm.mustApply(redrivableReserveCmd("c")).Record.Token, "o1")).Record
	if *r.Effect != *first.Effect || r.Previous.Ended != "released" {
		t.Errorf("after two releases: effect = %+v, previous attempt = %+v; want the first effect, and released",
			r.Effect, r.Previous)
	}
	for _, e := range tm.m.Audit(0, 100) {
		if e.Action == "redrive" {
			t.Errorf("a claim after a release is audited as a redrive: %v", e)
		}
	}
}

func TestKeptEffect_NotAppliedLeadsToANewID(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, 4)
	first := tm.mustApply(redrivableReserveCmd("a")).Record
	tm.advanceClock(time.Minute).mustApply(withAllAttemptsFlag(resolveNotAppliedCmd(first.Token)))
	if e := tm.mustApply(redrivableReserveCmd("b")).Record.Effect; e.ID == first.Effect.ID {
		t.Errorf("effect after not_applied on an uncertain attempt = %+v, want a new id", e)
	}

	tm, first = machineWithReleasedRedrivableKey(t, 4, true)
	if tm.mustApply(resolveNotAppliedCmd(first.Token)).Changed {
		t.Error("without allAttempts, the released record has changed")
	}
	stale := withAllAttemptsFlag(resolveNotAppliedCmd(first.Token))
	stale.ExpectedVersion = first.Version
	tm.mustRefuse(idem.CodeStaleVersion, stale)
	if res := tm.mustApply(withAllAttemptsFlag(resolveNotAppliedCmd(first.Token))); !res.Changed || res.Record.Effect != nil ||
		!res.Record.Unbound || res.Record.Resolution.Actor != "ann" {
		t.Errorf("released record after not_applied with allAttempts = %+v, want no effect, unbound, resolved by ann",
			res.Record)
	}
	if tm.mustApply(withAllAttemptsFlag(resolveNotAppliedCmd(first.Token))).Changed {
		t.Error("the repeat has changed the record")
	}
	if r := tm.mustApply(redrivableReserveCmd("b")).Record; r.Effect.ID == first.Effect.ID ||
		r.Previous.Ended != "not_applied" {
		t.Errorf("after not_applied on a released key: effect = %+v, previous attempt = %+v; "+
			"want a new id, not_applied", r.Effect, r.Previous)
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

// The key of a fingerprint has the minute in it, and a retry may come in the next one.
func TestKeptEffect_TradeRetriedInTheNextMinuteInheritsTheID(t *testing.T) {
	t.Parallel()
	for after, same := range map[time.Duration]bool{29 * time.Second: true, 30 * time.Second: false} {
		tm := machineAtFeatureLevel(t, 4).advanceClock(59 * time.Second)
		claim := func(attempt string) *Record {
			c := redrivableReserveCmd(attempt)
			c.Key, c.Fingerprint = "", "trade:x"
			return tm.mustApply(c).Record
		}
		first := claim("a")
		tm.mustApply(releaseCmd(first.Key, first.Token))
		tm.advanceClock(after)
		if second := claim("b"); (second.Effect.ID == first.Effect.ID) != same {
			t.Errorf("%v after a release: %s has the effect id %s, and %s had %s; want the same id: %t",
				after, second.Key, second.Effect.ID, first.Key, first.Effect.ID, same)
		}
	}
}

package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// newlyFoundedMachine has the defaults of a new cluster, so the namespace default keeps its keys.
func newlyFoundedMachine(tb testing.TB) *testMachine {
	tm := newTestMachine(tb)
	tm.applyEntry(FoundingCommands("new", Level)...)
	return tm
}

func forgetKeyCmd(key string) *Command {
	return &Command{Op: fsmpb.Op_OP_FORGET, Namespace: "default", Key: key}
}

func forgetBeforeCmd(before Time) *Command {
	return &Command{Op: fsmpb.Op_OP_FORGET, Namespace: "default", BeforeUs: int64(before)}
}

func (tm *testMachine) forgetInSteps(ns string, before Time, limit uint32) (removed int) {
	tm.tb.Helper()
	for step := (Result{More: true}); step.More; removed += step.Removed {
		step = tm.mustApply(&Command{Op: fsmpb.Op_OP_FORGET, Namespace: ns, BeforeUs: int64(before), FromKey: step.NextKey, Limit: limit})
	}
	return removed
}

func (tm *testMachine) auditOf(action string) (entries []*fsmpb.AuditEntry) {
	for _, e := range tm.m.Audit(0, AuditKeptPeople) {
		if e.Action == action {
			entries = append(entries, e)
		}
	}
	return entries
}

func TestForgetRemovesOnlyKeysSettledBeforeItsTimeAndPastTheirRetention(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	tm.reserveAndCommit("order-oldest")
	tm.mustApply(cancelCmd("order-cancelled"))
	tm.mustApply(reserveCmd("order-uncertain", "a"))
	edge := tm.advanceClock(time.Hour).now
	tm.reserveAndCommit("order-at-the-edge")
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	tm.reserveAndCommit("order-young")
	tm.mustApply(releaseCmd("order-released", tm.mustApply(reserveCmd("order-released", "a")).Record.Token))

	if n := tm.forgetInSteps("default", edge, 0); n != 2 {
		t.Fatalf("forgot %d keys, want the two that were settled before the time", n)
	}
	tm.mustRefuse(idem.CodeKeyExpired, reserveCmd("order-at-the-edge", "b"))
	tm.mustApply(reserveCmd("order-oldest", "b"))

	if n := tm.advanceClock(2*24*time.Hour).forgetInSteps("default", maxTime, 0); n != 1 {
		t.Fatalf("forgot %d keys, want the one that is past its retention", n)
	}
	for _, key := range []string{"order-young", "order-uncertain", "order-released"} {
		tm.mustRefuse(idem.CodeInvalidRequest, forgetKeyCmd(key))
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestForgetOfOneKeyCanBeRepeatedAndWaitsForALongerRetention(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	tm.reserveAndCommit(key1)
	tm.reserveAndCommit("order-other")
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	tm.putNamespace("default", retentionPolicy(nineDays))
	tm.mustRefuse(idem.CodeInvalidRequest, forgetKeyCmd(key1))

	tm.advanceClock(24 * time.Hour)
	for _, want := range []int{1, 0} {
		if res := tm.mustApply(forgetKeyCmd(key1)); res.Removed != want || res.Changed != (want == 1) {
			t.Fatalf("forget = %+v, want %d removed", res, want)
		}
	}
	tm.mustRefuse(idem.CodeKeyExpired, reserveCmd("order-other", "b"))
	if trail := tm.auditOf("namespace.forget"); len(trail) != 1 || trail[0].Key != key1 {
		t.Errorf("the audit trail has %v, want one entry with the key", trail)
	}
}

func TestForgetNeedsEitherAKeyOrATimeAndALiveNamespace(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	both, elsewhere, late := forgetBeforeCmd(t0), forgetBeforeCmd(t0), forgetBeforeCmd(t0)
	both.Key, elsewhere.Namespace, late.NotAfterUs = key1, "nowhere", 1
	tm.mustRefuse(idem.CodeInvalidRequest, both)
	tm.mustRefuse(idem.CodeInvalidRequest, forgetBeforeCmd(0))
	tm.mustRefuse(idem.CodeNamespaceNotFound, elsewhere)
	tm.mustRefuse(idem.CodeUnavailable, late)
	if !Tokenless(late) {
		t.Error("a forget carries no deadline")
	}
}

func TestAStepOfForgetReadsNoMoreThanItsLimitEvenIfItRemovesNothing(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	commitManyKeys(tm, 25)
	tm.putNamespace("default-2", nil)
	step := forgetBeforeCmd(maxTime)
	step.Limit = 10
	for _, next := range []string{"order-00000010", "order-00000020", ""} {
		res := tm.mustApply(step)
		if res.NextKey != next || res.More != (next != "") || res.Changed {
			t.Fatalf("step from %q = %+v, want no change and the next key %q", step.FromKey, res, next)
		}
		step.FromKey = res.NextKey
	}
}

func TestForgetSeesWhatItsOwnEntryHasChanged(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	tm.putNamespace("default", keepForeverPolicy(false))
	tm.reserveAndCommit("order-claimed-again")
	tm.reserveAndCommit("order-swept")
	results := tm.advanceClock(nineDays).applyEntry(
		forgetKeyCmd("order-claimed-again"), reserveCmd("order-claimed-again", "b"), sweepCmd(0), forgetBeforeCmd(maxTime))
	if results[1].Outcome != OutcomeReserved || results[2].Removed != 1 || results[3].Removed != 0 {
		t.Fatalf("results = %+v, want a grant, one key swept, and none left to forget", results)
	}
	tm.mustRefuse(idem.CodeInFlight, reserveCmd("order-claimed-again", "c"))
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestForgottenKeysWithACreationTimeStayRefusedAndNewOnesAreGranted(t *testing.T) {
	t.Parallel()
	reported := func(key string, born Time) *Command {
		c := reserveCmd(key, "a")
		c.KeyBornUs = int64(born)
		return c
	}
	for name, c := range map[string]struct {
		retention time.Duration
		old       *Command
		young     time.Duration // from the first claim until the creation of a key that must be granted
	}{
		"in the key":             {7 * 24 * time.Hour, reserveCmd(uuidV7At(t0.Add(time.Hour), 1), "a"), time.Hour + time.Millisecond},
		"reported, a day ahead":  {7 * 24 * time.Hour, reported(key1, t0.Add(maxBirthLead)), maxBirthLead + time.Microsecond},
		"with a short retention": {time.Minute, reported(key1, t0.Add(time.Minute)), time.Minute + time.Microsecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tm := newlyFoundedMachine(t)
			tm.putNamespace("default", &fsmpb.PolicyPatch{TtlUs: new(Micros(time.Minute)), RetentionUs: new(Micros(c.retention))})
			tm.mustApply(commitCmd(c.old.Key, tm.mustApply(c.old).Record.Token, "paid"))
			if res := tm.advanceClock(time.Minute + c.retention).mustApply(sweepCmd(0)); res.Kept != 1 {
				t.Fatalf("sweep = %+v, want the key kept", res)
			}
			tm.mustApply(forgetKeyCmd(c.old.Key))
			if res := tm.mustRefuse(idem.CodeKeyExpired, c.old); res.Record != nil {
				t.Fatal("the key still has its record")
			}
			tm.mustApply(reported("order-young", t0.Add(c.young)))
		})
	}
}

func TestForgetEndsTheCallerRulesThatKeptKeysHeld(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	caller := func(n int) *Command {
		return putNamespaceCmd("default", "", &fsmpb.PolicyPatch{Caller: new(fmt.Sprint("header:X-", n))})
	}
	for n := range MaxFormerKeys + 1 {
		tm.advanceClock(time.Hour).mustApply(caller(n))
		tm.reserveAndCommit(fmt.Sprint("order-000", n))
	}
	tm.advanceClock(oneYear).mustApply(sweepCmd(0))
	if res := tm.mustRefuse(idem.CodeInvalidRequest, caller(9)); !strings.Contains(res.Detail, "onced ns forget default --before") {
		t.Errorf("the refusal of another caller rule says %q, want the command that helps", res.Detail)
	}
	tm.forgetInSteps("default", t0.Add(90*time.Minute), 0)
	tm.mustApply(caller(9))
}

func TestTheStepsOfAForgetLeaveOneAuditEntryAMinute(t *testing.T) {
	t.Parallel()
	tm := newlyFoundedMachine(t)
	commitManyKeys(tm, 20)
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	step := func(change func(*Command), want int) {
		t.Helper()
		c := forgetBeforeCmd(t0 + 1)
		c.Limit = 1
		change(c)
		if res := tm.mustApply(c); res.Removed != 1 || len(tm.auditOf("namespace.forget")) != want {
			t.Fatalf("after %v: %d removed, and the audit trail has %v; want 1 and %d entries", c, res.Removed, tm.auditOf("namespace.forget"), want)
		}
	}
	same := func(*Command) {}
	step(same, 1)
	step(func(c *Command) { c.Actor = "another" }, 2)
	step(func(c *Command) { c.Credential = "another" }, 3)
	step(func(c *Command) { c.Reason = "another" }, 4)
	step(func(c *Command) { c.BeforeUs += second }, 5)
	tm.advanceClock(time.Minute - time.Microsecond)
	step(same, 5)
	tm.advanceClock(time.Microsecond)
	step(same, 6)
	tm.advanceClock(time.Minute)
	step(same, 7)

	tm.putNamespace("other", nil)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_CANCEL, Namespace: "other", Key: key1})
	tm.advanceClock(nineDays)
	before := tm.now
	step(func(c *Command) { c.BeforeUs = int64(before) }, 8)
	step(func(c *Command) { c.BeforeUs, c.Namespace = int64(before), "other" }, 9)
}

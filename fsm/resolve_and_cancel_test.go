package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func resolveAndUnbindRequestCmd(key string, token uint64) *Command {
	c := resolveCmd(key, token, fsmpb.Verdict_VERDICT_NOT_APPLIED)
	c.Unbound = true
	return c
}

func withOtherRequestDigest(c *Command) *Command {
	c.RequestDigest = digestB
	return c
}

func TestResolveWithUnboundLetsAnotherRequestUseTheKey(t *testing.T) {
	t.Parallel()
	for _, later := range []bool{false, true} {
		tm := machineAtFeatureLevel(t, unbindLevel)
		token := tm.mustApply(reserveCmd(key1, "a")).Record.Token
		tm.mustRefuse(idem.CodeInFlight, resolveAndUnbindRequestCmd(key1, token))
		tm.advanceClock(time.Minute)
		if later {
			for range 2 { // a repeat does not unbind it either
				tm.mustApply(resolveCmd(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
			}
			tm.mustRefuse(idem.CodeKeyConflict, withOtherRequestDigest(reserveCmd(key1, "b")))
		}
		tm.mustRefuse(idem.CodeStaleToken, resolveAndUnbindRequestCmd(key1, token+1))
		if !tm.mustApply(resolveAndUnbindRequestCmd(key1, token)).Changed ||
			tm.mustApply(resolveAndUnbindRequestCmd(key1, token)).Changed {
			t.Errorf("later %t: only the first unbind must change the record", later)
		}
		trail := tm.m.Audit(0, 100)
		if last := trail[len(trail)-1]; last.Detail != "not_applied, unbound" || last.Actor != "ann" {
			t.Errorf("later %t: last audit entry = %v, want ann's not_applied, unbound", later, last)
		}
		second := tm.mustApply(withOtherRequestDigest(reserveCmd(key1, "b"))).Record.Token
		tm.mustRefuse(idem.CodeStaleToken, resolveAndUnbindRequestCmd(key1, token))
		tm.mustRefuse(idem.CodeKeyConflict, reserveCmd(key1, "c"))
		tm.mustApply(commitCmd(key1, second, "o1"))
		tm.mustRefuse(idem.CodeAlreadySettled, resolveAndUnbindRequestCmd(key1, second))
		assertIndexesAndCountsConsistent(t, tm.m)
	}
}

func TestUnbindingAKeyWithAnEffectIDNeedsTheAllAttemptsFlag(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, unbindLevel)
	claim := reserveCmd(key1, "a")
	claim.RedriveForUs = Micros(time.Hour)
	first := tm.mustApply(claim).Record
	tm.mustApply(releaseCmd(key1, first.Token))
	c := resolveAndUnbindRequestCmd(key1, first.Token)
	tm.mustRefuse(idem.CodeUncertain, c)
	c.AllAttempts = true
	tm.mustApply(c)
	claim.AttemptId = "b"
	if second := tm.mustApply(withOtherRequestDigest(claim)).Record; second.Effect.ID == first.Effect.ID {
		t.Error("another request has the same effect id")
	}
}

// Nodes of 0.4.0 know the field, and would apply such a command otherwise.
func TestUnbindingAKeyNeedsFeatureLevel7(t *testing.T) {
	t.Parallel()
	if got := LevelOf(resolveAndUnbindRequestCmd(key1, 1)); got != 7 {
		t.Errorf("feature level of an unbind = %d, want 7", got)
	}
}

// B43: a holder dies between its claim and its outcome. The claim ends with its own
// lease, not with the ttl. It can be seen, it is never given to another caller by
// itself, and a person's verdict is in the audit trail.
func TestB43_DeadHoldersKeyIsUncertainUntilResolved(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	token := tm.mustApply(reserveCmd(key1, "a")).Record.Token
	tm.advanceClock(29*time.Second).mustRefuse(idem.CodeInFlight, reserveCmd(key1, "b"))
	tm.advanceClock(leaseWithMargin - 29*time.Second)
	for _, later := range []time.Duration{0, 24 * time.Hour, 365 * 24 * time.Hour} {
		tm.advanceClock(later).mustApply(sweepCmd(MaxSweep))
		tm.mustRefuse(idem.CodeUncertain, reserveCmd(key1, "b"))
		tm.mustRefuse(idem.CodeUncertain, cancelCmd(key1))
		if st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; st.Uncertain != 1 ||
			st.OldestUncertain != t0.Add(30*time.Second) {
			t.Fatalf("stats %v later = %+v, want 1 record, uncertain since the end of its lease", later, st)
		}
	}
	tm.mustApply(resolveCmd(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
	trail := tm.m.Audit(0, 10)
	if last := trail[len(trail)-1]; last.Action != "resolve" || last.Key != key1 || last.Actor != "ann" ||
		last.Reason == "" {
		t.Errorf("last audit entry = %v, want ann's resolve of the key, with a reason", last)
	}
	if res := tm.mustApply(reserveCmd(key1, "b")); res.Record.Attempt != 2 ||
		res.Record.Previous.Ended != "not_applied" {
		t.Errorf("record of a reserve after not_applied = %+v, want attempt 2, the previous one ended as not_applied",
			res.Record)
	}
	tm.mustRefuse(idem.CodeStaleToken, commitCmd(key1, token, "o1")) // the dead holder wakes up
}

func TestResolveOfASettledKeyIsRefusedIfItBringsAnotherOutcome(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	token := tm.mustApply(reserveCmd(key1, "a")).Record.Token
	tm.mustApply(commitCmd(key1, token, "o1"))

	c := resolveCmd(key1, token, verdictCommitted)
	c.OutcomeDigest = "o2"
	tm.mustApply(c) // a verdict alone agrees
	c.ResponseOmitted = true
	tm.mustRefuse(idem.CodeAlreadySettled, c)
}

package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func unbindCmd(key string, token uint64) *Command {
	c := resolveCmd(key, token, fsmpb.Verdict_VERDICT_NOT_APPLIED)
	c.Unbound = true
	return c
}

func withOtherRequest(c *Command) *Command {
	c.RequestDigest = digestB
	return c
}

func TestAnOperatorUnbindsAKey(t *testing.T) {
	t.Parallel()
	for _, later := range []bool{false, true} {
		tm := machineAtLevel(t, unbindLevel)
		token := tm.mustApply(reserveCmd(key1, "a")).Record.Token
		tm.mustRefuse(idem.CodeInFlight, unbindCmd(key1, token))
		tm.advance(time.Minute)
		if later {
			tm.mustApply(resolveCmd(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
			tm.mustRefuse(idem.CodeKeyConflict, withOtherRequest(reserveCmd(key1, "b")))
		}
		tm.mustRefuse(idem.CodeStaleToken, unbindCmd(key1, token+1))
		if !tm.mustApply(unbindCmd(key1, token)).Changed || tm.mustApply(unbindCmd(key1, token)).Changed {
			t.Errorf("later %t: only the first unbind must change the record", later)
		}
		trail := tm.m.Audit(0, 100)
		if last := trail[len(trail)-1]; last.Detail != "not_applied, unbound" || last.Actor != "ann" {
			t.Errorf("later %t: last audit entry = %v, want ann's not_applied, unbound", later, last)
		}
		second := tm.mustApply(withOtherRequest(reserveCmd(key1, "b"))).Record.Token
		tm.mustRefuse(idem.CodeStaleToken, unbindCmd(key1, token))
		tm.mustRefuse(idem.CodeKeyConflict, reserveCmd(key1, "c"))
		tm.mustApply(commitCmd(key1, second, "o1"))
		tm.mustRefuse(idem.CodeAlreadySettled, unbindCmd(key1, second))
		assertConsistent(t, tm.m)
	}
}

func TestUnbindingMustCoverTheEffectID(t *testing.T) {
	t.Parallel()
	tm := machineAtLevel(t, unbindLevel)
	claim := reserveCmd(key1, "a")
	claim.RedriveForUs = Micros(time.Hour)
	first := tm.mustApply(claim).Record
	tm.mustApply(releaseCmd(key1, first.Token))
	c := unbindCmd(key1, first.Token)
	tm.mustRefuse(idem.CodeUncertain, c)
	c.AllAttempts = true
	tm.mustApply(c)
	claim.AttemptId = "b"
	if second := tm.mustApply(withOtherRequest(claim)).Record; second.Effect.ID == first.Effect.ID {
		t.Error("another request has the same effect id")
	}
}

// Nodes of 0.4.0 know the field, and would apply such a command otherwise.
func TestUnbindingNeedsItsLevel(t *testing.T) {
	t.Parallel()
	if got := LevelOf(unbindCmd(key1, 1)); got != 7 {
		t.Errorf("feature level of an unbind = %d, want 7", got)
	}
}

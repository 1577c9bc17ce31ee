package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func unbind(key string, token uint64) *Command {
	c := resolve(key, token, fsmpb.Verdict_VERDICT_NOT_APPLIED)
	c.Unbound = true
	return c
}

func withAnotherCard(c *Command) *Command {
	c.RequestDigest = bHash
	return c
}

func TestAnOperatorUnbindsAKey(t *testing.T) {
	t.Parallel()
	for _, later := range []bool{false, true} {
		g := rigAtLevel(t, unbindLevel)
		token := g.must(reserve(key1, "a")).Record.Token
		g.refused(idem.CodeInFlight, unbind(key1, token))
		g.pass(time.Minute)
		if later {
			g.must(resolve(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
			g.refused(idem.CodeKeyConflict, withAnotherCard(reserve(key1, "b")))
		}
		g.refused(idem.CodeStaleToken, unbind(key1, token+1))
		if !g.must(unbind(key1, token)).Changed || g.must(unbind(key1, token)).Changed {
			t.Errorf("later %t: only the first unbind must change the record", later)
		}
		trail := g.m.Audit(0, 100)
		if last := trail[len(trail)-1]; last.Detail != "not_applied, unbound" || last.Actor != "ann" {
			t.Errorf("later %t: last audit entry = %v, want ann's not_applied, unbound", later, last)
		}
		second := g.must(withAnotherCard(reserve(key1, "b"))).Record.Token
		g.refused(idem.CodeStaleToken, unbind(key1, token))
		g.refused(idem.CodeKeyConflict, reserve(key1, "c"))
		g.must(commit(key1, second, "o1"))
		g.refused(idem.CodeAlreadySettled, unbind(key1, second))
		audit(t, g.m)
	}
}

func TestUnbindingMustCoverTheEffectID(t *testing.T) {
	t.Parallel()
	g := rigAtLevel(t, unbindLevel)
	claim := reserve(key1, "a")
	claim.RedriveForUs = Micros(time.Hour)
	first := g.must(claim).Record
	g.must(release(key1, first.Token))
	c := unbind(key1, first.Token)
	g.refused(idem.CodeUncertain, c)
	c.AllAttempts = true
	g.must(c)
	claim.AttemptId = "b"
	if second := g.must(withAnotherCard(claim)).Record; second.Effect.ID == first.Effect.ID {
		t.Error("another request has the same effect id")
	}
}

// Nodes of 0.4.0 know the field, and would apply such a command otherwise.
func TestUnbindingNeedsItsLevel(t *testing.T) {
	t.Parallel()
	if got := LevelOf(unbind(key1, 1)); got != 7 {
		t.Errorf("feature level of an unbind = %d, want 7", got)
	}
}

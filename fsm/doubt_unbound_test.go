package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func reserveOfAnotherRequest() *Command {
	c := reserveCmd(key1, "b")
	c.RequestDigest = "another request"
	return c
}

func TestNotAppliedUnbindsAKeyOnlyIfItsDoubtSaidUnbound(t *testing.T) {
	t.Parallel()
	for _, unbound := range []bool{false, true} {
		tm := newTestMachine(t)
		tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: Level})
		doubt := doubtCmd(key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token)
		doubt.Unbound = unbound
		tm.mustApply(doubt)
		tm.m = loadSnapshot(t, snapshotOf(t, tm.m))

		tm.advanceClock(time.Hour).mustApply(resolveCmd(key1, doubt.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
		if got := tm.apply(reserveOfAnotherRequest()); (got.Outcome == OutcomeReserved) != unbound {
			t.Errorf("another request after a doubt with unbound %t and not_applied: %+v", unbound, got)
		}
	}
}

func TestAnUnboundDoubtFreesNothingByItself(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(token uint64) *Command{
		"the lease ends":      nil,
		"committed":           func(token uint64) *Command { return resolveCmd(key1, token, fsmpb.Verdict_VERDICT_COMMITTED) },
		"the holder releases": func(token uint64) *Command { return releaseCmd(key1, token) },
	} {
		t.Run(name, func(t *testing.T) {
			tm := newTestMachine(t)
			tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: Level})
			tm.putNamespace("default", rerunPolicy())
			doubt := doubtCmd(key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token)
			doubt.Unbound = true
			tm.mustApply(doubt)
			if tm.advanceClock(2 * time.Minute); end != nil {
				tm.mustApply(end(doubt.Token))
			}
			if got := tm.apply(reserveOfAnotherRequest()); got.Code != idem.CodeKeyConflict {
				t.Errorf("another request = %+v, want a conflict", got)
			}
		})
	}
}

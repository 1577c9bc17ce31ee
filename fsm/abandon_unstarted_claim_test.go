package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// abandonCmd returns the command that abandons what the reserve c may have claimed.
func abandonCmd(c *Command) *Command {
	return &Command{
		Op: fsmpb.Op_OP_ABANDON, Namespace: c.Namespace, Key: c.Key, Fingerprint: c.Fingerprint, FormerKeys: c.FormerKeys, AttemptId: c.AttemptId,
	}
}

func (tm *testMachine) mustAbandon(c *Command, want Outcome) {
	tm.tb.Helper()
	if res := tm.mustApply(c); res.Outcome != want {
		tm.tb.Fatalf("abandon: %v, want %v", res.Outcome, want)
	}
}

func TestAbandonReleasesItsOwnClaimHoweverLate(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]*Command{
		"key":         reserveCmd(key1, "a"),
		"fingerprint": reserveByFingerprintCmd("trade:x", "a"),
	} {
		t.Run(name, func(t *testing.T) {
			tm := newTestMachine(t)
			key := tm.mustApply(first).Record.Key
			tm.advanceClock(time.Hour).mustAbandon(abandonCmd(first), OutcomeReleased)
			tm.mustRefuse(idem.CodeAttemptSpent, reserveCmd(key, "a"))
			if res := tm.mustApply(reserveCmd(key, "b")); res.Outcome != OutcomeReserved {
				t.Errorf("reserve by the next attempt after an abandon: outcome = %v, want reserved", res.Outcome)
			}
			assertIndexesAndCountsConsistent(t, tm.m)
		})
	}
}

func TestAbandonFindsAClaimUnderAFormerKeyName(t *testing.T) {
	t.Parallel()
	tm, _ := machineWithLapsedClaim(t, redrivableReserveCmd("a"))
	second := redrivableReserveCmd("b")
	second.Key, second.FormerKeys = "order-00000002", []string{key1}
	tm.mustApply(second)
	tm.mustAbandon(abandonCmd(second), OutcomeDoubted)
	if r := tm.mustGetRecord(key1); r.Status != Pending || !r.Doubted() {
		t.Errorf("a redrive that is abandoned must be uncertain: %+v", r)
	}
}

func TestRule_AbandonTouchesNoOtherAttempt(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	tm.mustAbandon(abandonCmd(reserveCmd(key1, "late")), OutcomeUnclaimed)
	if _, made := tm.m.Record("default", key1); made {
		t.Fatal("abandon has made a record")
	}
	holder := tm.mustApply(reserveCmd(key1, "a")).Record
	for _, after := range []time.Duration{0, time.Hour} { // later a reserve would take the key over
		tm.advanceClock(after).mustAbandon(abandonCmd(reserveCmd(key1, "late")), OutcomeUnclaimed)
		if r := tm.mustGetRecord(key1); r.Version != holder.Version {
			t.Fatalf("the claim of another attempt has changed: %+v", r)
		}
	}
}

func TestRule_AbandonOfAClaimFromBeforeARestoreIsRefused(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: Level})
	before, after := reserveCmd(key1, "a"), reserveCmd("order-00000002", "b")
	tm.mustApply(before)
	tm.backUpAndRestoreWithHold()
	tm.advanceClock(time.Second).mustApply(openNamespaceCmd("default"))
	tm.advanceClock(time.Second).mustApply(after)
	tm.mustRefuse(idem.CodeStaleToken, abandonCmd(before))
	tm.mustAbandon(abandonCmd(after), OutcomeReleased)

	// If the new cluster's clock is behind, its first decision has the log time of the backup's last claim.
	tm = machineAtFeatureLevel(t, Level)
	tm.mustApply(before)
	tm.backUpAndRestoreWithHold()
	tm.mustRefuse(idem.CodeStaleToken, abandonCmd(before))
}

// A new client knows no generation, and an older one may know that before the last restore.
func TestAnAbandonMayOvertakeItsReserveAfterARestore(t *testing.T) {
	t.Parallel()
	for _, level := range []uint32{earlyAbandonLevel - 1, earlyAbandonLevel} {
		for known := range uint64(2) {
			tm := newTestMachine(t)
			tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: level})
			tm.backUpAndRestoreWithHold()
			tm.backUpAndRestoreWithHold()
			tm.advanceClock(time.Second).mustApply(openNamespaceCmd("default"))
			late := reserveCmd(key1, "a")
			early := abandonCmd(late)
			early.Generation = known
			if level < earlyAbandonLevel {
				tm.mustRefuse(idem.CodeStaleToken, early)
			} else {
				tm.mustAbandon(early, OutcomeUnclaimed)
			}
			tm.advanceClock(time.Second).mustApply(late)
			tm.mustAbandon(early, OutcomeReleased)
		}
	}
}

package fsm

import (
	"fmt"
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func (tm *testMachine) countedBytes(ns string) int64 { return tm.m.namespaces[ns].bytes }

func TestKeptKeysCountTowardsNoQuota(t *testing.T) {
	t.Parallel()
	for name, quota := range map[string]*fsmpb.PolicyPatch{
		"maxRecords": {MaxRecords: new(int64(3))},
		"maxBytes":   {MaxBytes: new(int64(2000))},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tm := newlyFoundedMachine(t)
			tm.putNamespace("default", quota)
			for round := range 3 {
				for n := range 3 {
					tm.reserveAndCommit(fmt.Sprintf("order-%d-%d", round, n))
				}
				tm.mustRefuse(idem.CodeQuotaExceeded, reserveCmd("order-too-many", "a"))
				if res := tm.advanceClock(nineDays).mustApply(sweepCmd(0)); res.Kept != 3 || res.Revised != 0 || res.More {
					t.Fatalf("sweep = %+v, want 3 keys kept, and no record read besides", res)
				}
			}
			if ns, _ := tm.m.Namespace("default"); ns.RetainedUntil(tm.mustGetRecord("order-0-0"), Level) != 0 {
				t.Error("a kept key is said to have an end")
			}
			assertIndexesAndCountsConsistent(t, tm.m)
		})
	}
}

// machineWithKeysKeptAtLevel8 has that many kept keys in default, and one in another namespace.
func machineWithKeysKeptAtLevel8(tb testing.TB, keys int) *testMachine {
	tm := machineAtFeatureLevel(tb, 8)
	for _, ns := range []string{"default", "other"} {
		tm.putNamespace(ns, keepForeverPolicy(true))
	}
	tm.putNamespace("empty", nil)
	commitManyKeys(tm, keys)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_CANCEL, Namespace: "other", Key: key1})
	tm.advanceClock(nineDays).mustApply(sweepCmd(0))
	return tm
}

func TestSweepsUncountTheKeysThatWereKeptBeforeLevel9InBoundedSteps(t *testing.T) {
	t.Parallel()
	tm := machineWithKeysKeptAtLevel8(t, 10)
	tm.reserveAndCommit("order-00000005-young")
	young := Size(tm.mustGetRecord("order-00000005-young"))
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxRecords: new(int64(5))})
	tm.mustRefuse(idem.CodeQuotaExceeded, reserveCmd("order-new", "a"))
	all := tm.countedBytes("default")
	if res := tm.mustApply(sweepCmd(0)); res.Changed || res.More || all <= young {
		t.Fatalf("at level 8: sweep = %+v with %d bytes counted, want no change and the kept keys counted", res, all)
	}

	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: 9})
	if got := tm.countedBytes("default"); got != all {
		t.Fatalf("the new level has changed the count from %d to %d bytes", all, got)
	}
	for _, want := range []int{4, 4, 3, 1} {
		if at, ok := tm.m.NextDue(); !ok || at > tm.now {
			t.Fatal("no sweep is due while kept keys are counted")
		}
		if res := tm.mustApply(sweepCmd(4)); res.Revised != want || res.More != (want > 1) {
			t.Fatalf("sweep = %+v, want %d records read", res, want)
		}
		assertIndexesAndCountsConsistent(t, tm.m)
		if restored := loadSnapshot(t, snapshotOf(t, tm.m)); restored.namespaces["default"].bytes != tm.countedBytes("default") {
			t.Fatal("a replica from a snapshot counts other bytes")
		}
		tm.m = reopenMachine(t, tm.m)
	}
	if at, _ := tm.m.NextDue(); at <= tm.now || tm.countedBytes("default") != young || tm.countedBytes("other") != 0 {
		t.Errorf("afterwards %d and %d bytes count, want %d and 0, and no sweep due", tm.countedBytes("default"), tm.countedBytes("other"), young)
	}
	tm.mustApply(reserveCmd("order-new", "a"))
}

func TestKeptKeysCanChangeWhileSweepsUncountThem(t *testing.T) {
	t.Parallel()
	tm := machineWithKeysKeptAtLevel8(t, 10)
	tm.reserveAndCommit("order-00000000-late")
	tm.reserveAndCommit("order-00000009-late")
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: 9})
	tm.mustApply(sweepCmd(3))
	tm.advanceClock(nineDays)
	for _, entry := range [][]*Command{
		{redactCmd("order-00000001"), redactCmd("order-00000002"), sweepCmd(2)},
		{forgetKeyCmd("order-00000000"), forgetKeyCmd("order-00000003"), redactCmd("order-00000002"), redactCmd("order-00000004"), sweepCmd(3)},
		{sweepCmd(1), forgetKeyCmd("order-00000008"), sweepCmd(0), sweepCmd(0)},
	} {
		tm.applyEntry(entry...)
		assertIndexesAndCountsConsistent(t, tm.m)
	}
	if got := tm.countedBytes("default"); got != 0 {
		t.Errorf("%d bytes count, want none", got)
	}
}

package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// An operator imports the outcomes from that time on. If it is too late, the keys before it run again.
func TestHoldNamesTheEarlierOfTheBackupAndAFork(t *testing.T) {
	t.Parallel()
	for forked, want := range map[Time]Time{t0 - minute: t0 - minute, t0 + minute: t0} {
		tm := newTestMachine(t)
		tm.applyEntry()
		tm.advanceClock(time.Hour).backUpAndRestoreWithHold()
		tm.m.HoldFrom(forked.Std())

		ns, _ := reopenMachine(t, tm.m).Namespace("default")
		if after, ok := ns.UnknownAfter(); !ok || TimeOf(after) != want {
			t.Errorf("fork at %v: hold reason = %q, want it to name %v", forked.Std(), ns.HoldReason, want.Std())
		}
	}
}

func TestReasonThatAPersonGaveIsNotTakenForARestore(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{idem.Timestamp(t0.Std()), restoreReasonPrefix + "lunch" + restoreReasonSuffix} {
		tm := newTestMachine(t)
		hold := holdNamespaceCmd("default")
		hold.Reason = reason
		tm.mustApply(hold)
		tm.m.HoldFrom((t0 - minute).Std())

		ns, _ := tm.m.Namespace("default")
		if after, restored := ns.UnknownAfter(); restored {
			t.Errorf("hold for the reason %q: counts as a restore to %v, want a person's hold", reason, after)
		}
	}
}

// Clients notice a restore by its generation.
func TestSecondRestoreOfABackupGetsAHigherGeneration(t *testing.T) {
	t.Parallel()
	restoreAt := func(clock Time) uint64 {
		m := New(NewMemory())
		m.SkipGenerations(clock)
		m.FenceRestore(clock, "cluster-2", true)
		return m.Generation()
	}
	if first, later := restoreAt(t0), restoreAt(t0+second); later <= first {
		t.Errorf("restore a second later: generation = %d, want more than %d", later, first)
	}
}

// This count warns of a restore with a wrong clock, which would forget outcomes at once.
func TestRemovedByCountsTheRecordsThatALaterTimeWouldEnd(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	overdue := tm.mustApply(cancelCmd(key1)).Record
	end := tm.advanceClock(time.Hour).applyEntry(cancelCmd("order-2"), cancelCmd("order-3"))[0].Record.RetainedUntil
	tm.now = overdue.RetainedUntil
	tm.applyEntry()

	if before, at := tm.m.RemovedBy(end-1), tm.m.RemovedBy(end); before != 0 || at != 2 {
		t.Errorf("records removed just before and at the end of their retention = %d and %d, want 0 and 2", before, at)
	}
}

func TestRestoredStateListsItsHeldNamespacesAndRecords(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	for _, name := range []string{"an-empty-one", "opened", "deleted"} {
		tm.putNamespace(name, nil)
	}
	reserveAndSettle(tm, key1, fsmpb.Op_OP_COMMIT)
	tm.backUpAndRestoreWithHold()
	tm.mustApply(openNamespaceCmd("opened"))
	tm.mustApply(deleteNamespaceCmd("deleted", "", false))

	var held []string
	for _, ns := range tm.m.HeldNamespaces() {
		held = append(held, ns.Name)
	}
	if want := []string{"default", "an-empty-one"}; !slices.Equal(held, want) {
		t.Errorf("held namespaces = %v, want %v, the largest first", held, want)
	}

	var keys []string
	for r := range tm.m.EachRecord {
		keys = append(keys, r.Key)
	}
	if !slices.Equal(keys, []string{key1}) {
		t.Errorf("keys of all records = %v, want only %s", keys, key1)
	}
}

package fsm

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

const sixtyDays = 60 * 24 * time.Hour

func retentionPolicy(d time.Duration) *fsmpb.PolicyPatch {
	return &fsmpb.PolicyPatch{RetentionUs: new(Micros(d))}
}

func TestStoredKeysStayForTheLongerOfTheirOwnAndTheNamespacesPeriod(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	longTTL := &fsmpb.PolicyPatch{TtlUs: new(Micros(sixtyDays))}
	for name, c := range map[string]struct {
		level  uint32
		change *fsmpb.PolicyPatch
		stays  time.Duration
	}{
		"longer retention":  {9, retentionPolicy(sixtyDays), 61 * day},
		"longer ttl":        {9, longTTL, 67 * day},
		"shorter retention": {9, retentionPolicy(0), 8 * day},
		"the same sum":      {9, &fsmpb.PolicyPatch{TtlUs: new(Micros(7 * day)), RetentionUs: new(Micros(day))}, 8 * day},
		"level 8":           {8, retentionPolicy(sixtyDays), 8 * day},
		"level 8, ttl":      {8, longTTL, 8 * day},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tm := machineAtFeatureLevel(t, c.level)
			commitManyKeys(tm, minSweptAsSpan)
			tm.reserveAndCommit(key1 + "x")
			tm.mustApply(cancelCmd("order-cancelled"))
			tm.mustApply(releaseCmd("order-released", tm.mustApply(reserveCmd("order-released", "a")).Record.Token))
			tm.putNamespace("default", c.change)
			if ns, _ := tm.m.Namespace("default"); c.level < 9 && ns.ttlRaisedAt != 0 {
				t.Error("the namespace has a field that 0.9.0 cannot read")
			}
			end := t0.Add(c.stays)
			if ns, _ := tm.m.Namespace("default"); ns.RetainedUntil(tm.mustGetRecord(key1+"x"), c.level) != end {
				t.Errorf("before any sweep, the key is not said to stay for %v", c.stays)
			}
			if ns, _ := tm.m.Namespace("default"); ns.RetainedUntil(tm.mustGetRecord("order-released"), c.level) != t0.Add(day) {
				t.Error("a released key is not said to go after its ttl")
			}
			if early, all := tm.m.RemovedBy(end-1), tm.m.RemovedBy(end); early != 1 || all != minSweptAsSpan+3 {
				t.Errorf("%d records are said to go before the end and %d at it, want the released one and all", early, all)
			}

			tm.now = end - 1
			if res := tm.mustApply(sweepCmd(0)); res.Removed != 1 || res.More {
				t.Fatalf("sweep just before the end = %+v, want only the released key removed", res)
			}
			if at, _ := tm.m.NextDue(); at != end {
				t.Errorf("the next sweep is due after %v, want %v", at.Sub(t0), c.stays)
			}
			tm.mustRefuse(idem.CodeKeyExpired, reserveCmd(key1+"x", "b"))
			tm.mustRefuse(idem.CodeCancelled, reserveCmd("order-cancelled", "b"))
			assertIndexesAndCountsConsistent(t, tm.m)

			tm.now = end
			if res := tm.mustApply(sweepCmd(0)); res.Removed != minSweptAsSpan+2 {
				t.Fatalf("sweep at the end = %+v, want all keys removed", res)
			}
			assertIndexesAndCountsConsistent(t, tm.m)
		})
	}
}

func TestAKeyThatNoSweepHasExtendedYetStandsInAHeldNamespace(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, Level)
	tm.reserveAndCommit(key1)
	tm.putNamespace("default", retentionPolicy(sixtyDays))
	tm.advanceClock(nineDays).mustApply(holdNamespaceCmd("default"))
	tm.mustRefuse(idem.CodeKeyExpired, reserveCmd(key1, "b"))
	if res := tm.mustApply(importCmd(importedOutcome(key1, verdictFailed, "declined"))); res.Recorded != 0 {
		t.Error("an import has replaced the outcome within the longer retention")
	}
}

func TestExtendingKeysCountsTowardsTheLimitOfASweep(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, Level)
	commitManyKeys(tm, 5)
	tm.putNamespace("default", retentionPolicy(sixtyDays))
	version := tm.mustGetRecord("order-00000000").Version
	if res := tm.advanceClock(nineDays).mustApply(sweepCmd(3)); res.Revised != 3 || !res.More || !res.Changed {
		t.Fatalf("sweep = %+v, want 3 keys extended, and more", res)
	}
	if got := tm.mustGetRecord("order-00000000").Version; got != version+1 {
		t.Errorf("an extended record has version %d, want %d", got, version+1)
	}
}

func TestAKeyWithAShortTTLOfItsOwnIsExtendedOnlyByALaterRiseOfTheTTL(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, Level)
	tm.putNamespace("default", &fsmpb.PolicyPatch{TtlUs: new(Micros(sixtyDays)), RetentionUs: new(int64(0))})
	short := reserveCmd(key1, "a")
	short.TtlUs = second
	tm.mustApply(commitCmd(key1, tm.advanceClock(time.Microsecond).mustApply(short).Record.Token, "paid"))
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxRecords: new(int64(10))})
	if res := tm.advanceClock(time.Second).mustApply(sweepCmd(0)); res.Removed != 1 {
		t.Fatalf("sweep = %+v, want the key removed after its own ttl", res)
	}
}

func TestACreationTimeBefore2021IsNone(t *testing.T) {
	t.Parallel()
	for level, refused := range map[uint32]bool{8: true, 9: false} {
		tm := machineAtFeatureLevel(t, level)
		tm.reserveAndCommit(key1)
		tm.advanceClock(nineDays).mustApply(sweepCmd(0))

		first := TimeOf(time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC))
		tm.mustRefuse(idem.CodeKeyExpired, reserveCmd(uuidV7At(first, 1), "a"))
		hashed := reserveCmd("digest-of-a-key", "a")
		hashed.KeyBornUs = int64(first - 1)
		for _, c := range []*Command{reserveCmd(uuidV7At(first-1000, 1), "a"), hashed} {
			if got := tm.apply(c).Code; (got == idem.CodeKeyExpired) != refused {
				t.Errorf("at level %d, %s gets %q, want it refused: %t", level, c.Key, got, refused)
			}
		}
	}
}

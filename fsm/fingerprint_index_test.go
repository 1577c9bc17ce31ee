package fsm

import (
	"testing"
	"time"
)

// A retry in the next minute is a duplicate. A slow order is never placed twice.
func TestRule_FingerprintFindsItsKeyInALaterMinute(t *testing.T) {
	t.Parallel()
	const text = "trade:kraken:BTC-USD:BUY:1:live"
	tm := newTestMachine(t)
	tm.now = t0 - t0%minute + minute - 1 // the last microsecond of a minute
	first := tm.mustApply(reserveByFingerprintCmd(text, "a")).Record
	if first.Key != text+":30000000" || first.Fingerprint != text {
		t.Fatalf("key of a trade = %s, want its fingerprint and minute, and the fingerprint in the record", first.Key)
	}

	tm.advanceClock(time.Microsecond) // the next minute
	tm.mustRefuse("idempotency_in_flight", reserveByFingerprintCmd(text, "b"))
	if res := tm.mustApply(reserveByFingerprintCmd(text, "a")); !res.Resumed || res.Record.Key != first.Key {
		t.Fatalf("holder's reserve in the next minute = %+v, want %s resumed", res, first.Key)
	}

	tm.advanceClock(10*time.Minute).mustRefuse("idempotency_uncertain", reserveByFingerprintCmd(text, "b"))
	tm.mustApply(commitCmd(first.Key, first.Token, "o1"))
	tm.advanceClock(30*time.Second - time.Microsecond)
	if res := tm.mustApply(reserveByFingerprintCmd(text, "b")); res.Outcome != OutcomeReplayed || res.Record.Key != first.Key {
		t.Fatalf("same trade within the window = %s, want a replay of %s", resultName(res), first.Key)
	}

	tm.now += minute - 30_000_000 // another minute, after the window
	second := tm.mustApply(reserveByFingerprintCmd(text, "c")).Record
	if second.Key == first.Key {
		t.Fatal("the same trade after the window has got the first key again")
	}
	assertIndexesAndCountsConsistent(t, tm.m)
	tm.mustApply(releaseCmd(second.Key, second.Token))
	if third := tm.advanceClock(time.Minute).mustApply(reserveByFingerprintCmd(text, "d")).Record; third.Key == second.Key {
		t.Fatal("a released claim binds its fingerprint")
	}

	tm.advanceClock(9 * 24 * time.Hour).mustApply(sweepCmd(0)) // removes all but the pending one
	if st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; st.Records != 1 {
		t.Fatalf("stats after the sweep = %+v, want only the pending record", st)
	}
	tm.mustRefuse("idempotency_uncertain", reserveByFingerprintCmd(text, "e"))
	assertIndexesAndCountsConsistent(t, tm.m)

	// The pointer is removed with its record.
	key, ok := tm.m.lookUpFingerprint("default", text)
	if !ok {
		t.Fatal("the fingerprint of a pending record is not in the index")
	}
	tm.mustApply(commitCmd(key, tm.mustGetRecord(key).Token, "o"))
	tm.advanceClock(8 * 24 * time.Hour).mustApply(sweepCmd(0))
	if _, ok := tm.m.lookUpFingerprint("default", text); ok {
		t.Fatal("the pointer outlives its record")
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

func TestFingerprintGetsANewKeyExactlyWhenItsWindowEnds(t *testing.T) {
	t.Parallel()
	for off, same := range map[time.Duration]bool{-1: true, 0: false, 1: false} {
		tm := newTestMachine(t)
		tm.now = t0 - t0%minute + 50_000_000
		r := tm.mustApply(reserveByFingerprintCmd("trade:x", "a")).Record
		tm.mustApply(commitCmd(r.Key, r.Token, "o1"))
		tm.advanceClock(30*time.Second + off*time.Microsecond)
		if res := tm.mustApply(reserveByFingerprintCmd("trade:x", "b")); (res.Record.Key == r.Key) != same {
			t.Errorf("same trade %d µs from the window's end: key = %s; want the first key: %t",
				off, res.Record.Key, same)
		}
	}
}

func TestReleasedOrCancelledTradeGetsANewKeyInTheNextMinute(t *testing.T) {
	t.Parallel()
	for _, cancelled := range []bool{false, true} {
		tm := newTestMachine(t).advanceClock(59 * time.Second)
		first := tm.mustApply(reserveByFingerprintCmd("trade:x", "a")).Record
		tm.mustApply(releaseCmd(first.Key, first.Token))
		if cancelled {
			tm.mustApply(cancelCmd(first.Key))
		}

		if r := tm.advanceClock(time.Second).mustApply(reserveByFingerprintCmd("trade:x", "b")).Record; r.Key == first.Key {
			t.Errorf("same trade a second later, cancelled %t: key = %s, want that of the next minute", cancelled, r.Key)
		}
	}
}

func TestRule_TradeIsFoundUnderItsFormerFingerprint(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(reserveByFingerprintCmd("trade:x", "a"))

	retry := reserveByFingerprintCmd("caller:1:trade:x", "b")
	retry.FormerKeys = []string{"trade:x"}
	tm.advanceClock(time.Minute).mustRefuse("idempotency_uncertain", retry)
}

func TestRule_FingerprintStillFindsAKeyThatWasClaimedAgainByName(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	first := tm.mustApply(reserveByFingerprintCmd("trade:x", "a")).Record
	tm.mustApply(releaseCmd(first.Key, first.Token))
	tm.mustApply(reserveCmd(first.Key, "b"))

	tm.advanceClock(time.Minute).mustRefuse("idempotency_uncertain", reserveByFingerprintCmd("trade:x", "c"))
}

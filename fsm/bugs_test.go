package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// B28: after a time without a leader, the first sweeps remove everything that
// became due, however late. Until then, calls get the same answers as if it had
// been removed in time.
func TestB28_ALateSweepFindsEverything(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	commitManyKeys(tm, 1500)
	tm.mustApply(cancelCmd("cancelled-0001"))
	r := tm.mustApply(reserveCmd("released-0001", "a")).Record
	tm.mustApply(releaseCmd("released-0001", r.Token))
	tm.mustApply(reserveCmd("uncertain-0001", "a"))
	tm.advance(30 * 24 * time.Hour)
	tm.mustRefuse(idem.CodeKeyExpired, reserveCmd("order-00000000", "b"))
	for range 2 { // DefaultSweepLimit is 1,000
		tm.mustApply(sweepCmd(0))
	}
	if st := tm.m.Stats(tm.moment())["default"]; st.Records != 1 || st.Uncertain != 1 {
		t.Errorf("stats after two late sweeps = %+v, want only the uncertain record left", st)
	}
	if res := tm.mustApply(sweepCmd(0)); res.Changed || res.More {
		t.Errorf("third sweep = %+v, want nothing left to do", res)
	}
	assertConsistent(t, tm.m)
}

// B43: a holder dies between its claim and its outcome. The claim ends with its own
// lease, not with the ttl. It can be seen, it is never given to another caller by
// itself, and a person's verdict is in the audit trail.
func TestB43_HolderDiesBetweenClaimAndOutcome(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	token := tm.mustApply(reserveCmd(key1, "a")).Record.Token
	tm.advance(29*time.Second).mustRefuse(idem.CodeInFlight, reserveCmd(key1, "b"))
	tm.advance(leaseWithMargin - 29*time.Second)
	for _, later := range []time.Duration{0, 24 * time.Hour, 365 * 24 * time.Hour} {
		tm.advance(later).mustApply(sweepCmd(MaxSweep))
		tm.mustRefuse(idem.CodeUncertain, reserveCmd(key1, "b"))
		tm.mustRefuse(idem.CodeUncertain, cancelCmd(key1))
		if st := tm.m.Stats(tm.moment())["default"]; st.Uncertain != 1 || st.OldestUncertain != t0.Add(30*time.Second) {
			t.Fatalf("stats %v later = %+v, want 1 record, uncertain since the end of its lease", later, st)
		}
	}
	tm.mustApply(resolveCmd(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
	trail := tm.m.Audit(0, 10)
	if last := trail[len(trail)-1]; last.Action != "resolve" || last.Key != key1 || last.Actor != "ann" || last.Reason == "" {
		t.Errorf("last audit entry = %v, want ann's resolve of the key, with a reason", last)
	}
	if res := tm.mustApply(reserveCmd(key1, "b")); res.Record.Attempt != 2 || res.Record.Previous.Ended != "not_applied" {
		t.Errorf("record of a reserve after not_applied = %+v, want attempt 2, the previous one ended as not_applied", res.Record)
	}
	tm.mustRefuse(idem.CodeStaleToken, commitCmd(key1, token, "o1")) // the dead holder wakes up
}

// B51: a response of any bytes is returned unchanged, after the log, a snapshot and
// a replay.
func TestB51_AnyBytesComeBack(t *testing.T) {
	t.Parallel()
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	tm := newTestMachine(t)
	for i, response := range [][]byte{all, {0}, {}, bytes.Repeat([]byte{0xff}, MaxResponseBytes/8), []byte(`"\u0000"`)} {
		key := fmt.Sprintf("binary-%04d", i)
		token := tm.mustApply(reserveCmd(key, "a")).Record.Token
		c := commitCmd(key, token, "o1")
		c.Response = response
		tm.mustApply(c)
		m := loadSnapshot(t, snapshotOf(t, tm.m))
		res, ok := m.Replay(reserveCmd(key, "b"), tm.now)
		if !ok || !res.Record.HasResponse || !bytes.Equal(res.Record.Response, response) {
			t.Errorf("a response of %d bytes was not replayed unchanged after a snapshot: got %d bytes", len(response), len(res.Record.Response))
		}
	}
}

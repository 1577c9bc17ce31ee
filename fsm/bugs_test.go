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
	g := newRig(t)
	fill(g, 1500)
	g.must(cancel("cancelled-0001"))
	r := g.must(reserve("released-0001", "a")).Record
	g.must(release("released-0001", r.Token))
	g.must(reserve("uncertain-0001", "a"))
	g.pass(30 * 24 * time.Hour)
	g.refused(idem.CodeKeyExpired, reserve("order-00000000", "b"))
	for range 2 { // DefaultSweepLimit is 1,000
		g.must(sweep(0))
	}
	if st := g.m.Stats(g.moment())["default"]; st.Records != 1 || st.Uncertain != 1 {
		t.Errorf("stats after two late sweeps = %+v, want only the uncertain record left", st)
	}
	if res := g.must(sweep(0)); res.Changed || res.More {
		t.Errorf("third sweep = %+v, want nothing left to do", res)
	}
	audit(t, g.m)
}

// B43: a holder dies between its claim and its outcome. The claim ends with its own
// lease, not with the ttl. It can be seen, it is never given to another caller by
// itself, and a person's verdict is in the audit trail.
func TestB43_HolderDiesBetweenClaimAndOutcome(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	token := g.must(reserve(key1, "a")).Record.Token
	g.pass(29*time.Second).refused(idem.CodeInFlight, reserve(key1, "b"))
	g.pass(lease30 - 29*time.Second)
	for _, later := range []time.Duration{0, 24 * time.Hour, 365 * 24 * time.Hour} {
		g.pass(later).must(sweep(MaxSweep))
		g.refused(idem.CodeUncertain, reserve(key1, "b"))
		g.refused(idem.CodeUncertain, cancel(key1))
		if st := g.m.Stats(g.moment())["default"]; st.Uncertain != 1 || st.OldestUncertain != t0.Add(30*time.Second) {
			t.Fatalf("stats %v later = %+v, want 1 record, uncertain since the end of its lease", later, st)
		}
	}
	g.must(resolve(key1, token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
	trail := g.m.Audit(0, 10)
	if last := trail[len(trail)-1]; last.Action != "resolve" || last.Key != key1 || last.Actor != "ann" || last.Reason == "" {
		t.Errorf("last audit entry = %v, want ann's resolve of the key, with a reason", last)
	}
	if res := g.must(reserve(key1, "b")); res.Record.Attempt != 2 || res.Record.Previous.Ended != "not_applied" {
		t.Errorf("record of a reserve after not_applied = %+v, want attempt 2, the previous one ended as not_applied", res.Record)
	}
	g.refused(idem.CodeStaleToken, commit(key1, token, "o1")) // the dead holder wakes up
}

// B51: a response of any bytes is returned unchanged, after the log, a snapshot and
// a replay.
func TestB51_AnyBytesComeBack(t *testing.T) {
	t.Parallel()
	all := make([]byte, 256)
	for i := range all {
		all[i] = byte(i)
	}
	g := newRig(t)
	for i, response := range [][]byte{all, {0}, {}, bytes.Repeat([]byte{0xff}, MaxResponseBytes/8), []byte(`"\u0000"`)} {
		key := fmt.Sprintf("binary-%04d", i)
		token := g.must(reserve(key, "a")).Record.Token
		c := commit(key, token, "o1")
		c.Response = response
		g.must(c)
		m := restored(t, snapshotOf(t, g.m))
		res, ok := m.Replay(reserve(key, "b"), g.now)
		if !ok || !res.Record.HasResponse || !bytes.Equal(res.Record.Response, response) {
			t.Errorf("a response of %d bytes was not replayed unchanged after a snapshot: got %d bytes", len(response), len(res.Record.Response))
		}
	}
}

package fsm

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Release 0.1.0 stored every pointer, also of a response that it omitted.
func TestRedactShrinksARecordTooLargeForABackup(t *testing.T) {
	t.Parallel()
	tm := machineAtFeatureLevel(t, 3)
	c := commitCmd(key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token, "o1")
	c.Response, c.ResponseOmitted, c.Redacted = nil, true, slices.Repeat([]string{strings.Repeat("/x", 1000)}, 9000)
	tm.mustApply(c)
	if _, err := writeSnapshotTo(tm.m, io.Discard); err == nil ||
		!strings.Contains(err.Error(), "onced key redact "+key1+" -n default") {
		t.Errorf("backup with an oversized record: error = %v, want it to name the redact command", err)
	}
	tm.mustRefuse(idem.CodeUpgradeNeeded, redactCmd(key1))
	tm.mustApply(&Command{Op: fsmpb.Op_OP_LEVEL, Level: 4})
	if !tm.mustApply(redactCmd(key1)).Changed || tm.mustApply(redactCmd(key1)).Changed {
		t.Error("the first redaction must change the record, and its repeat must not")
	}
	tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
	if r := tm.mustApply(reserveCmd(key1, "b")).Record; r.Status != Committed || !r.ResponseOmitted ||
		r.Redacted != nil {
		t.Errorf("replay after the redaction: %v, omitted %v, %d pointers; want committed, omitted, none",
			r.Status, r.ResponseOmitted, len(r.Redacted))
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

// A batch may ask for such a record a thousand times.
func TestRedactionPointersCountTowardsTheReplayBudget(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	c := commitCmd(key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token, "o1")
	c.Redacted = slices.Repeat([]string{"/123456789"}, 1000)
	tm.mustApply(c)
	const room = 15_000
	budget, again := room, reserveCmd(key1, "b")
	first, _ := tm.m.ReplayWithin(again, tm.now, &budget)
	if _, local := tm.m.ReplayWithin(again, tm.now, &budget); local || len(first.Record.Redacted) != 1000 {
		t.Errorf("from memory: the first replay has %d pointers, the second is served: %v; want 1000, false",
			len(first.Record.Redacted), local)
	}
	results := tm.m.ApplyWithin(tm.m.Index()+1, &Entry{Commands: []*Command{again, again}}, room)
	if whole, cut := results[0].Record, results[1].Record; len(whole.Redacted) != 1000 ||
		!slices.Equal(cut.Redacted, []string{""}) || len(cut.Response) == 0 {
		t.Errorf("from the log: %d pointers, then %d; want 1000, then one empty pointer and the response",
			len(whole.Redacted), len(cut.Redacted))
	}
	if stored := tm.mustGetRecord(key1).Redacted; len(stored) != 1000 {
		t.Errorf("%d pointers are stored after the replays, want 1000", len(stored))
	}
}

func TestOmittedResponseStoresNoRedactionPointers(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint32]int{3: 1, 4: 0} { // older nodes must get the same state
		tm := machineAtFeatureLevel(t, level)
		tm.putNamespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: new(int64(1))})
		c := commitCmd(key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token, "o1")
		c.Redacted = []string{"/password"}
		if stored, redacted := tm.mustApply(c).Record.Redacted, tm.mustApply(redactCmd(key1)).Record.Redacted; len(stored) != want || len(redacted) != want {
			t.Errorf("level %d: pointers of an omitted response = %q, and %q after a redaction; want %d each",
				level, stored, redacted, want)
		}
	}
}

// After a redaction the record looks as if the response had been too large to keep,
// on every node and after a restart, and the bytes are gone.
func TestRedactErasesTheResponseAndKeepsTheVerdict(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.mustRefuse("idempotency_in_flight", redactCmd(key1))
	tm.mustRefuse("idempotency_not_found", redactCmd("order-00000002"))

	c := commitCmd(key1, r.Token, "a-secret")
	c.Redacted = []string{"/a-secret"}
	tm.mustApply(c)
	size := tm.m.namespaces["default"].bytes
	res := tm.mustApply(redactCmd(key1))
	if r := res.Record; !res.Changed || r.Status != Committed || r.HasResponse || !r.ResponseOmitted ||
		r.Response != nil || r.Redacted != nil {
		t.Errorf("redacted record = %+v, want it committed, with the response omitted and no pointers", r)
	}
	if tm.m.namespaces["default"].bytes >= size {
		t.Error("the redacted response still counts towards the namespace's bytes")
	}

	if res := tm.mustApply(redactCmd(key1)); res.Changed {
		t.Error("a repeated redaction has changed the record")
	}
	if res := tm.mustApply(reserveCmd(key1, "b")); res.Outcome != OutcomeReplayed || !res.Record.ResponseOmitted ||
		res.Record.Response != nil {
		t.Errorf("reserve after a redaction = %+v, want a replay with the response omitted", res)
	}

	tm.mustApply(commitCmd(key1, r.Token, "a-secret")) // the holder's repeat
	tm.m.store.engine.Scan(Span{nil, []byte{0xff}}, func(key, value []byte) bool {
		if bytes.Contains(value, []byte(`"a-secret"`)) {
			t.Errorf("the engine key %q still has the redacted response", key)
		}
		return true
	})
	assertIndexesAndCountsConsistent(t, tm.m)
	assertIndexesAndCountsConsistent(t, loadSnapshot(t, snapshotOf(t, tm.m)))
}

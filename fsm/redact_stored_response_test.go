package fsm

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Release 0.1.0 stored every pointer, also of a response that it omitted.
func TestRedactShrinksARecordThatNoBackupHolds(t *testing.T) {
	t.Parallel()
	g := rigAt(t, 3)
	c := commit(key1, g.must(reserve(key1, "a")).Record.Token, "o1")
	c.Response, c.ResponseOmitted, c.Redacted = nil, true, slices.Repeat([]string{strings.Repeat("/x", 1000)}, 9000)
	g.must(c)
	if _, err := written(g.m, io.Discard); err == nil || !strings.Contains(err.Error(), "onced key redact "+key1+" -n default") {
		t.Errorf("backup with an oversized record: error = %v, want it to name the redact command", err)
	}
	g.refused(idem.CodeUpgradeNeeded, redact(key1))
	g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: 4})
	if !g.must(redact(key1)).Changed || g.must(redact(key1)).Changed {
		t.Error("the first redaction must change the record, and its repeat must not")
	}
	g.m = restored(t, snapshotOf(t, g.m))
	if r := g.must(reserve(key1, "b")).Record; r.Status != Committed || !r.ResponseOmitted || r.Redacted != nil {
		t.Errorf("replay after the redaction: %v, omitted %v, %d pointers; want committed, omitted, none", r.Status, r.ResponseOmitted, len(r.Redacted))
	}
	audit(t, g.m)
}

// A batch may ask for such a record a thousand times.
func TestLongListsOfPointersCountTowardsTheBudget(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	c := commit(key1, g.must(reserve(key1, "a")).Record.Token, "o1")
	c.Redacted = slices.Repeat([]string{"/123456789"}, 1000)
	g.must(c)
	const room = 15_000
	budget, again := room, reserve(key1, "b")
	first, _ := g.m.ReplayWithin(again, g.now, &budget)
	if _, local := g.m.ReplayWithin(again, g.now, &budget); local || len(first.Record.Redacted) != 1000 {
		t.Errorf("from memory: the first replay has %d pointers, the second is served: %v; want 1000, false", len(first.Record.Redacted), local)
	}
	results := g.m.ApplyWithin(g.m.Index()+1, &Entry{Commands: []*Command{again, again}}, room)
	if whole, cut := results[0].Record, results[1].Record; len(whole.Redacted) != 1000 || !slices.Equal(cut.Redacted, []string{""}) || len(cut.Response) == 0 {
		t.Errorf("from the log: %d pointers, then %d; want 1000, then one empty pointer and the response", len(whole.Redacted), len(cut.Redacted))
	}
	if stored := g.rec(key1).Redacted; len(stored) != 1000 {
		t.Errorf("%d pointers are stored after the replays, want 1000", len(stored))
	}
}

func TestAnOmittedResponseLeavesNoPointers(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint32]int{3: 1, 4: 0} { // older nodes must get the same state
		g := rigAt(t, level)
		g.namespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: new(int64(1))})
		c := commit(key1, g.must(reserve(key1, "a")).Record.Token, "o1")
		c.Redacted = []string{"/password"}
		if stored, redacted := g.must(c).Record.Redacted, g.must(redact(key1)).Record.Redacted; len(stored) != want || len(redacted) != want {
			t.Errorf("level %d: pointers of an omitted response = %q, and %q after a redaction; want %d each", level, stored, redacted, want)
		}
	}
}

package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

// tombstoneCountingEngine is an engine that counts what scans cost on a disk: deleted keys slow
// them down until files are rewritten.
type tombstoneCountingEngine struct {
	Engine
	deleted map[string]bool
	skipped int // deleted keys that all scans have skipped
}

func (e *tombstoneCountingEngine) Commit(changes []Change, cleared ...Span) {
	for _, span := range cleared {
		e.Engine.Scan(span, func(key, _ []byte) bool { e.deleted[string(key)] = true; return true })
	}
	for _, c := range changes {
		e.deleted[string(c.Key)] = c.Value == nil
	}
	e.Engine.Commit(changes, cleared...)
}

func (e *tombstoneCountingEngine) Scan(span Span, visit func(key, value []byte) bool) {
	end := span.To
	e.Engine.Scan(span, func(key, value []byte) bool {
		if visit(key, value) {
			return true
		}
		end = bytes.Clone(key)
		return false
	})
	for key, gone := range e.deleted {
		if gone && key >= string(span.From) && key < string(end) {
			e.skipped++
		}
	}
}

// TestSweepsAndStatsScanFewTombstones: sweeps of 100,000 records took up to a second
// each, because they started before everything that earlier sweeps had removed.
// Counting claims took as long as there had ever been claims.
func TestSweepsAndStatsScanFewTombstones(t *testing.T) {
	t.Parallel()
	e := &tombstoneCountingEngine{Engine: NewMemory(), deleted: map[string]bool{}}
	tm := &testMachine{tb: t, m: New(e), now: t0}
	tm.putNamespace("team", rerunPolicy())
	in := func(c *Command) *Command { c.Namespace = "team"; return c }
	const records = 2000
	for i := range records {
		key := fmt.Sprintf("order-%08d", i)
		token := tm.advanceClock(50 * time.Millisecond).mustApply(in(reserveCmd(key, "a"))).Record.Token
		tm.mustApply(in(commitCmd(key, token, "sha256-1")))
	}
	tm.mustApply(in(reserveCmd("held-00000001", "a")))

	assertSkippedAtMost := func(what string, most int) {
		t.Helper()
		if e.skipped > most {
			t.Errorf("%s stepped over %d keys that were gone, want at most %d", what, e.skipped, most)
		}
		e.skipped = 0
	}
	e.skipped = 0
	if got := tm.m.StatsByNamespace(tm.logAndLeaseTime())["team"]; got.Pending != 1 || got.Uncertain != 0 {
		t.Fatalf("stats = %+v, want 1 pending and none uncertain", got)
	}
	assertSkippedAtMost("counting", 50)
	tm.advanceClock(time.Hour).mustApply(in(reserveCmd("held-00000002", "a")))
	e.skipped = 0
	if got := tm.m.StatsByNamespace(tm.logAndLeaseTime())["team"]; got.Pending != 1 || got.Uncertain != 1 ||
		got.OldestUncertain != 0 {
		t.Fatalf("stats = %+v, want 1 pending, 1 uncertain, and no OldestUncertain under rerun", got)
	}
	assertSkippedAtMost("counting what is uncertain", 50)
	if _, ok := tm.m.NextDue(); !ok {
		t.Fatal("NextDue finds no future sweep, although there are settled records")
	}
	assertSkippedAtMost("the next sweep's time", 50)

	tm.advanceClock(8 * 24 * time.Hour)
	e.skipped = 0
	sweeps := 0
	for more := true; more; sweeps++ {
		more = tm.mustApply(sweepCmd(100)).More
	}
	assertSkippedAtMost("the removal of what is due", 50*sweeps)
	if n := tm.m.StatsByNamespace(tm.logAndLeaseTime())["team"].Records; n != 1 || sweeps < records/100 {
		t.Fatalf("%d records are left after %d sweeps, want 1 after at least %d", n, sweeps, records/100)
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

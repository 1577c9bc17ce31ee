package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

// remains is an engine that counts what scans cost on a disk: deleted keys slow
// them down until files are rewritten.
type remains struct {
	Engine
	gone  map[string]bool
	steps int // deleted keys that all scans have skipped
}

func (e *remains) Commit(changes []Change, cleared ...Span) {
	for _, span := range cleared {
		e.Engine.Scan(span, func(key, _ []byte) bool { e.gone[string(key)] = true; return true })
	}
	for _, c := range changes {
		e.gone[string(c.Key)] = c.Value == nil
	}
	e.Engine.Commit(changes, cleared...)
}

func (e *remains) Scan(span Span, visit func(key, value []byte) bool) {
	end := span.To
	e.Engine.Scan(span, func(key, value []byte) bool {
		if visit(key, value) {
			return true
		}
		end = bytes.Clone(key)
		return false
	})
	for key, gone := range e.gone {
		if gone && key >= string(span.From) && key < string(end) {
			e.steps++
		}
	}
}

// TestWalksStepOverLittleThatIsGone: sweeps of 100,000 records took up to a second
// each, because they started before everything that earlier sweeps had removed.
// Counting claims took as long as there had ever been claims.
func TestWalksStepOverLittleThatIsGone(t *testing.T) {
	t.Parallel()
	e := &remains{Engine: NewMemory(), gone: map[string]bool{}}
	g := &rig{tb: t, m: New(e), now: t0}
	g.namespace("team", rerunBoth())
	in := func(c *Command) *Command { c.Namespace = "team"; return c }
	const records = 2000
	for i := range records {
		key := fmt.Sprintf("order-%08d", i)
		token := g.pass(50 * time.Millisecond).must(in(reserve(key, "a"))).Record.Token
		g.must(in(commit(key, token, "sha256-1")))
	}
	g.must(in(reserve("held-00000001", "a")))

	allowed := func(what string, most int) {
		t.Helper()
		if e.steps > most {
			t.Errorf("%s stepped over %d keys that were gone, want at most %d", what, e.steps, most)
		}
		e.steps = 0
	}
	e.steps = 0
	if got := g.m.Stats(g.moment())["team"]; got.Pending != 1 || got.Uncertain != 0 {
		t.Fatalf("stats = %+v, want 1 pending and none uncertain", got)
	}
	allowed("counting", 50)
	g.pass(time.Hour).must(in(reserve("held-00000002", "a")))
	e.steps = 0
	if got := g.m.Stats(g.moment())["team"]; got.Pending != 1 || got.Uncertain != 1 || got.OldestUncertain != 0 {
		t.Fatalf("stats = %+v, want 1 pending, 1 uncertain, and no OldestUncertain under rerun", got)
	}
	allowed("counting what is uncertain", 50)
	if _, ok := g.m.NextDue(); !ok {
		t.Fatal("NextDue finds no future sweep, although there are settled records")
	}
	allowed("the next sweep's time", 50)

	g.pass(8 * 24 * time.Hour)
	e.steps = 0
	sweeps := 0
	for more := true; more; sweeps++ {
		more = g.must(sweep(100)).More
	}
	allowed("the removal of what is due", 50*sweeps)
	if n := g.m.Stats(g.moment())["team"].Records; n != 1 || sweeps < records/100 {
		t.Fatalf("%d records are left after %d sweeps, want 1 after at least %d", n, sweeps, records/100)
	}
	audit(t, g.m)
}

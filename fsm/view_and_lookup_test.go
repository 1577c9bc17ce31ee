package fsm

import (
	"fmt"
	"testing"
	"time"
)

// A search through many records uses a view. Entries are applied meanwhile, and the
// result shows none of their changes.
func TestApplyGoesOnBesideAListing(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	commitManyKeys(tm, 3000)
	rests := 0
	o := ListOptions{Status: "pending", Limit: 10, Rest: func() {
		rests++
		tm.mustApply(reserveCmd(fmt.Sprintf("order-%08d-new", 2900+rests), "a"))
	}}
	if recs, next := tm.m.View().Records("default", o, tm.moment()); len(recs) != 0 || next != "" {
		t.Errorf("listing of an earlier view: %d pending records, next %q; want neither", len(recs), next)
	}
	if rests != 3000/restAfter {
		t.Errorf("the listing paused %d times, want %d", rests, 3000/restAfter)
	}
	if recs, _ := tm.m.View().Records("default", ListOptions{Status: "pending", Limit: 10}, tm.moment()); len(recs) != rests {
		t.Errorf("a new view lists %d pending records, want %d", len(recs), rests)
	}
}

// A census lets Apply wait for a hundred namespaces at a time. It adds up those
// that have no metrics of their own.
func TestCensusOfManyNamespaces(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	for i := range 250 {
		tm.putNamespace(fmt.Sprintf("team-%03d", i), nil)
	}

	claim := func(ns, key string) {
		c := reserveCmd(key, "a")
		c.Namespace = ns
		tm.mustApply(c)
	}
	for i := range 64 {
		claim("team-007", fmt.Sprintf("order-%08d", i))
	}
	claim("team-100", key1)
	tm.advance(time.Second)
	claim("team-200", key1)
	tm.advance(time.Minute)
	for i := range 2 {
		claim("default", fmt.Sprintf("now-%08d", i))
	}

	c := NewCensus(tm.moment())
	steps := 1
	for c.Step(tm.m) {
		claim("default", fmt.Sprintf("between-%08d", steps))
		steps++
	}
	if steps != 3 { // 251 namespaces
		t.Errorf("the census of 251 namespaces took %d steps, want 3", steps)
	}

	got := c.Largest(2)
	if len(got) != 3 || got["team-007"].Uncertain != 64 || got["default"].Pending != 2 {
		t.Errorf("Largest(2) = %+v, want team-007 with 64 uncertain, default with 2 pending, and the others", got)
	}
	if rest := got[OtherNamespaces]; rest.Records != 2 || rest.Uncertain != 2 || rest.OldestUncertain != t0.Add(30*time.Second) {
		t.Errorf("sum of the other namespaces = %+v, want 2 uncertain records, and the time of the older one", rest)
	}
}

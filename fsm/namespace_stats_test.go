package fsm

import (
	"fmt"
	"testing"
	"time"
)

// A census lets Apply wait for a hundred namespaces at a time. It adds up those
// that have no metrics of their own.
func TestCensusCountsInStepsAndSumsUpSmallNamespaces(t *testing.T) {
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
	tm.advanceClock(time.Second)
	claim("team-200", key1)
	tm.advanceClock(time.Minute)
	for i := range 2 {
		claim("default", fmt.Sprintf("now-%08d", i))
	}

	c := NewCensus(tm.logAndLeaseTime())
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
	if rest := got[OtherNamespaces]; rest.Records != 2 || rest.Uncertain != 2 ||
		rest.OldestUncertain != t0.Add(30*time.Second) {
		t.Errorf("sum of the other namespaces = %+v, want 2 uncertain records, and the time of the older one", rest)
	}
}

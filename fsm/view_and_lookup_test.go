package fsm

import (
	"fmt"
	"testing"
	"time"
)

// A search through many records uses a view. Entries are applied meanwhile, and the
// result shows none of their changes.
func TestListingDoesNotSeeEntriesAppliedMeanwhile(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	commitManyKeys(tm, 3000)
	rests := 0
	o := ListOptions{Status: "pending", Limit: 10, Rest: func() {
		rests++
		tm.mustApply(reserveCmd(fmt.Sprintf("order-%08d-new", 2900+rests), "a"))
	}}
	if recs, next := tm.m.View().Records("default", o, tm.logAndLeaseTime()); len(recs) != 0 || next != "" {
		t.Errorf("listing of an earlier view: %d pending records, next %q; want neither", len(recs), next)
	}
	if rests != 3000/restAfter {
		t.Errorf("the listing paused %d times, want %d", rests, 3000/restAfter)
	}
	if recs, _ := tm.m.View().Records("default", ListOptions{Status: "pending", Limit: 10},
		tm.logAndLeaseTime()); len(recs) != rests {
		t.Errorf("a new view lists %d pending records, want %d", len(recs), rests)
	}
}

func TestRecordsAreCountedAndListedByStatus(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	token := func(key string) uint64 { return tm.mustApply(reserveCmd(key, "a")).Record.Token }
	tm.mustApply(commitCmd("order-committed", token("order-committed"), "o"))
	tm.mustApply(failCmd("order-failed", token("order-failed"), "o"))
	tm.mustApply(releaseCmd("order-released", token("order-released")))
	tm.mustApply(cancelCmd("order-cancelled"))
	tm.mustApply(commitCmd("short-expired", func() uint64 {
		c := reserveCmd("short-expired", "a")
		c.TtlUs = Micros(time.Second)
		return tm.mustApply(c).Record.Token
	}(), "o"))
	tm.mustApply(reserveCmd("order-uncertain", "a"))
	tm.advanceClock(time.Minute)
	tm.mustApply(reserveCmd("order-pending", "a"))

	want := NamespaceStats{Records: 7, Pending: 1, Uncertain: 1, Committed: 1, Failed: 1, Released: 1, Cancelled: 1, Expired: 1}
	want.OldestUncertain = t0.Add(30 * time.Second)
	check := func() {
		t.Helper()
		st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]
		want.Bytes = st.Bytes
		if st != want {
			t.Fatalf("stats = %+v, want %+v", st, want)
		}
	}
	check()

	list := func(o ListOptions) string {
		s := ""
		for range 20 {
			recs, next := tm.m.RecordsPage("default", o, tm.logAndLeaseTime())
			for _, r := range recs {
				s += r.Key + " "
			}
			if next == "" {
				return s
			}
			s += "| "
			o.After = next
		}
		return "endless"
	}
	for _, c := range []struct {
		o    ListOptions
		want string
	}{
		{ListOptions{Limit: 9}, "order-cancelled order-committed order-failed order-pending order-released order-uncertain short-expired "},
		{ListOptions{Limit: 7}, "order-cancelled order-committed order-failed order-pending order-released order-uncertain short-expired "},
		{ListOptions{Limit: 4}, "order-cancelled order-committed order-failed order-pending | order-released order-uncertain short-expired "},
		{ListOptions{Limit: 4, Prefix: "short"}, "short-expired "},
		{ListOptions{Limit: 4, Prefix: "short", After: "order-failed"}, "short-expired "},
		{ListOptions{Limit: 4, Prefix: "order", After: "short"}, ""},
		{ListOptions{Prefix: "order-c"}, "order-cancelled | order-committed "},
		{ListOptions{Limit: 9, Status: "pending"}, "order-pending "},
		{ListOptions{Limit: 9, Status: "uncertain"}, "order-uncertain "},
		{ListOptions{Limit: 9, Status: "committed"}, "order-committed "},
		{ListOptions{Limit: 9, Status: "failed"}, "order-failed "},
		{ListOptions{Limit: 9, Status: "released"}, "order-released "},
		{ListOptions{Limit: 9, Status: "cancelled"}, "order-cancelled "},
		{ListOptions{Limit: 9, Status: "expired"}, "short-expired "},
	} {
		if got := list(c.o); got != c.want {
			t.Errorf("list with %+v = %q, want %q", c.o, got, c.want)
		}
	}
	if recs, next := tm.m.RecordsPage("nowhere", ListOptions{Limit: 9}, tm.logAndLeaseTime()); recs != nil || next != "" {
		t.Error("an unknown namespace is listed")
	}
}

// A filter that matches nothing cannot block the machine.
func TestListPageWithoutMatchesStopsAtTheScanLimit(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	commitManyKeys(tm, maxVisited+500)
	recs, next := tm.m.RecordsPage("default", ListOptions{Status: "failed", Limit: 10}, tm.logAndLeaseTime())
	if len(recs) != 0 || next != fmt.Sprintf("order-%08d", maxVisited-1) {
		t.Fatalf("first page without matches: %d records, next %q; want none, and a stop after %d keys",
			len(recs), next, maxVisited)
	}
	if recs, next = tm.m.RecordsPage("default", ListOptions{Status: "failed", Limit: 10, After: next},
		tm.logAndLeaseTime()); len(recs) != 0 || next != "" {
		t.Fatalf("last page without matches: %d records, next %q; want neither", len(recs), next)
	}
}

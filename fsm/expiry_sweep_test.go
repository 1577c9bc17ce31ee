package fsm

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// commitManyKeys settles n keys, a thousand in each entry.
func commitManyKeys(tm *testMachine, n int) {
	tm.tb.Helper()
	for i := 0; i < n; i += 1000 {
		var claims, commits []*Command
		for j := i; j < min(n, i+1000); j++ {
			claims = append(claims, reserveCmd(fmt.Sprintf("order-%08d", j), "a"))
		}
		for j, res := range tm.applyEntry(claims...) {
			commits = append(commits, commitCmd(claims[j].Key, res.Record.Token, "o1"))
		}
		tm.applyEntry(commits...)
	}
}

// B58: everything whose time is over is removed, without being read first. B60:
// each step is limited, however much is due.
func TestB58_B60_SweepIsBoundedAndComplete(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	commitManyKeys(tm, 5000)
	// A ttl ends by time alone: nothing is due, and nothing is written.
	before := tm.mustGetRecord("order-00000000")
	if res := tm.advance(24 * time.Hour).mustApply(sweepCmd(0)); res.Changed || res.More {
		t.Fatalf("sweep at the end of the ttl = %+v, want nothing to do", res)
	}
	if after := tm.mustGetRecord("order-00000000"); after.Version != before.Version || matrixStateOf(tm.m, after.Key) != "E" {
		t.Fatalf("record at the end of its ttl: version = %d, want it expired and still at version %d", after.Version, before.Version)
	}
	if _, ok := tm.m.store.engine.Get(responseEngineKey(nil, before), nil); ok {
		t.Fatal("the response is kept beyond its ttl")
	}
	tm.advance(7 * 24 * time.Hour)
	if res := tm.mustApply(sweepCmd(0)); res.Removed != DefaultSweepLimit || !res.More {
		t.Fatalf("sweep without a limit = %+v, want %d removed and more due", res, DefaultSweepLimit)
	}
	if res := tm.mustApply(sweepCmd(1 << 31)); res.Removed != 4000 || res.More {
		t.Fatalf("second sweep = %+v, want the other 4000 removed and no more due", res)
	}
	if st := tm.m.Stats(tm.moment())["default"]; st != (NamespaceStats{}) {
		t.Fatalf("stats after everything was swept = %+v, want all zero", st)
	}
	if _, ok := tm.m.NextDue(); ok {
		t.Fatal("a sweep is still due after everything was swept")
	}
	assertConsistent(t, tm.m)

	commitManyKeys(tm, 12_000)
	tm.advance(8 * 24 * time.Hour)
	if res := tm.mustApply(sweepCmd(1 << 31)); res.Removed != MaxSweep {
		t.Fatalf("sweep with a huge limit = %+v, want %d removed", res, MaxSweep)
	}
}

func TestSweepInExpiryOrder(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	for i, ttl := range []time.Duration{3 * time.Hour, time.Hour, 2 * time.Hour} {
		c := reserveCmd(fmt.Sprintf("order-%08d", i), "a")
		c.TtlUs = Micros(ttl)
		r := tm.mustApply(c).Record
		tm.mustApply(commitCmd(r.Key, r.Token, "o1"))
	}
	tm.advance(8 * 24 * time.Hour)
	for _, key := range []string{"order-00000001", "order-00000002", "order-00000000"} {
		tm.mustApply(sweepCmd(1))
		if _, ok := tm.m.Record("default", key); ok {
			t.Fatalf("a sweep of one record has left %s, which expired first", key)
		}
	}
}

// Claims that must not be removed do not delay the removal of others.
func TestLapsedDoNotClogTheSweep(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	for i := range 50 {
		tm.mustApply(reserveCmd(fmt.Sprintf("order-%08d", i), "a"))
	}
	tm.putNamespace("default", noRerunPolicy())
	tm.putNamespace("team", rerunPolicy())
	for i := range 5 {
		c := reserveCmd(fmt.Sprintf("order-%08d", i), "a")
		c.Namespace = "team"
		tm.advance(time.Second).mustApply(c)
	}

	tm.advance(9 * 24 * time.Hour)
	if at, ok := tm.m.NextDue(); !ok || at > tm.now {
		t.Fatal("no sweep is due for lapsed claims past their retention")
	}
	if res := tm.mustApply(sweepCmd(3)); res.Removed != 3 || !res.More {
		t.Fatalf("first sweep of 5 lapsed claims = %+v, want 3 removed and more due", res)
	}
	if res := tm.mustApply(sweepCmd(3)); res.Removed != 2 || res.More {
		t.Fatalf("second sweep of 5 lapsed claims = %+v, want 2 removed and no more due", res)
	}
	if _, ok := tm.m.NextDue(); ok {
		t.Fatal("a sweep is due although only uncertain claims are left")
	}

	tm.putNamespace("default", rerunPolicy())
	if res := tm.mustApply(sweepCmd(30)); res.Removed != 30 || !res.More {
		t.Fatalf("sweep after the policy is rerun again = %+v, want 30 removed and more due", res)
	}
	assertConsistent(t, tm.m)
}

func TestStatsAndList(t *testing.T) {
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
	tm.advance(time.Minute)
	tm.mustApply(reserveCmd("order-pending", "a"))

	want := NamespaceStats{Records: 7, Pending: 1, Uncertain: 1, Committed: 1, Failed: 1, Released: 1, Cancelled: 1, Expired: 1}
	want.OldestUncertain = t0.Add(30 * time.Second)
	check := func() {
		t.Helper()
		st := tm.m.Stats(tm.moment())["default"]
		want.Bytes = st.Bytes
		if st != want {
			t.Fatalf("stats = %+v, want %+v", st, want)
		}
	}
	check()

	list := func(o ListOptions) string {
		s := ""
		for range 20 {
			recs, next := tm.m.Records("default", o, tm.moment())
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
	if recs, next := tm.m.Records("nowhere", ListOptions{Limit: 9}, tm.moment()); recs != nil || next != "" {
		t.Error("an unknown namespace is listed")
	}
}

// A filter that matches nothing cannot block the machine.
func TestListingIsBounded(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	commitManyKeys(tm, maxVisited+500)
	recs, next := tm.m.Records("default", ListOptions{Status: "failed", Limit: 10}, tm.moment())
	if len(recs) != 0 || next != fmt.Sprintf("order-%08d", maxVisited-1) {
		t.Fatalf("first page without matches: %d records, next %q; want none, and a stop after %d keys", len(recs), next, maxVisited)
	}
	if recs, next = tm.m.Records("default", ListOptions{Status: "failed", Limit: 10, After: next}, tm.moment()); len(recs) != 0 || next != "" {
		t.Fatalf("last page without matches: %d records, next %q; want neither", len(recs), next)
	}
}

func TestAuditTrail(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	c := releaseCmd(key1, r.Token)
	c.Actor, c.Reason, c.CorrelationId = "gw-1", "never sent", "corr"
	tm.mustApply(c)
	tm.mustApply(c) // a repeat changes nothing and is not recorded
	r = tm.mustApply(reserveCmd(key1, "b")).Record
	tm.mustRefuse("idempotency_in_flight", resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED))
	tm.advance(time.Minute).mustApply(resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
	tm.mustApply(cancelCmd(key1))
	tm.mustApply(putNamespaceCmd("team", "c1", nil))
	tm.mustApply(putNamespaceCmd("team", "c2", rerunPolicy()))
	in := reserveCmd(key1, "a")
	in.Namespace = "team"
	tm.mustApply(in)
	tm.mustApply(deleteNamespaceCmd("team", "d1", true))

	want := []string{
		"release attempt 1", "resolve not_applied", "cancel ", "namespace.create ",
		"namespace.change version 2: onLeaseExpiry uncertain to rerun, onExpired reject to rerun", "namespace.delete forced, with 1 records",
	}
	got := tm.m.Audit(0, 99)
	for i, e := range got {
		if e.Sequence != uint64(i+1) || i < len(want) && e.Action+" "+e.Detail != want[i] {
			t.Errorf("audit entry %d = %v, want sequence %d of the trail %q", i, e, i+1, want)
		}
	}
	if len(got) != len(want) {
		t.Fatalf("the audit trail has %d entries, want %d", len(got), len(want))
	}
	if e := got[0]; e.Actor != "gw-1" || e.Reason != "never sent" || e.CorrelationId != "corr" || e.Key != key1 ||
		e.Namespace != "default" || e.TimeUs != int64(t0) || e.Index != 2 {
		t.Errorf("audit entry of the release = %v, want its actor, reason, request id, key, namespace, time and index", e)
	}

	if page := tm.m.Audit(2, 2); len(page) != 2 || page[0].Sequence != 3 || page[1].Sequence != 4 {
		t.Errorf("2 audit entries after sequence 2 = %v, want sequences 3 and 4", page)
	}
	if page := tm.m.Audit(6, 2); page != nil {
		t.Errorf("audit entries after the last = %v, want none", page)
	}

	// The last AuditKept entries by programs are kept, and none of them displaces
	// one by a person: it is still there after 11,000 releases.
	var batch []*Command
	for i := range AuditKept {
		batch = append(batch, cancelCmd(fmt.Sprintf("order-%08d", i+10)))
	}
	tm.applyEntry(batch...)
	all := tm.m.Audit(0, 1<<30)
	if len(all) != AuditKept+4 || all[0].Action != "resolve" || all[3].Action != "namespace.delete" || all[4].Sequence != 7 {
		t.Errorf("full audit trail: %d entries, from %v; want the 4 by people and the last %d by programs", len(all), all[0], AuditKept)
	}
	if page := tm.m.Audit(0, 5); len(page) != 5 || page[4].Sequence != 7 {
		t.Errorf("first page of the full audit trail = %v, want 5 entries, up to sequence 7", page)
	}

	tm.advance(AuditKeptFor + time.Microsecond).mustApply(cancelCmd("order-last"))
	if all := tm.m.Audit(0, 1<<30); len(all) != 1 || all[0].Action != "cancel" {
		t.Errorf("audit trail after AuditKeptFor: %d entries, from %v; want only the new cancel", len(all), all[0])
	}
	assertConsistent(t, tm.m)
}

// A node that kept running still expects the removal of a record that was claimed again
// since. A node that was restarted does not. Their sweeps must do the same.
func TestSweepIsTheSameAfterARestart(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(releaseCmd(key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token))
	tm.putNamespace("default", &fsmpb.PolicyPatch{Caller: proto.String("none")})
	tm.mustApply(commitCmd(key1, tm.mustApply(reserveCmd(key1, "b")).Record.Token, "o1"))
	restarted := &testMachine{tb: t, m: loadSnapshot(t, snapshotOf(t, tm.m)), now: tm.now}
	for _, replica := range []*testMachine{tm, restarted} {
		replica.advance(25 * time.Hour).mustApply(sweepCmd(MaxSweep))
	}
	if ns, _ := tm.m.Namespace("default"); tm.m.StateHash() != restarted.m.StateHash() || len(ns.FormerCallers) != 1 {
		t.Errorf("running replica after the sweep: namespace = %+v, want 1 former caller rule and the restarted one's hash", ns)
	}
}

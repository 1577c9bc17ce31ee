package fsm

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// fill settles n keys, a thousand in each entry.
func fill(g *rig, n int) {
	g.tb.Helper()
	for i := 0; i < n; i += 1000 {
		var claims, commits []*Command
		for j := i; j < min(n, i+1000); j++ {
			claims = append(claims, reserve(fmt.Sprintf("order-%08d", j), "a"))
		}
		for j, res := range g.entry(claims...) {
			commits = append(commits, commit(claims[j].Key, res.Record.Token, "o1"))
		}
		g.entry(commits...)
	}
}

// B58: everything whose time is over is removed, without being read first. B60:
// each step is limited, however much is due.
func TestB58_B60_SweepIsBoundedAndComplete(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	fill(g, 5000)
	// A ttl ends by time alone: nothing is due, and nothing is written.
	before := g.rec("order-00000000")
	if res := g.pass(24 * time.Hour).must(sweep(0)); res.Changed || res.More {
		t.Fatalf("sweep at the end of the ttl = %+v, want nothing to do", res)
	}
	if after := g.rec("order-00000000"); after.Version != before.Version || stateName(g.m, after.Key) != "E" {
		t.Fatalf("record at the end of its ttl: version = %d, want it expired and still at version %d", after.Version, before.Version)
	}
	if _, ok := g.m.store.engine.Get(responseEngineKey(nil, before), nil); ok {
		t.Fatal("the response is kept beyond its ttl")
	}
	g.pass(7 * 24 * time.Hour)
	if res := g.must(sweep(0)); res.Removed != DefaultSweepLimit || !res.More {
		t.Fatalf("sweep without a limit = %+v, want %d removed and more due", res, DefaultSweepLimit)
	}
	if res := g.must(sweep(1 << 31)); res.Removed != 4000 || res.More {
		t.Fatalf("second sweep = %+v, want the other 4000 removed and no more due", res)
	}
	if st := g.m.Stats(g.moment())["default"]; st != (NamespaceStats{}) {
		t.Fatalf("stats after everything was swept = %+v, want all zero", st)
	}
	if _, ok := g.m.NextDue(); ok {
		t.Fatal("a sweep is still due after everything was swept")
	}
	audit(t, g.m)

	fill(g, 12_000)
	g.pass(8 * 24 * time.Hour)
	if res := g.must(sweep(1 << 31)); res.Removed != MaxSweep {
		t.Fatalf("sweep with a huge limit = %+v, want %d removed", res, MaxSweep)
	}
}

func TestSweepInExpiryOrder(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	for i, ttl := range []time.Duration{3 * time.Hour, time.Hour, 2 * time.Hour} {
		c := reserve(fmt.Sprintf("order-%08d", i), "a")
		c.TtlUs = Micros(ttl)
		r := g.must(c).Record
		g.must(commit(r.Key, r.Token, "o1"))
	}
	g.pass(8 * 24 * time.Hour)
	for _, key := range []string{"order-00000001", "order-00000002", "order-00000000"} {
		g.must(sweep(1))
		if _, ok := g.m.Record("default", key); ok {
			t.Fatalf("a sweep of one record has left %s, which expired first", key)
		}
	}
}

// Claims that must not be removed do not delay the removal of others.
func TestLapsedDoNotClogTheSweep(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", rerunBoth())
	for i := range 50 {
		g.must(reserve(fmt.Sprintf("order-%08d", i), "a"))
	}
	g.namespace("default", rerunNone())
	g.namespace("team", rerunBoth())
	for i := range 5 {
		c := reserve(fmt.Sprintf("order-%08d", i), "a")
		c.Namespace = "team"
		g.pass(time.Second).must(c)
	}

	g.pass(9 * 24 * time.Hour)
	if at, ok := g.m.NextDue(); !ok || at > g.now {
		t.Fatal("no sweep is due for lapsed claims past their retention")
	}
	if res := g.must(sweep(3)); res.Removed != 3 || !res.More {
		t.Fatalf("first sweep of 5 lapsed claims = %+v, want 3 removed and more due", res)
	}
	if res := g.must(sweep(3)); res.Removed != 2 || res.More {
		t.Fatalf("second sweep of 5 lapsed claims = %+v, want 2 removed and no more due", res)
	}
	if _, ok := g.m.NextDue(); ok {
		t.Fatal("a sweep is due although only uncertain claims are left")
	}

	g.namespace("default", rerunBoth())
	if res := g.must(sweep(30)); res.Removed != 30 || !res.More {
		t.Fatalf("sweep after the policy is rerun again = %+v, want 30 removed and more due", res)
	}
	audit(t, g.m)
}

func TestStatsAndList(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	token := func(key string) uint64 { return g.must(reserve(key, "a")).Record.Token }
	g.must(commit("order-committed", token("order-committed"), "o"))
	g.must(fail("order-failed", token("order-failed"), "o"))
	g.must(release("order-released", token("order-released")))
	g.must(cancel("order-cancelled"))
	g.must(commit("short-expired", func() uint64 {
		c := reserve("short-expired", "a")
		c.TtlUs = Micros(time.Second)
		return g.must(c).Record.Token
	}(), "o"))
	g.must(reserve("order-uncertain", "a"))
	g.pass(time.Minute)
	g.must(reserve("order-pending", "a"))

	want := NamespaceStats{Records: 7, Pending: 1, Uncertain: 1, Committed: 1, Failed: 1, Released: 1, Cancelled: 1, Expired: 1}
	want.OldestUncertain = t0.Add(30 * time.Second)
	check := func() {
		t.Helper()
		st := g.m.Stats(g.moment())["default"]
		want.Bytes = st.Bytes
		if st != want {
			t.Fatalf("stats = %+v, want %+v", st, want)
		}
	}
	check()

	list := func(o ListOptions) string {
		s := ""
		for range 20 {
			recs, next := g.m.Records("default", o, g.moment())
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
	if recs, next := g.m.Records("nowhere", ListOptions{Limit: 9}, g.moment()); recs != nil || next != "" {
		t.Error("an unknown namespace is listed")
	}
}

// A filter that matches nothing cannot block the machine.
func TestListingIsBounded(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	fill(g, maxVisited+500)
	recs, next := g.m.Records("default", ListOptions{Status: "failed", Limit: 10}, g.moment())
	if len(recs) != 0 || next != fmt.Sprintf("order-%08d", maxVisited-1) {
		t.Fatalf("first page without matches: %d records, next %q; want none, and a stop after %d keys", len(recs), next, maxVisited)
	}
	if recs, next = g.m.Records("default", ListOptions{Status: "failed", Limit: 10, After: next}, g.moment()); len(recs) != 0 || next != "" {
		t.Fatalf("last page without matches: %d records, next %q; want neither", len(recs), next)
	}
}

func TestAuditTrail(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	r := g.must(reserve(key1, "a")).Record
	c := release(key1, r.Token)
	c.Actor, c.Reason, c.CorrelationId = "gw-1", "never sent", "corr"
	g.must(c)
	g.must(c) // a repeat changes nothing and is not recorded
	r = g.must(reserve(key1, "b")).Record
	g.refused("idempotency_in_flight", resolve(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED))
	g.pass(time.Minute).must(resolve(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
	g.must(cancel(key1))
	g.must(put("team", "c1", nil))
	g.must(put("team", "c2", rerunBoth()))
	in := reserve(key1, "a")
	in.Namespace = "team"
	g.must(in)
	g.must(drop("team", "d1", true))

	want := []string{
		"release attempt 1", "resolve not_applied", "cancel ", "namespace.create ",
		"namespace.change version 2: onLeaseExpiry uncertain to rerun, onExpired reject to rerun", "namespace.delete forced, with 1 records",
	}
	got := g.m.Audit(0, 99)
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

	if page := g.m.Audit(2, 2); len(page) != 2 || page[0].Sequence != 3 || page[1].Sequence != 4 {
		t.Errorf("2 audit entries after sequence 2 = %v, want sequences 3 and 4", page)
	}
	if page := g.m.Audit(6, 2); page != nil {
		t.Errorf("audit entries after the last = %v, want none", page)
	}

	// The last AuditKept entries by programs are kept, and none of them displaces
	// one by a person: it is still there after 11,000 releases.
	var batch []*Command
	for i := range AuditKept {
		batch = append(batch, cancel(fmt.Sprintf("order-%08d", i+10)))
	}
	g.entry(batch...)
	all := g.m.Audit(0, 1<<30)
	if len(all) != AuditKept+4 || all[0].Action != "resolve" || all[3].Action != "namespace.delete" || all[4].Sequence != 7 {
		t.Errorf("full audit trail: %d entries, from %v; want the 4 by people and the last %d by programs", len(all), all[0], AuditKept)
	}
	if page := g.m.Audit(0, 5); len(page) != 5 || page[4].Sequence != 7 {
		t.Errorf("first page of the full audit trail = %v, want 5 entries, up to sequence 7", page)
	}

	g.pass(AuditKeptFor + time.Microsecond).must(cancel("order-last"))
	if all := g.m.Audit(0, 1<<30); len(all) != 1 || all[0].Action != "cancel" {
		t.Errorf("audit trail after AuditKeptFor: %d entries, from %v; want only the new cancel", len(all), all[0])
	}
	audit(t, g.m)
}

// A node that kept running still expects the removal of a record that was claimed again
// since. A node that was restarted does not. Their sweeps must do the same.
func TestSweepIsTheSameAfterARestart(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(release(key1, g.must(reserve(key1, "a")).Record.Token))
	g.namespace("default", &fsmpb.PolicyPatch{Caller: proto.String("none")})
	g.must(commit(key1, g.must(reserve(key1, "b")).Record.Token, "o1"))
	restarted := &rig{tb: t, m: restored(t, snapshotOf(t, g.m)), now: g.now}
	for _, replica := range []*rig{g, restarted} {
		replica.pass(25 * time.Hour).must(sweep(MaxSweep))
	}
	if ns, _ := g.m.Namespace("default"); g.m.StateHash() != restarted.m.StateHash() || len(ns.FormerCallers) != 1 {
		t.Errorf("running replica after the sweep: namespace = %+v, want 1 former caller rule and the restarted one's hash", ns)
	}
}

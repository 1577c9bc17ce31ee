package fsm

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// B46: the old holder can neither settle nor release its successor's claim.
func TestB46_StaleTokenTouchesNothing(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", rerunBoth())
	old := g.must(reserve(key1, "a")).Record
	g.pass(time.Minute)
	next := g.must(reserve(key1, "b")).Record
	before := g.m.sum
	for _, c := range []*Command{
		release(key1, old.Token), commit(key1, old.Token, "o1"), fail(key1, old.Token, "o1"), extend(key1, old.Token),
	} {
		g.refused("idempotency_stale_token", c)
	}
	if !cmp.Equal(g.rec(key1), next) || g.m.sum != before {
		t.Fatal("a call with a stale fencing token has changed the successor's record or the state")
	}
}

// B40: replays do not extend the ttl.
func TestB40_ReplaysDoNotRefreshTheTTL(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	settled(g, key1, fsmpb.Op_OP_COMMIT)
	r := g.rec(key1)
	for range 5 {
		g.pass(4 * time.Hour)
		if res := g.must(reserve(key1, "b")); res.Outcome != OutcomeReplayed || !cmp.Equal(res.Record, r) {
			t.Fatal("a duplicate within the ttl was not replayed, or has changed the record")
		}
	}
	g.now = r.ExpiresAt
	g.refused("idempotency_key_expired", reserve(key1, "b"))
}

// B26, B27: a ttl ends neither early nor never. It does not matter who leads, how
// often time is stamped, or whether a stamp is wrong.
func TestB26_B27_TTLEndsAtItsLogTime(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	settled(g, key1, fsmpb.Op_OP_COMMIT)
	end := g.now.Add(24 * time.Hour)
	for i := range 10 {
		g.now = end - 10 + Time(i)
		g.must(&Command{Op: fsmpb.Op_OP_TICK})
		g.m.Apply(g.m.Index()+1, &Entry{TimeUs: int64(t0)}) // a new leader with a slow clock
		if res := g.must(reserve(key1, "b")); res.Outcome != OutcomeReplayed {
			t.Fatalf("the ttl has ended %d µs early", end-g.now)
		}
	}
	g.now = end
	g.refused("idempotency_key_expired", reserve(key1, "b"))
}

// B45: every edge, at -1, 0 and +1 microsecond.
func TestB45_Edges(t *testing.T) {
	t.Parallel()
	at := func(g *rig, edge Time, off Time) *rig { g.now = edge + off; return g }
	for off := Time(-1); off <= 1; off++ {
		live := off < 0
		g := newRig(t)
		r := g.must(reserve(key1, "a")).Record
		res := at(g, t0.Add(lease30), off).do(reserve(key1, "b"))
		if (res.Code == "idempotency_in_flight") != live || live && res.RetryAfter != time.Millisecond {
			t.Errorf("reserve %+d µs from the lease's end: %s, retry after %v; want in_flight with 1ms only before the end", off, res.Code, res.RetryAfter)
		}
		if st := g.m.Stats(g.moment())["default"]; (st.Pending == 1) != live || (st.Uncertain == 1) == live {
			t.Errorf("stats %+d µs from the lease's end = %+v, want pending before the end and uncertain from then on", off, st)
		}

		g.must(commit(key1, r.Token, "o1"))
		r = g.rec(key1)
		_, local := g.m.Replay(reserve(key1, "b"), r.ExpiresAt+off)
		res = at(g, r.ExpiresAt, off).do(reserve(key1, "b"))
		if (res.Outcome == OutcomeReplayed) != live || local != live {
			t.Errorf("reserve %+d µs from the ttl's end: %s, from memory %v; want replays only before the end", off, answerName(res), local)
		}
		if res := at(g, r.RetainedUntil, off).must(sweep(0)); (res.Removed == 0) != live {
			t.Errorf("sweep %+d µs from the retention's end = %+v, want the record to stay only before the end", off, res)
		}

		g = newRig(t)
		c := reserve(key1, "a")
		c.NotAfterUs = int64(t0)
		if res := at(g, t0, off).do(c); (res.Code == "idempotency_unavailable") != (off > 0) {
			t.Errorf("reserve %+d µs from its deadline: code = %s, want unavailable only after the deadline", off, res.Code)
		}
	}
}

func TestLease(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	ask := func(c *Command, lease time.Duration) *Command { c.LeaseUs = Micros(lease); return c }
	res := g.must(ask(reserve(key1, "a"), 10*time.Minute))
	if res.LeaseRemaining != 10*time.Minute || res.Record.LeaseExpiresAt != t0.Add(10*time.Minute) {
		t.Fatalf("reserve with a lease of 10m = %+v, want that lease", res)
	}
	// A lease is never shortened, neither by extend nor by a repeated reserve.
	for _, c := range []*Command{ask(extend(key1, res.Record.Token), time.Second), ask(reserve(key1, "a"), time.Second)} {
		if n := g.must(c); !cmp.Equal(n.Record, res.Record) || n.Changed || n.LeaseRemaining != 10*time.Minute {
			t.Errorf("%v with a shorter lease = %+v, want the lease of 10m unchanged", c.Op, n)
		}
	}
	// It is limited to maxLease.
	if n := g.must(ask(extend(key1, res.Record.Token), 400*24*time.Hour)); n.LeaseRemaining != time.Hour {
		t.Errorf("extend beyond maxLease: lease = %v, want 1h", n.LeaseRemaining)
	}
	if n := g.must(ask(reserve("order-00000002", "a"), 1<<62)); n.LeaseRemaining != time.Hour {
		t.Errorf("reserve beyond maxLease: lease = %v, want 1h", n.LeaseRemaining)
	}
	c := ask(reserve("order-00000003", "a"), -5)
	c.TtlUs = 1 << 62
	if n := g.must(c); n.LeaseRemaining != 30*time.Second || n.Record.TTL != MaxTTL {
		t.Errorf("reserve with a negative lease and a huge ttl = %+v, want the default lease of 30s and MaxTTL", n)
	}
}

func TestResponseTooLarge(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(10)})
	for n, omitted := range map[int]bool{9: false, 10: false, 11: true} {
		key := "order-0000000" + strings.Repeat("x", n)
		r := g.must(reserve(key, "a")).Record
		c := commit(key, r.Token, "o1")
		c.Response = []byte(strings.Repeat("1", n))
		r = g.must(c).Record
		if r.ResponseOmitted != omitted || r.HasResponse == omitted || (r.Response == nil) != omitted || r.Status != Committed {
			t.Errorf("commit of %d bytes with a limit of 10: record = %+v; want committed, response omitted: %t", n, r, omitted)
		}
		if res := g.must(c); res.Changed {
			t.Error("a repeated commit has changed the record")
		}
		if res := g.must(reserve(key, "b")); res.Record.ResponseOmitted != omitted {
			t.Error("the replay does not report correctly whether the response was omitted")
		}
	}

	r := g.must(reserve(key1, "a")).Record
	c := commit(key1, r.Token, "o1")
	c.Response, c.HasResponse, c.ResponseOmitted = nil, false, true // as the HTTP API does
	if r = g.must(c).Record; !r.ResponseOmitted || r.HasResponse {
		t.Errorf("commit with ResponseOmitted: record = %+v, want the response marked as omitted", r)
	}

	r = g.must(reserve("order-00000002", "a")).Record
	if r = g.must(fail(r.Key, r.Token, "o2")).Record; r.HasResponse || r.ResponseOmitted || r.ErrorCode != "declined" {
		t.Errorf("fail without a response: record = %+v, want the error code, and no response, stored or omitted", r)
	}
}

func TestQuota(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", &fsmpb.PolicyPatch{MaxRecords: proto.Int64(2)})
	r1 := g.must(reserve(key1, "a")).Record
	g.must(cancel("order-00000002"))
	before := g.m.LastToken()
	g.refused("quota_exceeded", reserve("order-00000003", "a"))
	g.refused("quota_exceeded", cancel("order-00000003"))
	if g.m.LastToken() != before {
		t.Fatal("a refused claim took a token")
	}
	// Everything that exists already still works.
	g.must(reserve(key1, "a"))
	g.must(extend(key1, r1.Token))
	g.must(release(key1, r1.Token))
	r1 = g.must(reserve(key1, "b")).Record
	g.must(commit(key1, r1.Token, "o1"))
	g.must(reserve(key1, "c"))
	// An expired record counts until it is removed.
	g.pass(24 * time.Hour).must(sweep(0))
	g.refused("quota_exceeded", reserve("order-00000003", "a"))
	g.pass(7 * 24 * time.Hour).must(sweep(0))
	g.must(reserve("order-00000003", "a"))

	// maxBytes, to the byte.
	g = newRig(t)
	size := Size(g.must(reserve(key1, "a")).Record)
	g.namespace("default", &fsmpb.PolicyPatch{MaxBytes: proto.Int64(2*size - 1)})
	g.refused("quota_exceeded", reserve("order-00000002", "a"))
	g.namespace("default", &fsmpb.PolicyPatch{MaxBytes: proto.Int64(2 * size)})
	r := g.must(reserve("order-00000002", "a")).Record
	g.must(commit(r.Key, r.Token, strings.Repeat("long", 999)))
	audit(t, g.m)
}

func TestDuplicateUnderReject(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", &fsmpb.PolicyPatch{RejectDuplicates: proto.Bool(true)})
	settled(g, key1, fsmpb.Op_OP_FAIL)
	if res := g.refused("idempotency_duplicate", reserve(key1, "mine")); res.Record.Status != Failed {
		t.Fatal("the refusal of a duplicate does not show that the key failed")
	}
	c := reserve(key1, "b")
	c.Operation = "other"
	g.refused("idempotency_key_conflict", c)
}

// The commands of a batch are decided in order, at one time, and each sees the
// effects of those before it.
func TestEntryInOrder(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	res := g.entry(reserve(key1, "a"), reserve(key1, "b"), reserve(key1, "a"), reserve("order-00000002", "a"))
	for i, want := range []string{"granted", "in_flight", "resumed", "granted"} {
		if got := answerName(res[i]); got != want {
			t.Errorf("command %d of the entry = %s, want %s", i, got, want)
		}
	}
	if res[3].Record.Token != res[0].Record.Token+1 {
		t.Error("two grants in one entry do not have consecutive fencing tokens")
	}
}

func TestRecordsAreImmutable(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	r := g.must(reserve(key1, "a")).Record
	was := *r
	g.must(commit(key1, r.Token, "o1"))
	if !cmp.Equal(*r, was) {
		t.Fatal("a record that was handed out has changed")
	}
}

// Leases have a clock of their own: log time that runs ahead of it, because it is
// adjusted, ends no lease.
func TestM_LeaseTime(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", rerunBoth())
	r := g.must(reserve(key1, "a")).Record
	g.leaseLags = LeaseTime(Micros(time.Hour))
	g.pass(time.Hour + 30*time.Second) // of log time, but 30 s of lease time
	g.refused("idempotency_in_flight", reserve(key1, "b"))
	g.refused("idempotency_in_flight", resolve(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED))
	if res := g.must(sweep(0)); res.Changed {
		t.Fatalf("sweep while the lease lasts = %+v, want no change", res)
	}
	g.pass(30 * time.Millisecond) // a lease lasts 1/1000 longer than its holder is told
	if res := g.must(reserve(key1, "b")); res.Record.Attempt != 2 {
		t.Fatalf("reserve after the lease has ended in lease time = %+v, want attempt 2", res)
	}
}

func TestM_Doubt(t *testing.T) {
	t.Parallel()
	for _, rerun := range []bool{false, true} {
		g := newRig(t)
		others, waits := "idempotency_uncertain", t0.Add(time.Second)
		if rerun {
			g.namespace("default", rerunBoth())
			others = "idempotency_in_flight" // the work may still be under way
			waits = 0                        // the next caller takes over
		}

		r := g.must(reserve(key1, "a")).Record
		r = g.pass(time.Second).must(doubt(key1, r.Token)).Record
		if status, _, takeover := g.m.ViewStatus(r, g.moment()); status != "uncertain" || takeover || g.m.InFlight(r, g.lease()) != rerun {
			t.Fatalf("after a doubt, rerun %v: status %s, takeover %v; want uncertain, no takeover, in flight only with rerun", rerun, status, takeover)
		}
		if st := g.m.Stats(g.moment())["default"]; st.Uncertain != 1 || st.OldestUncertain != waits {
			t.Fatalf("stats after a doubt = %+v, want 1 uncertain and OldestUncertain %d", st, waits)
		}
		if res := g.must(doubt(key1, r.Token)); res.Changed {
			t.Fatal("a repeated doubt has changed the record")
		}

		if got := g.do(reserve(key1, "b")).Code; string(got) != others {
			t.Fatalf("rerun %v: reserve by another attempt after a doubt: code = %s, want %s", rerun, got, others)
		}
		g.refused("idempotency_uncertain", reserve(key1, "a"))
		g.refused("idempotency_uncertain", extend(key1, r.Token)) // a late renewal does not undo the doubt
		notApplied := resolve(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED)
		if res := g.refused("idempotency_in_flight", notApplied); res.RetryAfter.Truncate(10*time.Millisecond) != 29*time.Second {
			t.Fatalf("not_applied during the lease of a doubted claim = %+v, want a retry after 29s", res)
		}

		before := snapshotOf(t, g.m)
		notApplied.Sure = true
		g.must(notApplied)
		g.m = restored(t, before)
		if res := g.must(resolve(key1, r.Token, fsmpb.Verdict_VERDICT_COMMITTED)); res.Record.Doubted() ||
			*res.Record.Resolution != (Resolution{"ann", "looked at the exchange", g.now, t0.Add(time.Second)}) {
			t.Fatalf("resolved record = %+v, want no doubt, and ann's resolution with the time of the doubt", res.Record)
		}

		g.m = restored(t, before)
		if res := g.must(commit(key1, r.Token, "o1")); res.Record.Resolution != nil || res.Record.Doubted() {
			t.Fatalf("record after the holder's commit = %+v, want neither a doubt nor a resolution", res.Record)
		}

		g.m = restored(t, before)
		if res := g.pass(lease30).do(reserve(key1, "b")); (res.Code == "") != rerun || rerun && res.Record.Previous.Ended != "lapsed" {
			t.Fatalf("reserve after the lease of a doubted claim, rerun %v = %+v, want a takeover only with rerun", rerun, res)
		}
		audit(t, g.m)
	}
}

// The lease in the answer is the one that was granted, and an outcome may have a
// ttl of its own.
func TestTTLOfTheOutcome(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	r := g.must(reserve(key1, "a")).Record
	c := commit(key1, r.Token, "o1")
	c.TtlUs = Micros(time.Minute)
	if r = g.must(c).Record; r.ExpiresAt != g.now.Add(time.Minute) || r.TTL != time.Minute {
		t.Fatalf("record of a commit with a ttl of 1m = %+v, want that ttl", r)
	}
}

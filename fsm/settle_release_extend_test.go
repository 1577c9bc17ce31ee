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
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	old := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.advanceClock(time.Minute)
	next := tm.mustApply(reserveCmd(key1, "b")).Record
	before := tm.m.sum
	for _, c := range []*Command{
		releaseCmd(key1, old.Token), commitCmd(key1, old.Token, "o1"), failCmd(key1, old.Token, "o1"), extendCmd(key1, old.Token),
	} {
		tm.mustRefuse("idempotency_stale_token", c)
	}
	if !cmp.Equal(tm.mustGetRecord(key1), next) || tm.m.sum != before {
		t.Fatal("a call with a stale fencing token has changed the successor's record or the state")
	}
}

// B40: replays do not extend the ttl.
func TestB40_ReplaysDoNotRefreshTheTTL(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	reserveAndSettle(tm, key1, fsmpb.Op_OP_COMMIT)
	r := tm.mustGetRecord(key1)
	for range 5 {
		tm.advanceClock(4 * time.Hour)
		if res := tm.mustApply(reserveCmd(key1, "b")); res.Outcome != OutcomeReplayed || !cmp.Equal(res.Record, r) {
			t.Fatal("a duplicate within the ttl was not replayed, or has changed the record")
		}
	}
	tm.now = r.ExpiresAt
	tm.mustRefuse("idempotency_key_expired", reserveCmd(key1, "b"))
}

// B26, B27: a ttl ends neither early nor never. It does not matter who leads, how
// often time is stamped, or whether a stamp is wrong.
func TestB26_B27_TTLEndsAtItsLogTime(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	reserveAndSettle(tm, key1, fsmpb.Op_OP_COMMIT)
	end := tm.now.Add(24 * time.Hour)
	for i := range 10 {
		tm.now = end - 10 + Time(i)
		tm.mustApply(&Command{Op: fsmpb.Op_OP_TICK})
		tm.m.Apply(tm.m.Index()+1, &Entry{TimeUs: int64(t0)}) // a new leader with a slow clock
		if res := tm.mustApply(reserveCmd(key1, "b")); res.Outcome != OutcomeReplayed {
			t.Fatalf("the ttl has ended %d µs early", end-tm.now)
		}
	}
	tm.now = end
	tm.mustRefuse("idempotency_key_expired", reserveCmd(key1, "b"))
}

// B45: every edge, at -1, 0 and +1 microsecond.
func TestB45_TimeLimitsEndAtTheExactMicrosecond(t *testing.T) {
	t.Parallel()
	at := func(tm *testMachine, edge Time, off Time) *testMachine { tm.now = edge + off; return tm }
	for off := Time(-1); off <= 1; off++ {
		live := off < 0
		tm := newTestMachine(t)
		r := tm.mustApply(reserveCmd(key1, "a")).Record
		res := at(tm, t0.Add(leaseWithMargin), off).apply(reserveCmd(key1, "b"))
		if (res.Code == "idempotency_in_flight") != live || live && res.RetryAfter != time.Millisecond {
			t.Errorf("reserve %+d µs from the lease's end: %s, retry after %v; "+
				"want in_flight with 1ms only before the end", off, res.Code, res.RetryAfter)
		}
		if st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; (st.Pending == 1) != live || (st.Uncertain == 1) == live {
			t.Errorf("stats %+d µs from the lease's end = %+v, want pending before the end and uncertain from then on",
				off, st)
		}

		tm.mustApply(commitCmd(key1, r.Token, "o1"))
		r = tm.mustGetRecord(key1)
		_, local := tm.m.Replay(reserveCmd(key1, "b"), r.ExpiresAt+off)
		res = at(tm, r.ExpiresAt, off).apply(reserveCmd(key1, "b"))
		if (res.Outcome == OutcomeReplayed) != live || local != live {
			t.Errorf("reserve %+d µs from the ttl's end: %s, from memory %v; want replays only before the end",
				off, resultName(res), local)
		}
		if res := at(tm, r.RetainedUntil, off).mustApply(sweepCmd(0)); (res.Removed == 0) != live {
			t.Errorf("sweep %+d µs from the retention's end = %+v, want the record to stay only before the end",
				off, res)
		}

		tm = newTestMachine(t)
		c := reserveCmd(key1, "a")
		c.NotAfterUs = int64(t0)
		if res := at(tm, t0, off).apply(c); (res.Code == "idempotency_unavailable") != (off > 0) {
			t.Errorf("reserve %+d µs from its deadline: code = %s, want unavailable only after the deadline",
				off, res.Code)
		}
	}
}

func TestLeaseIsCappedAndNeverShortened(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	ask := func(c *Command, lease time.Duration) *Command { c.LeaseUs = Micros(lease); return c }
	res := tm.mustApply(ask(reserveCmd(key1, "a"), 10*time.Minute))
	if res.LeaseRemaining != 10*time.Minute || res.Record.LeaseExpiresAt != t0.Add(10*time.Minute) {
		t.Fatalf("reserve with a lease of 10m = %+v, want that lease", res)
	}
	// A lease is never shortened, neither by extend nor by a repeated reserve.
	for _, c := range []*Command{ask(extendCmd(key1, res.Record.Token), time.Second), ask(reserveCmd(key1, "a"), time.Second)} {
		if n := tm.mustApply(c); !cmp.Equal(n.Record, res.Record) || n.Changed || n.LeaseRemaining != 10*time.Minute {
			t.Errorf("%v with a shorter lease = %+v, want the lease of 10m unchanged", c.Op, n)
		}
	}
	// It is limited to maxLease.
	if n := tm.mustApply(ask(extendCmd(key1, res.Record.Token), 400*24*time.Hour)); n.LeaseRemaining != time.Hour {
		t.Errorf("extend beyond maxLease: lease = %v, want 1h", n.LeaseRemaining)
	}
	if n := tm.mustApply(ask(reserveCmd("order-00000002", "a"), 1<<62)); n.LeaseRemaining != time.Hour {
		t.Errorf("reserve beyond maxLease: lease = %v, want 1h", n.LeaseRemaining)
	}
	c := ask(reserveCmd("order-00000003", "a"), -5)
	c.TtlUs = 1 << 62
	if n := tm.mustApply(c); n.LeaseRemaining != 30*time.Second || n.Record.TTL != MaxTTL {
		t.Errorf("reserve with a negative lease and a huge ttl = %+v, want the default lease of 30s and MaxTTL", n)
	}
}

func TestResponseOverTheLimitIsOmitted(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", &fsmpb.PolicyPatch{MaxResponseBytes: proto.Int64(10)})
	for n, omitted := range map[int]bool{9: false, 10: false, 11: true} {
		key := "order-0000000" + strings.Repeat("x", n)
		r := tm.mustApply(reserveCmd(key, "a")).Record
		c := commitCmd(key, r.Token, "o1")
		c.Response = []byte(strings.Repeat("1", n))
		r = tm.mustApply(c).Record
		if r.ResponseOmitted != omitted || r.HasResponse == omitted || (r.Response == nil) != omitted ||
			r.Status != Committed {
			t.Errorf("commit of %d bytes with a limit of 10: record = %+v; want committed, response omitted: %t",
				n, r, omitted)
		}
		if res := tm.mustApply(c); res.Changed {
			t.Error("a repeated commit has changed the record")
		}
		if res := tm.mustApply(reserveCmd(key, "b")); res.Record.ResponseOmitted != omitted {
			t.Error("the replay does not report correctly whether the response was omitted")
		}
	}

	r := tm.mustApply(reserveCmd(key1, "a")).Record
	c := commitCmd(key1, r.Token, "o1")
	c.Response, c.HasResponse, c.ResponseOmitted = nil, false, true // as the HTTP API does
	if r = tm.mustApply(c).Record; !r.ResponseOmitted || r.HasResponse {
		t.Errorf("commit with ResponseOmitted: record = %+v, want the response marked as omitted", r)
	}

	r = tm.mustApply(reserveCmd("order-00000002", "a")).Record
	if r = tm.mustApply(failCmd(r.Key, r.Token, "o2")).Record; r.HasResponse || r.ResponseOmitted ||
		r.ErrorCode != "declined" {
		t.Errorf("fail without a response: record = %+v, want the error code, and no response, stored or omitted", r)
	}
}

// Leases have a clock of their own: log time that runs ahead of it, because it is
// adjusted, ends no lease.
func TestRule_JumpOfLogTimeEndsNoLease(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.leaseTimeLag = LeaseTime(Micros(time.Hour))
	tm.advanceClock(time.Hour + 30*time.Second) // of log time, but 30 s of lease time
	tm.mustRefuse("idempotency_in_flight", reserveCmd(key1, "b"))
	tm.mustRefuse("idempotency_in_flight", resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED))
	if res := tm.mustApply(sweepCmd(0)); res.Changed {
		t.Fatalf("sweep while the lease lasts = %+v, want no change", res)
	}
	tm.advanceClock(30 * time.Millisecond) // a lease lasts 1/1000 longer than its holder is told
	if res := tm.mustApply(reserveCmd(key1, "b")); res.Record.Attempt != 2 {
		t.Fatalf("reserve after the lease has ended in lease time = %+v, want attempt 2", res)
	}
}

func TestRule_DoubtMakesTheKeyUncertain(t *testing.T) {
	t.Parallel()
	for _, rerun := range []bool{false, true} {
		tm := newTestMachine(t)
		others, waits := "idempotency_uncertain", t0.Add(time.Second)
		if rerun {
			tm.putNamespace("default", rerunPolicy())
			others = "idempotency_in_flight" // the work may still be under way
			waits = 0                        // the next caller takes over
		}

		r := tm.mustApply(reserveCmd(key1, "a")).Record
		r = tm.advanceClock(time.Second).mustApply(doubtCmd(key1, r.Token)).Record
		if status, _, takeover := tm.m.ViewStatus(r, tm.logAndLeaseTime()); status != "uncertain" || takeover ||
			tm.m.InFlight(r, tm.leaseTime()) != rerun {
			t.Fatalf("after a doubt, rerun %v: status %s, takeover %v; "+
				"want uncertain, no takeover, in flight only with rerun", rerun, status, takeover)
		}
		if st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; st.Uncertain != 1 || st.OldestUncertain != waits {
			t.Fatalf("stats after a doubt = %+v, want 1 uncertain and OldestUncertain %d", st, waits)
		}
		if res := tm.mustApply(doubtCmd(key1, r.Token)); res.Changed {
			t.Fatal("a repeated doubt has changed the record")
		}

		if got := tm.apply(reserveCmd(key1, "b")).Code; string(got) != others {
			t.Fatalf("rerun %v: reserve by another attempt after a doubt: code = %s, want %s", rerun, got, others)
		}
		tm.mustRefuse("idempotency_uncertain", reserveCmd(key1, "a"))
		tm.mustRefuse("idempotency_uncertain", extendCmd(key1, r.Token)) // a late renewal does not undo the doubt
		notApplied := resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED)
		if res := tm.mustRefuse("idempotency_in_flight", notApplied); res.RetryAfter.Truncate(10*time.Millisecond) != 29*time.Second {
			t.Fatalf("not_applied during the lease of a doubted claim = %+v, want a retry after 29s", res)
		}

		before := snapshotOf(t, tm.m)
		notApplied.Sure = true
		tm.mustApply(notApplied)
		tm.m = loadSnapshot(t, before)
		if res := tm.mustApply(resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_COMMITTED)); res.Record.Doubted() ||
			*res.Record.Resolution != (Resolution{"ann", "looked at the exchange", tm.now, t0.Add(time.Second)}) {
			t.Fatalf("resolved record = %+v, want no doubt, and ann's resolution with the time of the doubt",
				res.Record)
		}

		tm.m = loadSnapshot(t, before)
		if res := tm.mustApply(commitCmd(key1, r.Token, "o1")); res.Record.Resolution != nil || res.Record.Doubted() {
			t.Fatalf("record after the holder's commit = %+v, want neither a doubt nor a resolution", res.Record)
		}

		tm.m = loadSnapshot(t, before)
		if res := tm.advanceClock(leaseWithMargin).apply(reserveCmd(key1, "b")); (res.Code == "") != rerun ||
			rerun && res.Record.Previous.Ended != "lapsed" {
			t.Fatalf("reserve after the lease of a doubted claim, rerun %v = %+v, want a takeover only with rerun",
				rerun, res)
		}
		assertIndexesAndCountsConsistent(t, tm.m)
	}
}

// An outcome may have a ttl of its own.
func TestCommitMaySetItsOwnTTL(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	c := commitCmd(key1, r.Token, "o1")
	c.TtlUs = Micros(time.Minute)
	if r = tm.mustApply(c).Record; r.ExpiresAt != tm.now.Add(time.Minute) || r.TTL != time.Minute {
		t.Fatalf("record of a commit with a ttl of 1m = %+v, want that ttl", r)
	}
}

// A key that was released with unbound accepts another request: a caller who was
// refused does not block the key for its owner.
func TestUnboundReleaseLetsAnotherRequestUseTheKey(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	other := func(attempt string) *Command {
		c := reserveCmd(key1, attempt)
		c.RequestDigest, c.Operation = digestB, "refund"
		return c
	}
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.mustApply(releaseCmd(key1, r.Token))
	tm.mustRefuse("idempotency_key_conflict", other("b"))
	r = tm.mustApply(reserveCmd(key1, "b")).Record
	c := releaseCmd(key1, r.Token)
	c.Unbound = true
	tm.mustApply(c)
	r = tm.mustApply(other("c")).Record
	if r.RequestDigest != digestB || r.Attempt != 3 || r.Unbound {
		t.Fatalf("claim after an unbound release = %+v, want attempt 3, bound to the new request", r)
	}
	tm.mustRefuse("idempotency_key_conflict", reserveCmd(key1, "d"))
}

func TestCommitAndFailReportTheirOwnVerdict(t *testing.T) {
	t.Parallel()
	for op, want := range map[fsmpb.Op]Outcome{fsmpb.Op_OP_COMMIT: OutcomeCommitted, fsmpb.Op_OP_FAIL: OutcomeFailed} {
		tm := newTestMachine(t)
		c := cmdWithFencingToken(op, key1, tm.mustApply(reserveCmd(key1, "a")).Record.Token)
		if first, repeat := tm.mustApply(c).Outcome, tm.mustApply(c).Outcome; first != want || repeat != want {
			t.Errorf("%v and its repeat: outcomes = %v and %v, want %v", op, first, repeat, want)
		}
	}
}

package fsm

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// One test for each rule of docs/reference/semantics.md without which a key would run twice,
// or lose its outcome. Each fails when its rule is removed from the machine.

func TestM_NameRetired(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("team", nil)
	g.must(&Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "team", AttemptId: "d1"})
	g.refused("namespace_retired", &Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "team", AttemptId: "p2"})
	g.m = restored(t, snapshotOf(t, g.m))
	g.refused("namespace_retired", &Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "team", AttemptId: "p3"})
	if len(g.m.Namespaces()) != 1 {
		t.Fatal("a retired namespace is listed")
	}
}

func TestM_TokensOnlyRise(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	last := uint64(0)
	next := func(key, attempt string) *Record {
		t.Helper()
		r := g.must(reserve(key, attempt)).Record
		if r.Token <= last || r.Token < uint64(g.now) {
			t.Fatalf("fencing token = %d, want it above the last one, %d, and at least the log time %d", r.Token, last, g.now)
		}
		last = r.Token
		return r
	}
	r := next(key1, "a")
	g.must(release(key1, r.Token))
	old := snapshotOf(t, g.m)
	r = next(key1, "b") // in the same microsecond
	g.must(release(key1, r.Token))
	g.pass(24 * time.Hour).must(sweep(0))
	next(key1, "c") // after the sweep
	g.m = restored(t, snapshotOf(t, g.m))
	next("order-00000002", "d") // after a restart
	g.m = restored(t, old)
	g.m.FenceRestore(g.now, "c2", false) // a backup from before all that
	next("order-00000003", "e")
	if g.m.LastToken() < uint64(g.now.Add(time.Hour)) {
		t.Fatal("a restore does not move tokens ahead of the log time that was lost")
	}
}

func TestRestoreRaisesHorizons(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	old := snapshotOf(t, g.m)
	born := keyBorn(g.now, 1)
	r := g.must(reserve(born, "a")).Record
	g.must(commit(born, r.Token, "o1"))
	g.m = restored(t, old)
	g.m.FenceRestore(g.pass(time.Second).now, "c2", false)
	g.refused("idempotency_key_expired", reserve(born, "b"))
	g.must(reserve(keyBorn(g.now.Add(time.Millisecond), 2), "c"))
	if g.m.Now() != g.now {
		t.Fatal("log time went back")
	}
	audit(t, g.m)
}

func TestM_TTLFromSettlement(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	c := reserve(key1, "a")
	c.TtlUs = Micros(time.Hour)
	r := g.must(c).Record
	if r.ExpiresAt != 0 || r.RetainedUntil != 0 {
		t.Fatal("a pending claim has a ttl")
	}
	g.pass(48 * time.Hour) // longer than the ttl: it can still be settled, and is still replayed
	r = g.must(commit(key1, r.Token, "o1")).Record
	if r.ExpiresAt != g.now.Add(time.Hour) || r.RetainedUntil != g.now.Add(time.Hour+7*24*time.Hour) {
		t.Fatalf("late commit: expires at %d, retained until %d; want ttl and retention counted from the commit at %d", r.ExpiresAt, r.RetainedUntil, g.now)
	}
	g.pass(time.Hour - time.Microsecond)
	if res := g.must(reserve(key1, "b")); res.Outcome != OutcomeReplayed {
		t.Fatal("not replayed until the ttl's end")
	}
	g.pass(time.Microsecond).refused("idempotency_key_expired", reserve(key1, "b"))
}

// Both the policy of the claim and the present one must say rerun.
func TestM_RerunOfExpiredNeedsBoth(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ then, today, granted bool }{
		{true, true, true}, {true, false, false}, {false, true, false}, {false, false, false},
	} {
		g := newRig(t)
		g.namespace("default", &fsmpb.PolicyPatch{RerunOnExpired: &c.then})
		settled(g, key1, fsmpb.Op_OP_COMMIT)
		g.namespace("default", &fsmpb.PolicyPatch{RerunOnExpired: &c.today})
		g.pass(24 * time.Hour)
		res := g.do(reserve(key1, "b"))
		if (res.Outcome == OutcomeReserved) != c.granted {
			t.Errorf("reserve of an expired key, rerun at the claim %v and now %v: result = %s, want a grant only with both", c.then, c.today, answerName(res))
		}
		if p := res.Record.Previous; c.granted &&
			(p == nil || p.Ended != "expired" || p.Attempt != 1 || res.Record.CreatedAt != g.now || res.Record.HasResponse) {
			t.Errorf("rerun of an expired key = %+v, want a new record without a response, after the expired attempt 1", res.Record)
		}
	}
}

func TestM_TakeOverNeedsBoth(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ then, today, granted bool }{
		{true, true, true}, {true, false, false}, {false, true, false}, {false, false, false},
	} {
		g := newRig(t)
		g.namespace("default", &fsmpb.PolicyPatch{RerunOnLeaseExpiry: &c.then})
		first := reserve(key1, "a")
		first.CorrelationId = "corr"
		old := g.must(first).Record
		g.namespace("default", &fsmpb.PolicyPatch{RerunOnLeaseExpiry: &c.today})
		g.pass(lease30-time.Microsecond).refused("idempotency_in_flight", reserve(key1, "b"))
		g.pass(time.Microsecond)
		res := g.do(reserve(key1, "b"))
		if !c.granted {
			if res.Code != "idempotency_uncertain" {
				t.Errorf("reserve after the lease, rerun at the claim %v and now %v: result = %s, want uncertain", c.then, c.today, answerName(res))
			}
			continue
		}
		want := PreviousAttempt{1, "lapsed", old.ClaimedAt, old.LeaseExpiresAt, "corr"}
		if p := res.Record.Previous; p == nil || *p != want || res.Record.CreatedAt != t0 {
			t.Errorf("previous %+v, want %+v", p, want)
		}
	}
}

func TestM_ConflictBeforeAttempt(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(reserve(key1, "a"))
	c := reserve(key1, "a")
	c.RequestDigest = bHash
	g.refused("idempotency_key_conflict", c)
	g.must(release(key1, g.rec(key1).Token))
	c.AttemptId = "b"
	g.refused("idempotency_key_conflict", c)
}

func TestM_AttemptSpent(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	r := g.must(reserve(key1, "a")).Record
	g.must(release(key1, r.Token))
	g.refused("idempotency_attempt_spent", reserve(key1, "a"))
	res := g.must(reserve(key1, "b"))
	if p := res.Record.Previous; p == nil || p.Ended != "released" || res.Record.Attempt != 2 {
		t.Fatalf("claim after a release = %+v, want attempt 2, the previous one released", res.Record)
	}
	g.pass(lease30).must(resolve(key1, res.Record.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
	g.refused("idempotency_attempt_spent", reserve(key1, "b"))
	if p := g.must(reserve(key1, "c")).Record.Previous; p.Ended != "not_applied" || p.Attempt != 2 {
		t.Fatalf("previous attempt = %+v, want attempt 2, ended as not_applied", p)
	}
}

// If an attempt may have run, and the one that took over releases the key, the next
// one must still learn of the first.
func TestM_ReleaseHidesNoLapsedAttempt(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", rerunBoth())
	g.must(reserve(key1, "a"))
	g.pass(lease30 + time.Second)
	for _, id := range []string{"b", "c"} {
		r := g.must(reserve(key1, id)).Record
		if p := r.Previous; p == nil || p.Ended != "lapsed" || p.Attempt != 1 {
			t.Fatalf("claim of %s: previous attempt = %+v, want the lapsed attempt 1", id, p)
		}
		g.must(release(key1, r.Token))
	}
	r := g.must(reserve(key1, "d")).Record
	g.pass(lease30 + time.Second)
	if p := g.must(reserve(key1, "e")).Record.Previous; p.Ended != "lapsed" || p.Attempt != r.Attempt {
		t.Fatalf("claim of e: previous attempt = %+v, want the lapsed attempt %d", p, r.Attempt)
	}
}

// Repeats are answered before expectedVersion is checked.
func TestM_RepeatFirst(t *testing.T) {
	t.Parallel()
	at := func(c *Command, version uint64) *Command { c.ExpectedVersion = version; return c }
	for name, call := range map[string]func(uint64) *Command{
		"commit":  func(tok uint64) *Command { return commit(key1, tok, "o1") },
		"fail":    func(tok uint64) *Command { return fail(key1, tok, "o1") },
		"release": func(tok uint64) *Command { return release(key1, tok) },
	} {
		g := newRig(t)
		r := g.must(reserve(key1, "a")).Record
		before := g.m.sum
		res := g.refused("idempotency_stale_version", at(call(r.Token), 7))
		if res.Detail != "expectedVersion is 7, the stored version is 1" || !cmp.Equal(res.Record, r) || g.m.sum != before {
			t.Errorf("%s with a stale version = %+v, want both versions named and the record unchanged", name, res)
		}
		g.must(at(call(r.Token), 1))
		if res := g.must(at(call(r.Token), 1)); res.Changed {
			t.Errorf("a repeated %s has changed the record", name)
		}
	}

	g := newRig(t)
	r := g.must(reserve(key1, "a")).Record
	g.refused("idempotency_stale_version", at(extend(key1, r.Token), 9))
	g.pass(time.Minute).refused("idempotency_stale_version", at(resolve(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED), 9))
	g.must(at(resolve(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED), 1))
	g.must(at(resolve(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED), 1))

	r = g.must(reserve("order-00000002", "a")).Record
	g.must(release(r.Key, r.Token))
	g.refused("idempotency_stale_version", at(cancel(r.Key), 1))
	g.must(at(cancel(r.Key), 2))
	g.must(at(cancel(r.Key), 2))
}

// A holder whose lease has ended can go on, as long as nobody has replaced it.
func TestM_HolderLate(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	r := g.must(reserve(key1, "a")).Record
	g.pass(time.Hour)
	res := g.must(extend(key1, r.Token))
	if res.LeaseRemaining != 30*time.Second || res.Record.LeaseExpiresAt != g.now.Add(30*time.Second) {
		t.Fatalf("extend after the lease has ended = %+v, want a new lease of 30s", res)
	}
	if status, _, _ := g.m.ViewStatus(res.Record, g.moment()); status != "pending" {
		t.Fatalf("status after a late extend = %s, want pending", status)
	}
	res = g.pass(time.Hour).must(reserve(key1, "a"))
	if !res.Resumed || res.LeaseRemaining != 30*time.Second || res.Record.Token != r.Token {
		t.Fatalf("holder's reserve after its lease = %+v, want it resumed for 30s with the same fencing token", res)
	}
}

// If the work was done, the record must say so, whatever was said of the claim
// since.
func TestM_FactsWin(t *testing.T) {
	t.Parallel()
	for name, give := range map[string]func(g *rig, r *Record){
		"released": func(g *rig, r *Record) { g.must(release(key1, r.Token)) },
		"not_applied": func(g *rig, r *Record) {
			g.pass(time.Minute).must(resolve(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
		},
		"cancelled": func(g *rig, r *Record) { g.must(release(key1, r.Token)); g.must(cancel(key1)) },
	} {
		g := newRig(t)
		r := g.must(reserve(key1, "a")).Record
		give(g, r)
		n := g.must(commit(key1, r.Token, "o1")).Record
		if n.Status != Committed || n.NotApplied || !n.HasResponse {
			t.Errorf("commit of a %s key: record = %+v, want it committed with its response", name, n)
		}
		if res := g.must(reserve(key1, "b")); res.Outcome != OutcomeReplayed {
			t.Errorf("reserve after the commit of a %s key = %s, want replayed", name, answerName(res))
		}
		audit(t, g.m)
	}
}

// A verdict on one attempt must not apply to its successor.
func TestM_ResolveNamesItsAttempt(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.namespace("default", rerunBoth())
	judged := g.must(reserve(key1, "a")).Record
	g.pass(time.Minute)
	next := g.must(reserve(key1, "b")).Record
	g.pass(time.Minute)
	for _, v := range []fsmpb.Verdict{1, 2, 3} {
		g.refused("idempotency_stale_token", resolve(key1, judged.Token, v))
	}
	if !cmp.Equal(g.rec(key1), next) {
		t.Fatal("a resolve of the earlier attempt has changed its successor's record")
	}
}

// Log time comes from the log, and never goes back.
func TestM_TimeNeverFalls(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(reserve(key1, "a"))
	g.pass(-time.Hour).refused("idempotency_in_flight", reserve(key1, "b"))
	if g.m.Now() != t0 {
		t.Fatalf("log time after an entry with an earlier time = %d, want still %d", g.m.Now(), t0)
	}
	g.m.Apply(99, &Entry{TimeUs: 1 << 62})
	if g.m.Now() != maxTime {
		t.Fatal("the time of an entry is not limited to maxTime")
	}
}

func TestM_UncertainIsNeverSwept(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(reserve(key1, "a"))
	g.namespace("default", rerunBoth()) // does not change the existing claim
	g.must(reserve("order-00000002", "a"))
	g.namespace("default", rerunNone()) // does not change it either
	g.pass(20 * 365 * 24 * time.Hour)
	if res := g.must(sweep(0)); res.Removed != 0 || res.More {
		t.Fatalf("sweep of uncertain records after 20 years = %+v, want none removed or due", res)
	}
	g.refused("idempotency_uncertain", reserve(key1, "b"))
	g.refused("idempotency_uncertain", reserve("order-00000002", "b"))
	if st := g.m.Stats(g.moment())["default"]; st.Uncertain != 2 || st.OldestUncertain != t0.Add(30*time.Second) {
		t.Fatalf("stats = %+v, want 2 records, uncertain since the end of their lease", st)
	}
	g.namespace("default", rerunBoth())
	if res := g.must(sweep(0)); res.Removed != 1 {
		t.Fatalf("sweep under rerun = %+v, want only the claim that was made under rerun removed", res)
	}
	g.rec(key1)
	audit(t, g.m)
}

// Memory answers only what can never change, and otherwise leaves it to the log.
func TestM_LocalReplayIsImmutable(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	ask := func(now Time) bool { _, ok := g.m.Replay(reserve(key1, "b"), now); return ok }
	settled(g, key1, fsmpb.Op_OP_COMMIT)
	r := g.rec(key1)
	if !ask(g.now) || !ask(r.ExpiresAt-1) || ask(r.ExpiresAt) || ask(r.ExpiresAt+1) {
		t.Fatal("replays from memory do not end exactly with the ttl")
	}

	for name, f := range map[string]func(*Command){
		"digest":      func(c *Command) { c.RequestDigest = bHash },
		"operation":   func(c *Command) { c.Operation = "x" },
		"key":         func(c *Command) { c.Key = "order-00000009" },
		"namespace":   func(c *Command) { c.Namespace = "x" },
		"fingerprint": func(c *Command) { c.Fingerprint = "trade:x" },
		"op":          func(c *Command) { c.Op = fsmpb.Op_OP_CANCEL },
		"late":        func(c *Command) { c.NotAfterUs = 1 },
	} {
		c := reserve(key1, "b")
		f(c)
		if res, ok := g.m.Replay(c, g.now); ok {
			t.Errorf("command that differs in %s: result from memory = %s, want it left to the log", name, answerName(res))
		}
	}

	g.namespace("default", &fsmpb.PolicyPatch{RejectDuplicates: proto.Bool(true)})
	if res, ok := g.m.Replay(reserve(key1, "b"), g.now); !ok || res.Code != "idempotency_duplicate" || !cmp.Equal(res.Record, r) {
		t.Errorf("duplicate from memory under RejectDuplicates = %+v, want idempotency_duplicate with the record", res)
	}

	g.namespace("default", rerunBoth()) // a claim made under reject stays immutable
	if !ask(g.now) {
		t.Error("a later rerun policy stops the replay from memory of a key that was claimed under reject")
	}
	g.pass(24*time.Hour + 7*24*time.Hour).must(sweep(0))
	settled(g, key1, fsmpb.Op_OP_COMMIT)
	if ask(g.now) {
		t.Error("a record that a rerun may replace was replayed from memory")
	}
	g.namespace("default", rerunNone())
	if ask(g.now) {
		t.Error("a record that was claimed under rerun was replayed from memory")
	}

	g.must(put("team", "c1", nil))
	c := reserve(key1, "a")
	c.Namespace = "team"
	done := commit(key1, g.must(c).Record.Token, "o1")
	done.Namespace = "team"
	g.must(done)
	if _, ok := g.m.Replay(c, g.now); !ok {
		t.Error("a key of another namespace was not replayed from memory")
	}
	g.must(drop("team", "d1", true))
	if _, ok := g.m.Replay(c, g.now); ok {
		t.Error("a key of a deleted namespace was replayed from memory")
	}
}

// A retry in the next minute is a duplicate. A slow order is never placed twice.
func TestM_FingerprintPointer(t *testing.T) {
	t.Parallel()
	const text = "trade:kraken:BTC-USD:BUY:1:live"
	g := newRig(t)
	g.now = t0 - t0%minute + minute - 1 // the last microsecond of a minute
	first := g.must(trade(text, "a")).Record
	if first.Key != text+":30000000" || first.Fingerprint != text {
		t.Fatalf("key of a trade = %s, want its fingerprint and minute, and the fingerprint in the record", first.Key)
	}

	g.pass(time.Microsecond) // the next minute
	g.refused("idempotency_in_flight", trade(text, "b"))
	if res := g.must(trade(text, "a")); !res.Resumed || res.Record.Key != first.Key {
		t.Fatalf("holder's reserve in the next minute = %+v, want %s resumed", res, first.Key)
	}

	g.pass(10*time.Minute).refused("idempotency_uncertain", trade(text, "b"))
	g.must(commit(first.Key, first.Token, "o1"))
	g.pass(30*time.Second - time.Microsecond)
	if res := g.must(trade(text, "b")); res.Outcome != OutcomeReplayed || res.Record.Key != first.Key {
		t.Fatalf("same trade within the window = %s, want a replay of %s", answerName(res), first.Key)
	}

	g.now += minute - 30_000_000 // another minute, after the window
	second := g.must(trade(text, "c")).Record
	if second.Key == first.Key {
		t.Fatal("the same trade after the window has got the first key again")
	}
	audit(t, g.m)
	g.must(release(second.Key, second.Token))
	if third := g.pass(time.Minute).must(trade(text, "d")).Record; third.Key == second.Key {
		t.Fatal("a released claim binds its fingerprint")
	}

	g.pass(9 * 24 * time.Hour).must(sweep(0)) // removes all but the pending one
	if st := g.m.Stats(g.moment())["default"]; st.Records != 1 {
		t.Fatalf("stats after the sweep = %+v, want only the pending record", st)
	}
	g.refused("idempotency_uncertain", trade(text, "e"))
	audit(t, g.m)

	// The pointer is removed with its record.
	key, ok := g.m.lookUpFingerprint("default", text)
	if !ok {
		t.Fatal("the fingerprint of a pending record is not in the index")
	}
	g.must(commit(key, g.rec(key).Token, "o"))
	g.pass(8 * 24 * time.Hour).must(sweep(0))
	if _, ok := g.m.lookUpFingerprint("default", text); ok {
		t.Fatal("the pointer outlives its record")
	}
	audit(t, g.m)
}

func TestFingerprintWindowEdge(t *testing.T) {
	t.Parallel()
	for off, same := range map[time.Duration]bool{-1: true, 0: false, 1: false} {
		g := newRig(t)
		g.now = t0 - t0%minute + 50_000_000
		r := g.must(trade("trade:x", "a")).Record
		g.must(commit(r.Key, r.Token, "o1"))
		g.pass(30*time.Second + off*time.Microsecond)
		if res := g.must(trade("trade:x", "b")); (res.Record.Key == r.Key) != same {
			t.Errorf("same trade %d µs from the window's end: key = %s; want the first key: %t", off, res.Record.Key, same)
		}
	}
}

// A key that carries its creation time has expired for ever once it may have run.
func TestHorizon(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	ahead := keyBorn(t0.Add(time.Hour), 1) // the clock of its maker is an hour ahead
	r := g.must(reserve(ahead, "a")).Record
	g.must(commit(ahead, r.Token, "o1"))
	g.pass(8*24*time.Hour - time.Microsecond).must(sweep(0))
	g.refused("idempotency_key_expired", reserve(ahead, "b"))
	g.pass(time.Microsecond)
	if res := g.must(sweep(0)); res.Removed != 1 {
		t.Fatalf("sweep at the end of the retention = %+v, want 1 removed", res)
	}
	g.refused("idempotency_key_expired", reserve(ahead, "b"))
	g.refused("idempotency_key_expired", cancel(ahead))
	g.m = restored(t, snapshotOf(t, g.m))
	g.refused("idempotency_key_expired", reserve(ahead, "b"))
	g.refused("idempotency_key_expired", reserve(keyBorn(t0.Add(time.Hour-time.Millisecond), 2), "b"))
	g.must(reserve(keyBorn(t0.Add(time.Hour+time.Millisecond), 3), "b"))
	g.must(reserve(key1, "b")) // carries no creation time
}

func TestBornAhead(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	g.must(reserve(keyBorn(t0.Add(24*time.Hour), 1), "a"))
	for _, d := range []time.Duration{24*time.Hour + time.Millisecond, 200 * 365 * 24 * time.Hour} {
		g.refused("idempotency_key_invalid", reserve(keyBorn(t0.Add(d), 2), "a"))
		g.refused("idempotency_key_invalid", cancel(keyBorn(t0.Add(d), 2)))
	}
	g.refused("idempotency_key_invalid", reserve("ffffffff-ffff-7000-8000-000000000000", "a"))
	g.namespace("default", &fsmpb.PolicyPatch{RetentionUs: proto.Int64(Micros(time.Hour))})
	g.must(reserve(keyBorn(t0.Add(time.Hour), 3), "a"))
	g.refused("idempotency_key_invalid", reserve(keyBorn(t0.Add(time.Hour+time.Millisecond), 4), "a"))

	// Under rerun nothing raises the horizon, and retention 0 is no limit.
	g.namespace("default", &fsmpb.PolicyPatch{Preset: proto.String("gateway")})
	far := keyBorn(t0.Add(48*time.Hour), 5)
	g.must(cancel(far))
	g.pass(5 * time.Minute).must(sweep(0))
	if ns, _ := g.m.Namespace("default"); ns.Horizon != 0 {
		t.Fatal("a sweep under rerun has raised the horizon")
	}
	// A creation time far ahead never raises the horizon that far, whatever the
	// policy has become.
	g.must(cancel(far))
	g.namespace("default", &fsmpb.PolicyPatch{Preset: proto.String("strict")})
	g.pass(5 * time.Minute).must(sweep(0))
	if ns, _ := g.m.Namespace("default"); ns.Horizon != g.now.Add(-5*time.Minute) {
		t.Fatalf("horizon after sweeping a key from the far future = %d µs from now, want its cancellation 5m ago", ns.Horizon-g.now)
	}
}

func TestRandomKeyThatReadsAsUUIDv7(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	random := keyBorn(t0.Add(undatedBeyond+time.Millisecond), 1)
	g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: undatedLevel - 1})
	g.refused("idempotency_key_invalid", reserve(random, "a"))
	g.must(&Command{Op: fsmpb.Op_OP_LEVEL, Level: undatedLevel})
	g.refused("idempotency_key_invalid", reserve(keyBorn(t0.Add(undatedBeyond), 2), "a"))
	g.must(commit(random, g.must(reserve(random, "a")).Record.Token, "o1"))
	g.pass(9 * 24 * time.Hour).must(sweep(0))
	if ns, _ := g.m.Namespace("default"); ns.Horizon != t0 {
		t.Errorf("after sweeping an undated key, the horizon is %v after its claim, want 0s", ns.Horizon.Sub(t0))
	}
}

// The removal of a cancelled key raises the horizon, unless all three say rerun:
// the claim that was released, the policy at the cancellation, and the present one.
func TestHorizonOfCancelled(t *testing.T) {
	t.Parallel()
	for i := range 8 {
		claim, cancelled, today := i&1 != 0, i&2 != 0, i&4 != 0
		g := newRig(t)
		k := keyBorn(t0, 1)
		set := func(rerun bool) { g.namespace("default", &fsmpb.PolicyPatch{RerunOnExpired: &rerun}) }
		set(claim)
		g.must(release(k, g.must(reserve(k, "a")).Record.Token))
		set(cancelled)
		g.must(cancel(k))
		set(today)
		if res := g.pass(8 * 24 * time.Hour).must(sweep(0)); res.Removed != 1 {
			t.Fatalf("sweep of a cancelled key after its retention = %+v, want 1 removed", res)
		}
		if ns, _ := g.m.Namespace("default"); (ns.Horizon == 0) != (claim && cancelled && today) {
			t.Errorf("rerun at the claim %v, at the cancellation %v, now %v: horizon = %d, want 0 only with all three", claim, cancelled, today, ns.Horizon)
		}
	}
}

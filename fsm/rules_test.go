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

func TestRule_DeletedNamespaceNameCannotBeReused(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("team", nil)
	tm.mustApply(&Command{Op: fsmpb.Op_OP_NAMESPACE_DELETE, Namespace: "team", AttemptId: "d1"})
	tm.mustRefuse("namespace_retired", &Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "team", AttemptId: "p2"})
	tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
	tm.mustRefuse("namespace_retired", &Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "team", AttemptId: "p3"})
	if len(tm.m.Namespaces()) != 1 {
		t.Fatal("a retired namespace is listed")
	}
}

func TestRule_FencingTokensOnlyRise(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	last := uint64(0)
	next := func(key, attempt string) *Record {
		t.Helper()
		r := tm.mustApply(reserveCmd(key, attempt)).Record
		if r.Token <= last || r.Token < uint64(tm.now) {
			t.Fatalf("fencing token = %d, want it above the last one, %d, and at least the log time %d",
				r.Token, last, tm.now)
		}
		last = r.Token
		return r
	}

	r := next(key1, "a")
	tm.mustApply(releaseCmd(key1, r.Token))
	old := snapshotOf(t, tm.m)
	r = next(key1, "b") // in the same microsecond
	tm.mustApply(releaseCmd(key1, r.Token))
	tm.advanceClock(24 * time.Hour).mustApply(sweepCmd(0))
	next(key1, "c") // after the sweep
	tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
	next("order-00000002", "d") // after a restart

	tm.m = loadSnapshot(t, old)
	tm.m.FenceRestore(tm.now, "c2", false) // a backup from before all that
	next("order-00000003", "e")
	if tm.m.LastToken() < uint64(tm.now.Add(time.Hour)) {
		t.Fatal("a restore does not move tokens ahead of the log time that was lost")
	}
}

func TestRule_TTLCountsFromTheSettlement(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	c := reserveCmd(key1, "a")
	c.TtlUs = Micros(time.Hour)
	r := tm.mustApply(c).Record
	if r.ExpiresAt != 0 || r.RetainedUntil != 0 {
		t.Fatal("a pending claim has a ttl")
	}
	tm.advanceClock(48 * time.Hour) // longer than the ttl: it can still be settled, and is still replayed
	r = tm.mustApply(commitCmd(key1, r.Token, "o1")).Record
	if r.ExpiresAt != tm.now.Add(time.Hour) || r.RetainedUntil != tm.now.Add(time.Hour+7*24*time.Hour) {
		t.Fatalf("late commit: expires at %d, retained until %d; want ttl and retention counted from the commit at %d",
			r.ExpiresAt, r.RetainedUntil, tm.now)
	}
	tm.advanceClock(time.Hour - time.Microsecond)
	if res := tm.mustApply(reserveCmd(key1, "b")); res.Outcome != OutcomeReplayed {
		t.Fatal("not replayed until the ttl's end")
	}
	tm.advanceClock(time.Microsecond).mustRefuse("idempotency_key_expired", reserveCmd(key1, "b"))
}

// Both the policy of the claim and the present one must say rerun.
func TestRule_ExpiredKeyRerunsOnlyIfOldAndNewPolicyAllow(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ then, today, granted bool }{
		{true, true, true}, {true, false, false}, {false, true, false}, {false, false, false},
	} {
		tm := newTestMachine(t)
		tm.putNamespace("default", &fsmpb.PolicyPatch{RerunOnExpired: &c.then})
		reserveAndSettle(tm, key1, fsmpb.Op_OP_COMMIT)
		tm.putNamespace("default", &fsmpb.PolicyPatch{RerunOnExpired: &c.today})
		tm.advanceClock(24 * time.Hour)
		res := tm.apply(reserveCmd(key1, "b"))
		if (res.Outcome == OutcomeReserved) != c.granted {
			t.Errorf("reserve of an expired key, rerun at the claim %v and now %v: result = %s, "+
				"want a grant only with both", c.then, c.today, resultName(res))
		}
		if p := res.Record.Previous; c.granted &&
			(p == nil || p.Ended != "expired" || p.Attempt != 1 || res.Record.CreatedAt != tm.now || res.Record.HasResponse) {
			t.Errorf("rerun of an expired key = %+v, want a new record without a response, after the expired attempt 1",
				res.Record)
		}
	}
}

func TestRule_TakeoverNeedsRerunInOldAndNewPolicy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ then, today, granted bool }{
		{true, true, true}, {true, false, false}, {false, true, false}, {false, false, false},
	} {
		tm := newTestMachine(t)
		tm.putNamespace("default", &fsmpb.PolicyPatch{RerunOnLeaseExpiry: &c.then})
		first := reserveCmd(key1, "a")
		first.CorrelationId = "corr"
		old := tm.mustApply(first).Record
		tm.putNamespace("default", &fsmpb.PolicyPatch{RerunOnLeaseExpiry: &c.today})
		tm.advanceClock(leaseWithMargin-time.Microsecond).mustRefuse("idempotency_in_flight", reserveCmd(key1, "b"))
		tm.advanceClock(time.Microsecond)
		res := tm.apply(reserveCmd(key1, "b"))
		if !c.granted {
			if res.Code != "idempotency_uncertain" {
				t.Errorf("reserve after the lease, rerun at the claim %v and now %v: result = %s, want uncertain",
					c.then, c.today, resultName(res))
			}
			continue
		}
		want := PreviousAttempt{1, "lapsed", old.ClaimedAt, old.LeaseExpiresAt, "corr"}
		if p := res.Record.Previous; p == nil || *p != want || res.Record.CreatedAt != t0 {
			t.Errorf("previous %+v, want %+v", p, want)
		}
	}
}

func TestRule_OtherRequestConflictsEvenForTheSameAttempt(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(reserveCmd(key1, "a"))
	c := reserveCmd(key1, "a")
	c.RequestDigest = digestB
	tm.mustRefuse("idempotency_key_conflict", c)
	tm.mustApply(releaseCmd(key1, tm.mustGetRecord(key1).Token))
	c.AttemptId = "b"
	tm.mustRefuse("idempotency_key_conflict", c)
}

func TestRule_ReleasedAttemptCannotReserveAgain(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.mustApply(releaseCmd(key1, r.Token))
	tm.mustRefuse("idempotency_attempt_spent", reserveCmd(key1, "a"))
	res := tm.mustApply(reserveCmd(key1, "b"))
	if p := res.Record.Previous; p == nil || p.Ended != "released" || res.Record.Attempt != 2 {
		t.Fatalf("claim after a release = %+v, want attempt 2, the previous one released", res.Record)
	}
	tm.advanceClock(leaseWithMargin).mustApply(resolveCmd(key1, res.Record.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
	tm.mustRefuse("idempotency_attempt_spent", reserveCmd(key1, "b"))
	if p := tm.mustApply(reserveCmd(key1, "c")).Record.Previous; p.Ended != "not_applied" || p.Attempt != 2 {
		t.Fatalf("previous attempt = %+v, want attempt 2, ended as not_applied", p)
	}
}

// If an attempt may have run, and the one that took over releases the key, the next
// one must still learn of the first.
func TestRule_LapsedAttemptIsStillReportedAfterARelease(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	tm.mustApply(reserveCmd(key1, "a"))
	tm.advanceClock(leaseWithMargin + time.Second)
	for _, id := range []string{"b", "c"} {
		r := tm.mustApply(reserveCmd(key1, id)).Record
		if p := r.Previous; p == nil || p.Ended != "lapsed" || p.Attempt != 1 {
			t.Fatalf("claim of %s: previous attempt = %+v, want the lapsed attempt 1", id, p)
		}
		tm.mustApply(releaseCmd(key1, r.Token))
	}
	r := tm.mustApply(reserveCmd(key1, "d")).Record
	tm.advanceClock(leaseWithMargin + time.Second)
	if p := tm.mustApply(reserveCmd(key1, "e")).Record.Previous; p.Ended != "lapsed" || p.Attempt != r.Attempt {
		t.Fatalf("claim of e: previous attempt = %+v, want the lapsed attempt %d", p, r.Attempt)
	}
}

// Repeats are answered before expectedVersion is checked.
func TestRule_RepeatSucceedsDespiteAStaleExpectedVersion(t *testing.T) {
	t.Parallel()
	at := func(c *Command, version uint64) *Command { c.ExpectedVersion = version; return c }
	for name, call := range map[string]func(uint64) *Command{
		"commit":  func(tok uint64) *Command { return commitCmd(key1, tok, "o1") },
		"fail":    func(tok uint64) *Command { return failCmd(key1, tok, "o1") },
		"release": func(tok uint64) *Command { return releaseCmd(key1, tok) },
	} {
		tm := newTestMachine(t)
		r := tm.mustApply(reserveCmd(key1, "a")).Record
		before := tm.m.sum
		res := tm.mustRefuse("idempotency_stale_version", at(call(r.Token), 7))
		if res.Detail != "expectedVersion is 7, the stored version is 1" || !cmp.Equal(res.Record, r) ||
			tm.m.sum != before {
			t.Errorf("%s with a stale version = %+v, want both versions named and the record unchanged", name, res)
		}
		tm.mustApply(at(call(r.Token), 1))
		if res := tm.mustApply(at(call(r.Token), 1)); res.Changed {
			t.Errorf("a repeated %s has changed the record", name)
		}
	}

	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.mustRefuse("idempotency_stale_version", at(extendCmd(key1, r.Token), 9))
	tm.advanceClock(time.Minute).mustRefuse("idempotency_stale_version",
		at(resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED), 9))
	tm.mustApply(at(resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED), 1))
	tm.mustApply(at(resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_FAILED), 1))

	r = tm.mustApply(reserveCmd("order-00000002", "a")).Record
	tm.mustApply(releaseCmd(r.Key, r.Token))
	tm.mustRefuse("idempotency_stale_version", at(cancelCmd(r.Key), 1))
	tm.mustApply(at(cancelCmd(r.Key), 2))
	tm.mustApply(at(cancelCmd(r.Key), 2))
}

// A holder whose lease has ended can go on, as long as nobody has replaced it.
func TestRule_HolderMayExtendOrResumeAfterItsLease(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.advanceClock(time.Hour)
	res := tm.mustApply(extendCmd(key1, r.Token))
	if res.LeaseRemaining != 30*time.Second || res.Record.LeaseExpiresAt != tm.now.Add(30*time.Second) {
		t.Fatalf("extend after the lease has ended = %+v, want a new lease of 30s", res)
	}
	if status, _, _ := tm.m.ViewStatus(res.Record, tm.logAndLeaseTime()); status != "pending" {
		t.Fatalf("status after a late extend = %s, want pending", status)
	}
	res = tm.advanceClock(time.Hour).mustApply(reserveCmd(key1, "a"))
	if !res.Resumed || res.LeaseRemaining != 30*time.Second || res.Record.Token != r.Token {
		t.Fatalf("holder's reserve after its lease = %+v, want it resumed for 30s with the same fencing token", res)
	}
}

// If the work was done, the record must say so, whatever was said of the claim
// since.
func TestRule_LateCommitOverridesAReleaseOrCancel(t *testing.T) {
	t.Parallel()
	for name, endClaim := range map[string]func(tm *testMachine, r *Record){
		"released": func(tm *testMachine, r *Record) { tm.mustApply(releaseCmd(key1, r.Token)) },
		"not_applied": func(tm *testMachine, r *Record) {
			tm.advanceClock(time.Minute).mustApply(resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
		},
		"cancelled": func(tm *testMachine, r *Record) {
			tm.mustApply(releaseCmd(key1, r.Token))
			tm.mustApply(cancelCmd(key1))
		},
	} {
		tm := newTestMachine(t)
		r := tm.mustApply(reserveCmd(key1, "a")).Record
		endClaim(tm, r)
		n := tm.mustApply(commitCmd(key1, r.Token, "o1")).Record
		if n.Status != Committed || n.NotApplied || !n.HasResponse {
			t.Errorf("commit of a %s key: record = %+v, want it committed with its response", name, n)
		}
		if res := tm.mustApply(reserveCmd(key1, "b")); res.Outcome != OutcomeReplayed {
			t.Errorf("reserve after the commit of a %s key = %s, want replayed", name, resultName(res))
		}
		assertIndexesAndCountsConsistent(t, tm.m)
	}
}

// A verdict on one attempt must not apply to its successor.
func TestRule_ResolveOfAnEarlierAttemptIsRefused(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	judged := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.advanceClock(time.Minute)
	next := tm.mustApply(reserveCmd(key1, "b")).Record
	tm.advanceClock(time.Minute)
	for _, v := range []fsmpb.Verdict{1, 2, 3} {
		tm.mustRefuse("idempotency_stale_token", resolveCmd(key1, judged.Token, v))
	}
	if !cmp.Equal(tm.mustGetRecord(key1), next) {
		t.Fatal("a resolve of the earlier attempt has changed its successor's record")
	}
}

// Log time comes from the log, and never goes back.
func TestRule_LogTimeNeverGoesBack(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(reserveCmd(key1, "a"))
	tm.advanceClock(-time.Hour).mustRefuse("idempotency_in_flight", reserveCmd(key1, "b"))
	if tm.m.Now() != t0 {
		t.Fatalf("log time after an entry with an earlier time = %d, want still %d", tm.m.Now(), t0)
	}
	tm.m.Apply(99, &Entry{TimeUs: 1 << 62})
	if tm.m.Now() != maxTime {
		t.Fatal("the time of an entry is not limited to maxTime")
	}
}

func TestRule_UncertainRecordIsNeverSwept(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.mustApply(reserveCmd(key1, "a"))
	tm.putNamespace("default", rerunPolicy()) // does not change the existing claim
	tm.mustApply(reserveCmd("order-00000002", "a"))
	tm.putNamespace("default", noRerunPolicy()) // does not change it either
	tm.advanceClock(20 * 365 * 24 * time.Hour)
	if res := tm.mustApply(sweepCmd(0)); res.Removed != 0 || res.More {
		t.Fatalf("sweep of uncertain records after 20 years = %+v, want none removed or due", res)
	}
	tm.mustRefuse("idempotency_uncertain", reserveCmd(key1, "b"))
	tm.mustRefuse("idempotency_uncertain", reserveCmd("order-00000002", "b"))
	if st := tm.m.StatsByNamespace(tm.logAndLeaseTime())["default"]; st.Uncertain != 2 ||
		st.OldestUncertain != t0.Add(30*time.Second) {
		t.Fatalf("stats = %+v, want 2 records, uncertain since the end of their lease", st)
	}
	tm.putNamespace("default", rerunPolicy())
	if res := tm.mustApply(sweepCmd(0)); res.Removed != 1 {
		t.Fatalf("sweep under rerun = %+v, want only the claim that was made under rerun removed", res)
	}
	tm.mustGetRecord(key1)
	assertIndexesAndCountsConsistent(t, tm.m)
}

// Memory answers only what can never change, and otherwise leaves it to the log.
func TestRule_OnlyImmutableOutcomesAreReplayedLocally(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	ask := func(now Time) bool { _, ok := tm.m.Replay(reserveCmd(key1, "b"), now); return ok }
	reserveAndSettle(tm, key1, fsmpb.Op_OP_COMMIT)
	r := tm.mustGetRecord(key1)
	if !ask(tm.now) || !ask(r.ExpiresAt-1) || ask(r.ExpiresAt) || ask(r.ExpiresAt+1) {
		t.Fatal("replays from memory do not end exactly with the ttl")
	}

	for name, f := range map[string]func(*Command){
		"digest":      func(c *Command) { c.RequestDigest = digestB },
		"operation":   func(c *Command) { c.Operation = "x" },
		"key":         func(c *Command) { c.Key = "order-00000009" },
		"namespace":   func(c *Command) { c.Namespace = "x" },
		"fingerprint": func(c *Command) { c.Fingerprint = "trade:x" },
		"op":          func(c *Command) { c.Op = fsmpb.Op_OP_CANCEL },
		"late":        func(c *Command) { c.NotAfterUs = 1 },
	} {
		c := reserveCmd(key1, "b")
		f(c)
		if res, ok := tm.m.Replay(c, tm.now); ok {
			t.Errorf("command that differs in %s: result from memory = %s, want it left to the log",
				name, resultName(res))
		}
	}

	tm.putNamespace("default", &fsmpb.PolicyPatch{RejectDuplicates: proto.Bool(true)})
	if res, ok := tm.m.Replay(reserveCmd(key1, "b"), tm.now); !ok || res.Code != "idempotency_duplicate" ||
		!cmp.Equal(res.Record, r) {
		t.Errorf("duplicate from memory under RejectDuplicates = %+v, want idempotency_duplicate with the record", res)
	}

	tm.putNamespace("default", rerunPolicy()) // a claim made under reject stays immutable
	if !ask(tm.now) {
		t.Error("a later rerun policy stops the replay from memory of a key that was claimed under reject")
	}
	tm.advanceClock(24*time.Hour + 7*24*time.Hour).mustApply(sweepCmd(0))
	reserveAndSettle(tm, key1, fsmpb.Op_OP_COMMIT)
	if ask(tm.now) {
		t.Error("a record that a rerun may replace was replayed from memory")
	}
	tm.putNamespace("default", noRerunPolicy())
	if ask(tm.now) {
		t.Error("a record that was claimed under rerun was replayed from memory")
	}

	tm.mustApply(putNamespaceCmd("team", "c1", nil))
	c := reserveCmd(key1, "a")
	c.Namespace = "team"
	done := commitCmd(key1, tm.mustApply(c).Record.Token, "o1")
	done.Namespace = "team"
	tm.mustApply(done)
	if _, ok := tm.m.Replay(c, tm.now); !ok {
		t.Error("a key of another namespace was not replayed from memory")
	}
	tm.mustApply(deleteNamespaceCmd("team", "d1", true))
	if _, ok := tm.m.Replay(c, tm.now); ok {
		t.Error("a key of a deleted namespace was replayed from memory")
	}
}

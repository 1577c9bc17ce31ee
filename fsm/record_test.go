package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

// An attempt that released the key, or lost it, is never granted it again, however
// many attempts came after it. A delayed copy of the first of three attempts once ran.
func TestM_SpentAttempts(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	tm.putNamespace("default", rerunPolicy())
	endings := []func(r *Record){
		func(r *Record) { tm.mustApply(releaseCmd(key1, r.Token)) },
		func(r *Record) { tm.advance(time.Minute) }, // taken over
		func(r *Record) {
			tm.advance(time.Minute).mustApply(resolveCmd(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED))
		},
		func(r *Record) { tm.mustApply(commitCmd(key1, r.Token, "o1")); tm.advance(24 * time.Hour) }, // replaced after its ttl
	}
	for i := range 3 * len(endings) {
		endings[i%len(endings)](tm.mustApply(reserveCmd(key1, fmt.Sprint("attempt", i))).Record)
		for old := max(0, i-maxSpentAttempts+1); old <= i; old++ {
			c := reserveCmd(key1, fmt.Sprint("attempt", old))
			if old == i && i%len(endings) != 0 && i%len(endings) != 2 {
				continue // the last one still has the claim, or has the outcome
			}
			tm.mustRefuse("idempotency_attempt_spent", c)
		}
		if i%5 == 0 {
			tm.m = loadSnapshot(t, snapshotOf(t, tm.m))
		}
	}
	// While another attempt holds the key, a spent one does not wait for it either.
	tm.mustApply(reserveCmd(key1, "holder"))
	tm.mustRefuse("idempotency_attempt_spent", reserveCmd(key1, "attempt11"))
	assertConsistent(t, tm.m)
}

// A key that was released with unbound accepts another request: a caller who was
// refused does not block the key for its owner.
func TestUnboundRelease(t *testing.T) {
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

// Credentials decide who may see an outcome, and nothing else.
func TestM_OtherCredentials(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	by := func(attempt, credentials string) *Command {
		c := reserveCmd(key1, attempt)
		c.CredentialDigest = credentials
		return c
	}
	r := tm.mustApply(by("a", "alice")).Record
	tm.mustRefuse("idempotency_in_flight", by("b", "bob"))
	tm.mustApply(releaseCmd(key1, r.Token))
	r = tm.mustApply(by("c", "alice, later")).Record // a caller with a refreshed token can still run the key
	tm.mustApply(commitCmd(key1, r.Token, "o1"))
	for _, credentials := range []string{"alice", "bob", ""} {
		if res := tm.mustRefuse("idempotency_other_credentials", by("d", credentials)); res.Changed {
			t.Fatal("a reserve that was refused for its credentials reports a change")
		}
		if _, local := tm.m.Replay(by("d", credentials), tm.now); local {
			t.Fatal("a reserve with other credentials was decided from memory, want it left to the log")
		}
	}
	if _, local := tm.m.Replay(by("d", "alice, later"), tm.now); !local {
		t.Fatal("a duplicate with the same credentials was not replayed from memory")
	}
	if res := tm.mustApply(by("d", "alice, later")); res.Outcome != OutcomeReplayed {
		t.Fatalf("duplicate with the same credentials = %+v, want replayed", res)
	}
}

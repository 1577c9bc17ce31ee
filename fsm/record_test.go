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
	g := newRig(t)
	g.namespace("default", rerunBoth())
	give := []func(r *Record){
		func(r *Record) { g.must(release(key1, r.Token)) },
		func(r *Record) { g.pass(time.Minute) }, // taken over
		func(r *Record) { g.pass(time.Minute).must(resolve(key1, r.Token, fsmpb.Verdict_VERDICT_NOT_APPLIED)) },
		func(r *Record) { g.must(commit(key1, r.Token, "o1")); g.pass(24 * time.Hour) }, // replaced after its ttl
	}
	for i := range 3 * len(give) {
		give[i%len(give)](g.must(reserve(key1, fmt.Sprint("attempt", i))).Record)
		for old := max(0, i-maxSpentAttempts+1); old <= i; old++ {
			c := reserve(key1, fmt.Sprint("attempt", old))
			if old == i && i%len(give) != 0 && i%len(give) != 2 {
				continue // the last one still has the claim, or has the outcome
			}
			g.refused("idempotency_attempt_spent", c)
		}
		if i%5 == 0 {
			g.m = restored(t, snapshotOf(t, g.m))
		}
	}
	// While another attempt holds the key, a spent one does not wait for it either.
	g.must(reserve(key1, "holder"))
	g.refused("idempotency_attempt_spent", reserve(key1, "attempt11"))
	audit(t, g.m)
}

// A key that was released with unbound accepts another request: a caller who was
// refused does not block the key for its owner.
func TestUnboundRelease(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	other := func(attempt string) *Command {
		c := reserve(key1, attempt)
		c.RequestDigest, c.Operation = bHash, "refund"
		return c
	}
	r := g.must(reserve(key1, "a")).Record
	g.must(release(key1, r.Token))
	g.refused("idempotency_key_conflict", other("b"))
	r = g.must(reserve(key1, "b")).Record
	c := release(key1, r.Token)
	c.Unbound = true
	g.must(c)
	r = g.must(other("c")).Record
	if r.RequestDigest != bHash || r.Attempt != 3 || r.Unbound {
		t.Fatalf("claim after an unbound release = %+v, want attempt 3, bound to the new request", r)
	}
	g.refused("idempotency_key_conflict", reserve(key1, "d"))
}

// Credentials decide who may see an outcome, and nothing else.
func TestM_OtherCredentials(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	by := func(attempt, credentials string) *Command {
		c := reserve(key1, attempt)
		c.CredentialDigest = credentials
		return c
	}
	r := g.must(by("a", "alice")).Record
	g.refused("idempotency_in_flight", by("b", "bob"))
	g.must(release(key1, r.Token))
	r = g.must(by("c", "alice, later")).Record // a caller with a refreshed token can still run the key
	g.must(commit(key1, r.Token, "o1"))
	for _, credentials := range []string{"alice", "bob", ""} {
		if res := g.refused("idempotency_other_credentials", by("d", credentials)); res.Changed {
			t.Fatal("a reserve that was refused for its credentials reports a change")
		}
		if _, local := g.m.Replay(by("d", credentials), g.now); local {
			t.Fatal("a reserve with other credentials was decided from memory, want it left to the log")
		}
	}
	if _, local := g.m.Replay(by("d", "alice, later"), g.now); !local {
		t.Fatal("a duplicate with the same credentials was not replayed from memory")
	}
	if res := g.must(by("d", "alice, later")); res.Outcome != OutcomeReplayed {
		t.Fatalf("duplicate with the same credentials = %+v, want replayed", res)
	}
}

package client_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
)

// The lease counts from when the call was sent, by the client's own clock. The absolute
// times in the response come from a clock that is wrong by years (lease in
// docs/reference/semantics.md, section 1).
func TestLeaseCountsFromSending(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(sentRequest, int) netFault { return netFault{responseDelay: 4 * time.Second} }
		c := newClient(t, nw)

		start := time.Now()
		claim := mustReserve(t, c, key)
		if got := claim.Lease.Deadline().Sub(start); got != 30*time.Second {
			t.Errorf("the lease ends %s after the call was sent, want 30s", got)
		}
		if got := claim.Lease.Remaining(); got != 26*time.Second {
			t.Errorf("%s of the lease are left after a response that took 4s, want 26s", got)
		}
		if claim.Lease.Length() != 30*time.Second {
			t.Errorf("the lease's length is %s, want 30s", claim.Lease.Length())
		}

		time.Sleep(20*time.Second - time.Millisecond)
		if !claim.Lease.MayStart() {
			t.Error("MayStart is false just before 80 percent of the lease, want true")
		}
		time.Sleep(time.Millisecond)
		if claim.Lease.MayStart() {
			t.Error("MayStart is true at 80 percent of the lease, want false")
		}

		sent := time.Now()
		ext, err := c.Extend(t.Context(), client.ExtendRequest{Key: key, Token: claim.Token, Lease: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		if got := ext.Lease.Deadline().Sub(sent); got != time.Minute {
			t.Errorf("the renewed lease ends %s after the call was sent, want 1m", got)
		}
	})
}

// If the first response to a claim was lost, the lease counts from the try that got
// a response, because the node renewed the lease after that try was sent.
func TestLeaseAfterALostReply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(_ sentRequest, nth int) netFault {
			return netFault{responseDelay: 2 * time.Second, responseLost: nth == 1}
		}
		start := time.Now()
		claim := mustReserve(t, newClient(t, nw), key)
		if got := claim.Lease.Deadline().Sub(start); got != 32*time.Second {
			t.Errorf("the lease ends %s after the first try, want 32s, counted from the second try", got)
		}
		if end := mc.storedRecord(t, key).LeaseExpiresAt; mc.now().Time.Std().Add(claim.Lease.Remaining()).After(end.Std()) {
			t.Error("the client holds the lease for longer than the cluster")
		}
	})
}

// A wait that is longer than a node allows is split, and ends with the outcome of the
// first attempt.
func TestWaitInParts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		res, err := c.Reserve(t.Context(), client.ReserveRequest{Key: key, Lease: 10 * time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			time.Sleep(90 * time.Second)
			if _, err := c.Commit(t.Context(), client.CommitRequest{Key: key, Token: res.Claim.Token, Response: "done"}); err != nil {
				t.Error(err)
			}
		}()

		start := time.Now()
		got, err := c.Reserve(t.Context(), client.ReserveRequest{Key: key, Wait: 3 * time.Minute})
		synctest.Wait() // until the commit has its response, too
		if err != nil || got.Outcome != client.Replayed || string(got.Record.Response) != `"done"` {
			t.Fatalf("reserve with a long wait = %+v, %v; want a replay of \"done\"", got, err)
		}
		if took := time.Since(start); took != 90*time.Second {
			t.Errorf("the waiting reserve returned after %s, want 90s, at the commit", took)
		}

		calls := nw.sentCalls("reserve")
		if len(calls) != 6 { // the claim, four waits of 20 s, and the one that got the outcome
			t.Errorf("the client sent %d reserves, want 6: the claim and five parts of the wait", len(calls))
		}
		for _, s := range calls[2:] {
			if s.bodyField(t, "attemptId") != calls[1].bodyField(t, "attemptId") {
				t.Error("a later part of the wait has another attemptId than the first")
			}
		}
	})
}

// When the wait has passed, the call returns in_flight, also within the budget of the
// context.
func TestWaitIsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		mustReserve(t, c, key)
		start := time.Now()
		_, err := c.Reserve(t.Context(), client.ReserveRequest{Key: key, Wait: 7 * time.Second})
		assertErrorIs(t, err, client.ErrInFlight)
		if took := time.Since(start); took != 7*time.Second {
			t.Errorf("reserve of a held key waited %s, want 7s", took)
		}
		if p := mustAPIError(t, err); p.RetryAfter == 0 || p.Record == nil || p.AttemptID == "" {
			t.Errorf("the refusal after the wait is %+v, want a RetryAfter, a record and an attempt id", p)
		}
		ctx, cancel := contextWithTimeout(t, 4*time.Second)
		defer cancel()
		_, err = c.Reserve(ctx, client.ReserveRequest{Key: key, Wait: 7 * time.Second})
		assertErrorIs(t, err, client.ErrInFlight)
	})
}

// If a node disappears while a call waits there, only a part of the wait is lost.
func TestWaitAtANodeThatVanishes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		claim := mustReserve(t, c, key)
		nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{silent: s.host == "n1" && s.op == "reserve"} }
		go func() {
			time.Sleep(2 * time.Second)
			if _, err := newClient(t, &fakeNetwork{nodes: nw.nodes}).Commit(t.Context(),
				client.CommitRequest{Key: key, Token: claim.Token}); err != nil {
				t.Error(err)
			}
		}()
		got, err := c.Reserve(t.Context(), client.ReserveRequest{Key: key, Wait: 40 * time.Second})
		synctest.Wait() // until the commit has its response, too
		if err != nil || got.Outcome != client.Replayed {
			t.Errorf("reserve that waits at a silent node = %+v, %v; want a replay from another node", got, err)
		}
	})
}

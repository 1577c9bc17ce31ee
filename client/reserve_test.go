package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
)

// Only callers with the credentials of the first call get the outcome. Credentials
// never decide who may execute.
func TestCallerWithOtherCredentialsGetsNoReplay(t *testing.T) {
	t.Parallel()
	_, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	alice, bob := payCall, payCall
	alice.CredentialHash, bob.CredentialHash = "aaaa", "bbbb"
	if _, err := client.Do(t.Context(), c, alice, func(context.Context, client.Attempt) (int, error) { return 1, nil }); err != nil {
		t.Fatal(err)
	}
	_, err := client.Do(t.Context(), c, bob, workThatMustNotRun(t))
	assertErrorIs(t, err, client.ErrOtherCredentials)
	if p := mustAPIError(t, err); p.Record != nil {
		t.Errorf("a caller with other credentials got the record %+v, want none", p.Record)
	}
}

// When the caller rule has changed, a key that was formed by the old rule is refused,
// and work that was done under the former name is not repeated.
func TestFormerKeyIsReplayedAfterTheCallerRuleChanges(t *testing.T) {
	t.Parallel()
	mc, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	nw.setPolicy(t, "default", `{"caller":"header:X-Old"}`)
	epoch := func() uint32 {
		ns, err := c.GetNamespace(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return ns.CallerEpoch
	}
	old := client.Call{Key: "formed-by-the-old-rule", CallerEpoch: epoch(), KeyBorn: time.Now().Add(clockOffset)}
	if _, err := client.Do(t.Context(), c, old, func(context.Context, client.Attempt) (int, error) { return 7, nil }); err != nil {
		t.Fatal(err)
	}
	if born := mc.storedRecord(t, old.Key).KeyBorn.Std(); !born.Equal(old.KeyBorn.Truncate(time.Millisecond)) {
		t.Errorf("the record's KeyBorn is %s, want %s", born, old.KeyBorn)
	}
	nw.setPolicy(t, "default", `{"caller":"header:X-New"}`)
	_, err := client.Do(t.Context(), c, old, workThatMustNotRun(t))
	assertErrorIs(t, err, client.ErrCallerChanged)
	today := client.Call{Key: "formed-by-the-new-rule", CallerEpoch: epoch(), FormerKeys: []string{old.Key}}
	out, err := client.Do(t.Context(), c, today, func(context.Context, client.Attempt) (int, error) { return 0, errConnReset })
	if err != nil || out.Value != 7 || !out.Replayed || out.Record.Key != old.Key {
		t.Errorf("Do with a former key = %+v, %v; want 7, replayed from the former key's record", out, err)
	}
}

// A 2xx response that does not grant this key to this attempt starts no run.
func TestReserveRejectsMismatchedOrIncompleteGrants(t *testing.T) {
	t.Parallel()
	for name, body := range map[string]string{
		"another attempt": `{"outcome":"reserved","token":"7","attemptId":"another-attempt-0001","attempt":1,"leaseRemaining":"30s","record":{"key":"order-0001"}}`,
		"another key":     `{"outcome":"reserved","token":"7","attemptId":"this-attempt-000001","attempt":1,"leaseRemaining":"30s","record":{"key":"order-0002"}}`,
		"no token":        `{"outcome":"reserved","attemptId":"this-attempt-000001","attempt":1,"leaseRemaining":"30s","record":{"key":"order-0001"}}`,
		"no lease":        `{"outcome":"reserved","token":"7","attemptId":"this-attempt-000001","attempt":1,"record":{"key":"order-0001"}}`,
		"another outcome": `{"outcome":"committed","token":"7","attemptId":"this-attempt-000001","attempt":1,"leaseRemaining":"30s","record":{"key":"order-0001"}}`,
		"empty replay":    `{"outcome":"replayed","record":{"key":"order-0001","status":"pending"}}`,
		"cut":             `{"outcome":"reserved","token":"7","attemptId":"this-attempt-000001"`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, nw := newClusterAndNetwork()
			nw.faultFor = func(sentRequest, int) netFault { return netFault{status: 201, body: body} }
			res, err := newClient(t, nw).Reserve(t.Context(), client.ReserveRequest{Key: key, AttemptID: "this-attempt-000001"})
			assertErrorIs(t, err, client.ErrUnavailable)
			if res != nil || len(nw.sentCalls("")) != 3 {
				t.Errorf("reserve with an invalid grant = %+v after %d requests, want nil after 3",
					res, len(nw.sentCalls("")))
			}
		})
	}
}

// A wait that is longer than a node allows is split, and ends with the outcome of the
// first attempt.
func TestLongWaitIsSplitIntoSeveralReserves(t *testing.T) {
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
			t.Fatalf("the client sent %d reserves, want 6: the claim and five parts of the wait", len(calls))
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
func TestReserveReturnsInFlightWhenItsWaitEnds(t *testing.T) {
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
func TestWaitingReserveFailsOverFromASilentNode(t *testing.T) {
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

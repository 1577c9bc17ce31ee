package client_test

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// TestB37: the response to a reserve is lost after it was applied. Repeating it with the
// same attemptId returns the same claim.
func TestB37_ReserveResumesItsClaimAfterALostResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(_ sentRequest, nth int) netFault { return netFault{responseLost: nth < 3} }
		claim := mustReserve(t, newClient(t, nw), key)
		if !claim.Resumed || claim.Attempt != 1 {
			t.Errorf("reserve after two lost responses: resumed = %v, attempt = %d; want attempt 1 resumed",
				claim.Resumed, claim.Attempt)
		}
		for _, s := range nw.sentCalls("reserve") {
			if s.bodyField(t, "attemptId") != claim.AttemptID {
				t.Error("a retry of the reserve has another attemptId than the claim")
			}
		}
		if got := idem.FormatToken(mc.storedRecord(t, key).Token); got != claim.Token {
			t.Errorf("the resumed claim has the fencing token %s, want the record's %s", claim.Token, got)
		}
	})
}

// TestB37: the response to a commit is lost after it was applied. Repeating it with the
// same token settles nothing again, and is successful.
func TestB37_CommitSettlesOnceAfterALostResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		claim := mustReserve(t, c, key)
		nw.faultFor = func(_ sentRequest, nth int) netFault { return netFault{responseLost: nth == 2} }
		s, err := c.Commit(t.Context(), client.CommitRequest{Key: key, Token: claim.Token, Response: map[string]int{"paid": 10}})
		if err != nil {
			t.Fatal(err)
		}
		if s.Outcome != "committed" || !s.Repeated || string(s.Record.Response) != `{"paid":10}` {
			t.Errorf("commit after a lost response = %+v, want committed and repeated, with the response", s)
		}
		if v := mc.storedRecord(t, key).Version; v != 2 {
			t.Errorf("the repeated commit settled the key again: version = %d, want 2", v)
		}
	})
}

// If the response to a release is lost and another attempt has claimed the key when it is
// repeated, the release was successful. TestB46: any other release with an old token is
// refused, and the new claim remains.
func TestB46_RepeatedReleaseLeavesANewerClaimAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		c := newClient(t, nw)
		claim := mustReserve(t, c, key)
		other := newClient(t, &fakeNetwork{nodes: nw.nodes})
		nw.faultFor = func(s sentRequest, nth int) netFault {
			if nth == 3 {
				mustReserve(t, other, key)
			}
			return netFault{responseLost: nth == 2}
		}
		if _, err := c.Release(t.Context(), client.ReleaseRequest{Key: key, Token: claim.Token}); err != nil {
			t.Errorf("a release that was repeated after another attempt's claim failed: %v", err)
		}
		_, err := c.Release(t.Context(), client.ReleaseRequest{Key: key, Token: claim.Token})
		assertErrorIs(t, err, client.ErrStaleToken)
		if r := mc.storedRecord(t, key); r.Attempt != 2 || r.Status != fsm.Pending {
			t.Errorf("after a stale release, attempt %d is %s; want attempt 2 pending", r.Attempt, r.Status)
		}
	})
}

// A node is not asked before its Retry-After has passed.
func TestRetryAfterIsObeyed(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]netFault{
		"body, in milliseconds": {status: 503, body: `{"code":"overloaded","status":503,"retryAfterMs":3500}`, header: http.Header{"Retry-After": {"4"}}},
		"header of a proxy":     {status: 429, body: "slow down", header: http.Header{"Retry-After": {"3"}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, nw := newClusterAndNetwork()
				nw.faultFor = func(_ sentRequest, nth int) netFault {
					if nth <= 3 {
						return f
					}
					return netFault{}
				}
				c := newClient(t, nw, client.WithBackOff(10*time.Millisecond, 10*time.Millisecond))
				start := time.Now()
				mustReserve(t, c, key)
				least := 3 * time.Second
				if f.status == 503 {
					least = 3500 * time.Millisecond
				}
				if took := time.Since(start); took < least || took > least+20*time.Millisecond {
					t.Errorf("the reserve was retried after %s, want the Retry-After of %s", took, least)
				}
			})
		})
	}
}

// A call whose budget ends before any node may be asked again returns at once.
func TestRetryAfterBeyondTheBudgetFailsAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		mc.setFault(unavailableError(idem.AppliedNo, 20*time.Second))
		start := time.Now()
		_, err := newClient(t, nw).Reserve(t.Context(), client.ReserveRequest{Key: key})
		assertErrorIs(t, err, client.ErrUnavailable)
		if took := time.Since(start); took != 0 {
			t.Errorf("reserve with a Retry-After beyond its budget returned after %s, want at once", took)
		}
		if p := mustAPIError(t, err); p.Applied != idem.AppliedNo || p.RetryAfter != 20*time.Second || p.AttemptID == "" {
			t.Errorf("the refusal is %+v, want applied no, a RetryAfter of 20s and an attempt id", p)
		}
	})
}

// The pauses between rounds are spread over the whole range up to their limit.
func TestRetryPausesUseFullJitter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(sentRequest, int) netFault { return netFault{refused: true} }
		c := newClient(t, nw, client.WithBackOff(time.Second, time.Second), client.WithBudget(200*time.Second))
		_, err := c.Reserve(t.Context(), client.ReserveRequest{Key: key})
		assertErrorIs(t, err, client.ErrUnavailable)
		if p := mustAPIError(t, err); p.Applied != idem.AppliedNo {
			t.Errorf("all connections were refused: applied = %q, want no", p.Applied)
		}
		calls := nw.sentCalls("")
		var low, high int
		for i := 3; i < len(calls); i += 3 {
			switch gap := calls[i].at.Sub(calls[i-1].at); {
			case gap > time.Second+time.Millisecond:
				t.Fatalf("the client paused for %s between rounds, want at most the back-off of 1s", gap)
			case gap < 250*time.Millisecond:
				low++
			case gap > 750*time.Millisecond:
				high++
			}
		}
		if low < 10 || high < 10 {
			t.Errorf("of %d pauses %d are in the lowest quarter and %d in the highest, want at least 10 in each",
				len(calls)/3, low, high)
		}
	})
}

// The budget is the deadline of the context, or else that of the client. One silent
// node does not use it up.
func TestCallSharesItsTimeBudgetAmongNodes(t *testing.T) {
	t.Parallel()
	t.Run("of the client", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			_, nw := newClusterAndNetwork()
			nw.faultFor = func(sentRequest, int) netFault { return netFault{silent: true} }
			start := time.Now()
			_, err := newClient(t, nw).Reserve(t.Context(), client.ReserveRequest{Key: key})
			assertErrorIs(t, err, client.ErrUnavailable)
			if p := mustAPIError(t, err); p.Applied != idem.AppliedUnknown {
				t.Errorf("reserve at silent nodes: applied = %q, want unknown", p.Applied)
			}
			if took := time.Since(start); took > client.DefaultBudget || took < client.DefaultBudget-time.Second {
				t.Errorf("reserve at silent nodes took %s, want the budget of %s or up to 1s less",
					took, client.DefaultBudget)
			}
		})
	})

	t.Run("of the context", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			_, nw := newClusterAndNetwork()
			nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{silent: s.host == "n1"} }
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			start := time.Now()
			if _, err := newClient(t, nw).Reserve(ctx, client.ReserveRequest{Key: key}); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(start); took != 1500*time.Millisecond {
				t.Errorf("the try at the silent node took %s of a budget of 3s, want 1.5s", took)
			}
			// The node responds "no decision" before the client gives up on it.
			if got := nw.sentCalls("")[0].header.Get("Onced-Timeout"); got != "1.35s" {
				t.Errorf("a try of 1.5s has the Onced-Timeout %q, want 1.35s", got)
			}
		})
	})

	t.Run("too short for a second node", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			_, nw := newClusterAndNetwork()
			nw.faultFor = func(s sentRequest, _ int) netFault {
				return netFault{silent: s.host == "n1", requestDelay: time.Millisecond}
			}
			c := newClient(t, nw)
			for i, want := range []error{client.ErrUnavailable, nil} {
				ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
				if _, err := c.Reserve(ctx, client.ReserveRequest{Key: key}); !errors.Is(err, want) {
					t.Errorf("reserve %d within 200ms while n1 is silent: error = %v, want %v", i, err, want)
				}
				cancel()
			}

			// A cancelled context says nothing about the node.
			c = newClient(t, nw)
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Millisecond, cancel)
			_, err := c.Reserve(ctx, client.ReserveRequest{Key: key})
			assertErrorIs(t, err, client.ErrUnavailable, context.Canceled)
			synctest.Wait() // the claim is abandoned in the background, which reads faultFor
			nw.faultFor = nil
			mustReserve(t, c, "order-0002")
			if got := hostsOf(nw.sentCalls("")); got[len(got)-1] != "n1" {
				t.Errorf("the calls went to %v, want the one after the cancellation still at n1", got)
			}
		})
	})

	t.Run("ended before the call", func(t *testing.T) {
		t.Parallel()
		_, nw := newClusterAndNetwork()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := newClient(t, nw).Reserve(ctx, client.ReserveRequest{Key: key})
		assertErrorIs(t, err, client.ErrUnavailable, context.Canceled)
		if p := mustAPIError(t, err); p.Applied != idem.AppliedNo || len(nw.sentCalls("")) != 0 {
			t.Errorf("reserve with a cancelled context: %+v after %d requests, want applied no and no request",
				p, len(nw.sentCalls("")))
		}
	})
}

// If the result of one try is unknown, it stays unknown, whatever the other tries get.
func TestAppliedStaysUnknownAfterLaterTriesAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		nw.faultFor = func(_ sentRequest, nth int) netFault {
			if nth == 1 {
				return netFault{responseLost: true}
			}
			mc.setFault(unavailableError(idem.AppliedNo, time.Minute))
			return netFault{}
		}
		_, err := newClient(t, nw).Reserve(t.Context(), client.ReserveRequest{Key: key})
		assertErrorIs(t, err, client.ErrUnavailable)
		p := mustAPIError(t, err)
		if p.Applied != idem.AppliedUnknown {
			t.Errorf("reserve with a lost response and then refusals: applied = %q, want unknown", p.Applied)
		}
		// Repeating the call with its attemptId returns the claim that it may have got.
		mc.setFault(nil)
		nw.faultFor = nil
		res, err := newClient(t, nw).Reserve(t.Context(), client.ReserveRequest{Key: key, AttemptID: p.AttemptID})
		if err != nil || !res.Claim.Resumed {
			t.Errorf("reserve with the error's attempt id = %+v, %v; want the claim resumed", res, err)
		}
	})
}

// net/http must not be able to repeat a call itself: the key is only in the body, and
// the body can be read only once.
func TestNetHTTPCannotRetryRequestsByItself(t *testing.T) {
	t.Parallel()
	mc, _ := newClusterAndNetwork()
	h := mc.nodeHandler("n1")
	rt := roundTripperFunc(func(req *http.Request) (*http.Response, error) {
		if req.GetBody != nil || req.Body == nil || req.Body == http.NoBody || len(req.Header["Idempotency-Key"]) > 0 {
			t.Errorf("net/http could repeat the request: GetBody is set: %v, headers: %v",
				req.GetBody != nil, req.Header)
		}
		if req.ContentLength <= 0 {
			t.Errorf("the request has the Content-Length %d, want a positive one", req.ContentLength)
		}
		return (&fakeNetwork{nodes: map[string]http.Handler{"n1": h}}).RoundTrip(req)
	})
	c, err := client.New(client.WithTransport(rt), client.WithoutDiscovery(), client.WithEndpoints("http://n1"))
	if err != nil {
		t.Fatal(err)
	}
	mustReserve(t, c, key)
}

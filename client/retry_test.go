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

const key = "order-0001"

func unavailableError(applied idem.Applied, after time.Duration) error {
	return &idem.Error{Code: idem.CodeUnavailable, Applied: applied, RetryAfter: after}
}

// If a node cannot be reached or responds with 503, the next one is tried at once. The node
// that responded is preferred from then on.
func TestFailOverIsStickyAndImmediate(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]netFault{
		"refused": {refused: true},
		"503":     {status: 503, body: `{"code":"idempotency_unavailable","status":503,"applied":"no","retryAfterMs":1000}`},
		"502":     {status: 502, body: "<html>bad gateway</html>"},
		"lost":    {responseLost: true},
		"404":     {status: 404, body: "nothing here"},
		"portal":  {status: 200, body: "<html>log in first</html>"},
		"moved":   {status: 302, header: http.Header{"Location": {"http://elsewhere/"}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				nw.faultFor = func(s sentRequest, _ int) netFault {
					if s.host == "n1" {
						return f
					}
					return netFault{}
				}
				c := newClient(t, nw)

				start := time.Now()
				claim := mustReserve(t, c, key)
				if _, err := c.Commit(t.Context(), client.CommitRequest{Key: key, Token: claim.Token}); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(start); took != 0 {
					t.Errorf("the fail-over took %s, want no pause", took)
				}

				calls := nw.sentCalls("")
				if len(calls) != 3 || calls[0].host != "n1" || calls[1].host != "n2" || calls[2].host != "n2" {
					t.Errorf("a reserve and a commit went to %v, want [n1 n2 n2]", hostsOf(calls))
				}
				if calls[0].bodyField(t, "attemptId") != calls[1].bodyField(t, "attemptId") {
					t.Error("the second try has another attemptId")
				}
				mc.assertStatus(t, key, "committed")
			})
		})
	}
}

func hostsOf(calls []sentRequest) (h []string) {
	for _, s := range calls {
		h = append(h, s.host)
	}
	return h
}

// TestB37: the response to a reserve is lost after it was applied. Repeating it with the
// same attemptId returns the same claim.
func TestB37_LostReplyOfReserve(t *testing.T) {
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
func TestB37_LostReplyOfCommit(t *testing.T) {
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
func TestB46_ReleaseRepeatedAfterAnotherClaim(t *testing.T) {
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

// The next call prefers the node that responded, in whatever order the last call got
// there.
func TestTheNodeThatRespondedIsKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(s sentRequest, nth int) netFault {
			if nth > 3 {
				return netFault{}
			}
			after := map[string]string{"n1": "5", "n2": "1", "n3": "5"}[s.host]
			return netFault{status: 503, body: "busy", header: http.Header{"Retry-After": {after}}}
		}
		c := newClient(t, nw)
		mustReserve(t, c, "order-0001")
		mustReserve(t, c, "order-0002")
		if got := hostsOf(nw.sentCalls(""))[3:]; got[0] != "n2" || got[1] != "n2" {
			t.Errorf("the successful try and the next call went to %v, want [n2 n2]", got)
		}
	})
}

// A call whose budget ends before any node may be asked again returns at once.
func TestRetryAfterBeyondTheBudget(t *testing.T) {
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
func TestFullJitter(t *testing.T) {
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
func TestBudget(t *testing.T) {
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
func TestUnknownStaysUnknown(t *testing.T) {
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
func TestBodiesAreSentByOurLoopAlone(t *testing.T) {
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

type roundTripperFunc func(*http.Request) (*http.Response, error)

func (f roundTripperFunc) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

// A 2xx response that does not grant this key to this attempt starts no run.
func TestGrantForAnotherIsNone(t *testing.T) {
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

// errors.Is finds every code, and errors.As its details. A refused call is repeated
// only if waiting helps.
func TestRefusals(t *testing.T) {
	t.Parallel()
	for code, want := range map[idem.Code]error{
		"idempotency_key_missing": client.ErrKeyMissing, "idempotency_key_invalid": client.ErrKeyInvalid,
		"idempotency_key_expired": client.ErrExpired, "idempotency_key_conflict": client.ErrConflict,
		"idempotency_in_flight": client.ErrInFlight, "idempotency_uncertain": client.ErrUncertain,
		"idempotency_cancelled": client.ErrCancelled, "idempotency_duplicate": client.ErrDuplicate,
		"idempotency_attempt_spent": client.ErrAttemptSpent, "idempotency_not_found": client.ErrNotFound,
		"idempotency_stale_token": client.ErrStaleToken, "idempotency_token_missing": client.ErrTokenMissing,
		"idempotency_already_settled": client.ErrAlreadySettled, "idempotency_stale_version": client.ErrStaleVersion,
		"quota_exceeded": client.ErrQuota, "invalid_request": client.ErrInvalid, "request_too_large": client.ErrTooLarge,
		"unauthorized": client.ErrUnauthorized, "forbidden": client.ErrForbidden,
		"namespace_not_found": client.ErrNamespaceNotFound, "namespace_retired": client.ErrNamespaceRetired,
	} {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(sentRequest, int) netFault {
			return netFault{status: 409, body: `{"code":"` + string(code) + `","status":409,"detail":"why","verdict":"failed",
				"retryAfterMs":1500,"record":{"status":"failed","version":3}}`}
		}

		_, err := newClient(t, nw).Reserve(t.Context(), client.ReserveRequest{Key: key})
		assertErrorIs(t, err, want)
		p := mustAPIError(t, err)
		if p.Code != code || p.Detail != "why" || p.Verdict != "failed" || p.RetryAfter != 1500*time.Millisecond || p.Record.Version != 3 {
			t.Errorf("the refusal %s arrives as %+v, want its code, detail, verdict, RetryAfter and record", code, p)
		}

		if n := len(nw.sentCalls("")); n != 1 {
			t.Errorf("a reserve that is refused with %s was sent %d times, want once", code, n)
		}
		for _, other := range []error{client.ErrUnavailable, client.ErrOverloaded, client.ErrInternal} {
			if errors.Is(err, other) {
				t.Errorf("the refusal %s also matches the unrelated error %v", code, other)
			}
		}
	}
}

// An invalid call is not sent.
func TestBadInputIsNotSent(t *testing.T) {
	t.Parallel()
	_, nw := newClusterAndNetwork()
	c := newClient(t, nw)
	ctx := t.Context()

	reserve := func(r client.ReserveRequest) error { _, err := c.Reserve(ctx, r); return err }
	for what, err := range map[string]error{
		"no key":     reserve(client.ReserveRequest{}),
		"short key":  reserve(client.ReserveRequest{Key: "short"}),
		"both":       reserve(client.ReserveRequest{Key: key, Request: 1, RequestHash: "x"}),
		"wait":       reserve(client.ReserveRequest{Key: key, Wait: -1}),
		"request":    reserve(client.ReserveRequest{Key: key, Request: make(chan int)}),
		"attempt id": reserve(client.ReserveRequest{Key: key, AttemptID: "short"}),
	} {
		if err == nil {
			t.Errorf("an invalid reserve (%s) was accepted", what)
			continue
		}
		mustAPIError(t, err)
	}

	_, err := c.Commit(ctx, client.CommitRequest{Key: key})
	assertErrorIs(t, err, client.ErrTokenMissing)
	_, err = c.Fail(ctx, client.FailRequest{Key: key, Token: "7"})
	assertErrorIs(t, err, client.ErrInvalid)
	_, err = c.Batch(ctx)
	assertErrorIs(t, err, client.ErrInvalid)
	if n := len(nw.sentCalls("")); n != 0 {
		t.Errorf("%d invalid calls were sent, want none", n)
	}

	for _, opt := range []client.Option{
		client.WithEndpoints("ftp://n1"), client.WithEndpoints("http://user:pw@n1"), client.WithEndpoints(""),
		client.WithNamespace("No"), client.WithBudget(0), client.WithToken("two words"), client.WithBackOff(2, 1), client.WithTransport(nil),
	} {
		if _, err := client.New(opt); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("New with an invalid option: error = %v, want ErrInvalid", err)
		}
	}
}

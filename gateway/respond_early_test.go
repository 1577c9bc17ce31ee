package gateway_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
)

// respondingEarly completes a rule for Guard.ProxyToHandler, which never calls its upstream.
func respondingEarly(rule gateway.Rule) gateway.Rule {
	rule.RespondEarly, rule.Upstream = true, &url.URL{Scheme: "http", Host: "service.invalid"}
	return rule
}

func isSettleCall(r *http.Request) bool {
	return strings.HasSuffix(r.URL.Path, "/commit") || strings.HasSuffix(r.URL.Path, "/fail") || strings.HasSuffix(r.URL.Path, "/release")
}

// newEarlyGateway returns a gateway whose cluster holds back all outcomes, and the runs of its service.
func newEarlyGateway(t *testing.T, rule gateway.Rule) (*guardWithBlockingCluster, *atomic.Int64) {
	runs := new(atomic.Int64)
	return newGuardWithBlockingCluster(t, respondingEarly(rule), true, func(w http.ResponseWriter, _ *http.Request) {
		runs.Add(1)
		w.Header().Set("Onced-TTL", "90s")
		w.WriteHeader(201)
		io.WriteString(w, "receipt")
	}, isSettleCall), runs
}

func assertOutcome(t *testing.T, what string, w *httptest.ResponseRecorder, want string) {
	t.Helper()
	if got := w.Header().Get("Onced-Outcome"); got != want {
		t.Errorf("%s: Onced-Outcome = %q with the status %d, want %q", what, got, w.Code, want)
	}
}

func TestRespondEarly_SendsASuccessBeforeItsCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, runs := newEarlyGateway(t, gateway.Rule{})

		first := g.startPost("order-0001", "{}")
		assertOutcome(t, "before the commit", first, "recording")
		if first.Code != 201 || first.Body.String() != "receipt" || g.guard.Unrecorded() != 1 {
			t.Errorf("response = %d %s with %d unrecorded outcomes, want 201 receipt with 1", first.Code, first.Body, g.guard.Unrecorded())
		}

		duplicate := g.startPost("order-0001", "{}")
		close(g.resume)
		g.callers.Wait()
		if duplicate.Code != 201 || duplicate.Body.String() != "receipt" || runs.Load() != 1 {
			t.Errorf("duplicate during the commit = %d %s after %d runs, want the replay after 1", duplicate.Code, duplicate.Body, runs.Load())
		}

		time.Sleep(time.Minute)
		if g.guard.Unrecorded() != 0 || g.log.String() != "" {
			t.Errorf("after the commit, %d outcomes are unrecorded, and the log is %q; want nothing", g.guard.Unrecorded(), g.log.String())
		}
		rec, err := g.Client().Get(t.Context(), client.GetRequest{Key: "order-0001"})
		if err != nil {
			t.Fatal(err)
		}
		settled, _ := time.Parse(time.RFC3339, rec.SettledAt)
		if expires, _ := time.Parse(time.RFC3339, rec.ExpiresAt); expires.Sub(settled) != 90*time.Second {
			t.Errorf("the record's ttl = %s, want the 90 s of the response's Onced-TTL", expires.Sub(settled))
		}
	})
}

func TestRespondEarly_AllOtherResponsesWaitForTheirSettlement(t *testing.T) {
	t.Parallel()
	early := respondingEarly(gateway.Rule{SoftFail: []gateway.Match{{Pointer: "/paid", Value: "false"}}})
	softFails := early
	softFails.SoftFailAction = gateway.Fail
	for name, c := range map[string]struct {
		rule                gateway.Rule
		middleware, reruns  bool
		status              int
		media, body, header string
	}{
		"without the setting": {status: 201, header: "committed"},
		"a middleware":        {rule: early, middleware: true, status: 201, header: "committed"},
		"not exclusive":       {rule: early, reruns: true, status: 201, header: "committed"},
		"a redirect":          {rule: early, status: 303, header: "committed"},
		"a failure":           {rule: early, status: 402, header: "failed"},
		"a 2xx that releases": {rule: early, status: 200, body: `{"paid":false}`, header: "released"},
		"a 2xx that fails":    {rule: softFails, status: 200, body: `{"paid":false}`, header: "failed"},
		"a stream":            {rule: early, status: 200, media: "text/event-stream", body: "data: 1\n\n"},
		"a large response":    {rule: respondingEarly(gateway.Rule{MaxBody: 10}), status: 200, body: strings.Repeat("x", 70_000)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGuardWithBlockingCluster(t, c.rule, !c.middleware, func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Content-Type", c.media)
					w.WriteHeader(c.status)
					io.WriteString(w, c.body)
				}, isSettleCall)
				if c.reruns {
					policy := idem.Policy{OnLeaseExpiry: new("rerun"), KeepForever: new(false)}
					if _, err := g.Client().PutNamespace(t.Context(), policy, 0); err != nil {
						t.Fatal(err)
					}
					defer g.log.assertTimesLogged(t, 1, "respond-early has no effect")
				}

				w := g.startPost("order-0001", "{}")
				var ended atomic.Bool
				go func() { g.callers.Wait(); ended.Store(true) }()
				if synctest.Wait(); ended.Load() || g.blockedCalls.Load() != 1 {
					t.Errorf("response ended = %t with %d settlements held back, want false with 1", ended.Load(), g.blockedCalls.Load())
				}

				close(g.resume)
				g.callers.Wait()
				assertOutcome(t, "after the settlement", w, c.header)
			})
		})
	}
}

func TestRespondEarly_DuplicateWaitsBriefly(t *testing.T) {
	t.Parallel()
	for wait, rule := range map[time.Duration]gateway.Rule{
		250 * time.Millisecond: {},
		2 * time.Second:        {OnDuplicate: gateway.Wait, Wait: 2 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, _ := newEarlyGateway(t, rule)
			defer close(g.resume)
			g.startPost("order-0001", "{}")

			began := time.Now()
			w := g.startPost("order-0001", "{}")
			g.callers.Wait()

			if time.Since(began) != wait || !strings.Contains(w.Body.String(), "idempotency_in_flight") {
				t.Errorf("after %s the duplicate got %s, want idempotency_in_flight after %s", time.Since(began), w.Body, wait)
			}
		})
	}
}

func TestRespondEarly_PausesWhileACommitIsOverdue(t *testing.T) {
	t.Parallel()
	// After 30 s, client.Do has returned, and the client keeps the commit.
	for age, failures := range map[time.Duration]int{251 * time.Millisecond: 0, 31 * time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			g, _ := newEarlyGateway(t, gateway.Rule{})
			g.startPost("order-0001", "{}")
			time.Sleep(age)
			if n := g.guard.Unrecorded(); n != 1 {
				t.Errorf("%d outcomes are unrecorded after %s, want 1", n, age)
			}
			g.log.assertTimesLogged(t, failures, "an outcome is known and not recorded yet")
			g.log.assertTimesLogged(t, failures, "an outcome is known and was not recorded")

			behind := g.startPost("order-0002", "{}")
			close(g.resume)
			g.callers.Wait()
			assertOutcome(t, "behind a commit of the age "+age.String(), behind, "committed")

			time.Sleep(time.Minute)
			assertOutcome(t, "after the cluster has caught up", g.startPost("order-0003", "{}"), "recording")
		})
	}
}

func TestRespondEarly_CountsTheRequestsBodyAsHeldMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, _ := newEarlyGateway(t, gateway.Rule{})
		g.guard.AddPendingCommit(63 << 20)

		assertOutcome(t, "a small request", g.startPost("order-0001", "{}"), "recording")
		large := g.startPost("order-0002", strings.Repeat("x", 1<<20))
		close(g.resume)
		g.callers.Wait()
		assertOutcome(t, "a request that would exceed the limit", large, "committed")
	})
}

func TestRespondEarly_WaitCoversAPendingCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, _ := newEarlyGateway(t, gateway.Rule{})
		g.startPost("order-0001", "{}")

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if g.guard.Wait(ctx) == nil {
			t.Error("Wait has returned nil while a commit is pending")
		}
		close(g.resume)
		if err := g.guard.Wait(t.Context()); err != nil || g.guard.Unrecorded() != 0 {
			t.Errorf("Wait = %v with %d unrecorded outcomes, want nil with none", err, g.guard.Unrecorded())
		}
	})
}

// A commit that never arrives is what the cluster sees of a gateway that has died.
func TestRespondEarly_LostCommitLeavesTheKeyUncertain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, runs := newEarlyGateway(t, gateway.Rule{})
		defer close(g.resume)
		assertOutcome(t, "the first response", g.startPost("order-0001", "{}"), "recording")
		g.Advance(time.Hour)

		w := g.startPost("order-0001", "{}")
		g.callers.Wait()

		if !strings.Contains(w.Body.String(), "idempotency_uncertain") || runs.Load() != 1 {
			t.Errorf("retry after the lease = %s after %d runs, want idempotency_uncertain after 1", w.Body, runs.Load())
		}
	})
}

func TestRespondEarly_IsRefusedWhereItCannotApply(t *testing.T) {
	t.Parallel()
	for want, rule := range map[string]gateway.Rule{
		"webhook":     respondingEarly(gateway.Rule{Webhook: &gateway.Webhook{Preset: "github-webhook", Secrets: []string{"a long secret"}}}),
		"redrive-for": respondingEarly(gateway.Rule{RedriveFor: time.Hour}),
		"middleware":  {RespondEarly: true},
	} {
		err := gateway.ValidateRules([]gateway.Rule{rule})
		if err == nil || !strings.Contains(err.Error(), "respond-early: ") || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want one about respond-early and %s", err, want)
		}
	}
}

// A large body is sent to the caller from the same bytes as to the cluster, and here at the same time.
func TestRespondEarly_LargeBodyReachesTheCallerAndTheRecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		body := strings.Repeat(`{"line": "paid"}`+"\n", 6000)
		g := newGuardWithBlockingCluster(t, respondingEarly(gateway.Rule{}), true,
			func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) }, func(*http.Request) bool { return false })

		first, replay := g.startPost("order-0001", "{}"), g.startPost("order-0001", "{}")
		g.callers.Wait()

		assertOutcome(t, "the first response", first, "recording")
		if first.Body.String() != body || replay.Body.String() != body {
			t.Errorf("the response has %d bytes and its replay %d, want the service's %d", first.Body.Len(), replay.Body.Len(), len(body))
		}
	})
}

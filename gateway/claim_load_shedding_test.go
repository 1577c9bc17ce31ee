package gateway_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/oncedtest"
)

// slowCluster holds back the calls that slow chooses, until resume is closed.
type slowCluster struct {
	*oncedtest.Cluster
	slow   func(*http.Request) bool
	resume chan struct{}
	held   atomic.Int64
}

func (s *slowCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.slow(r) {
		s.held.Add(1)
		select {
		case <-s.resume:
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
	return s.Cluster.RoundTrip(r)
}

// crowd is a guard in virtual time, so that no claim times out while a test looks at it.
type crowd struct {
	*slowCluster
	guard   *gateway.Guard
	handler http.Handler
	callers sync.WaitGroup
	log     logged
	shed    atomic.Int64
}

func newCrowd(t *testing.T, rule gateway.Rule, asGateway bool, service http.HandlerFunc, slow func(*http.Request) bool) *crowd {
	c := &crowd{slowCluster: &slowCluster{Cluster: oncedtest.New(t), slow: slow, resume: make(chan struct{})}}
	var err error
	c.guard, err = gateway.New(gateway.Config{
		Client: c.Client(client.WithTransport(c.slowCluster)), Rules: []gateway.Rule{rule}, Logger: c.log.logger(),
		Observe: func(e gateway.Event) {
			if e.Shed {
				c.shed.Add(1)
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	c.handler = c.guard.Middleware(service)
	if asGateway {
		c.handler = c.guard.AsGateway(service)
	}
	t.Cleanup(func() { c.guard.Wait(context.Background()) })
	return c
}

// post begins a request, and returns when everything waits or is done.
func (c *crowd) post(key, body string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/pay", strings.NewReader(body))
	r.Header.Set("Idempotency-Key", key)
	w.Code = 0
	c.callers.Go(func() { c.handler.ServeHTTP(w, r) })
	synctest.Wait()
	return w
}

func reserves(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/reserve") }

func TestWaitingClaims_AreBounded(t *testing.T) {
	t.Parallel()
	readsPolicy := func(r *http.Request) bool { return r.Method == "GET" }
	for name, c := range map[string]struct {
		gateway      bool
		slow         func(*http.Request) bool
		count, bytes int
		admitted     int
	}{
		"by their number":   {true, reserves, 3, 1000, 3},
		"by their size":     {true, reserves, 10, 25, 2},
		"one large body":    {true, reserves, 10, 5, 1},
		"before the policy": {true, readsPolicy, 3, 1000, 3},
		"not a middleware":  {false, reserves, 3, 25, 6},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var shop till
				g := newCrowd(t, gateway.Rule{KeyOptional: true}, c.gateway, shop.ring, c.slow)
				g.guard.LimitWaiting(c.count, c.bytes)

				var responses []*httptest.ResponseRecorder
				for i := range 6 {
					responses = append(responses, g.post(fmt.Sprintf("order-%04d", i), "ten bytes."))
				}
				for _, w := range responses[c.admitted:] {
					if w.Code != 503 || w.Header().Get("Retry-After") != "1" || !strings.Contains(w.Body.String(), `"overloaded"`) {
						t.Errorf("claim over the limit of waiting claims: %d %s, want 503 overloaded with Retry-After: 1",
							w.Code, w.Body)
					}
				}
				shop.ran(t, 0)

				close(g.resume)
				g.callers.Wait()
				shop.ran(t, int64(c.admitted))
				if shed := int(g.shed.Load()); shed != 6-c.admitted || g.guard.Waiting() != 0 {
					t.Errorf("in the end %d claims count as shed and %d as waiting, want %d and 0",
						shed, g.guard.Waiting(), 6-c.admitted)
				}
				g.log.has(t, min(1, 6-c.admitted), "level=")

				for i := range 6 {
					if w := g.post(fmt.Sprintf("order-%04d", i), "ten bytes."); w.Code != 200 {
						t.Errorf("retry after the overload: status = %d, want 200", w.Code)
					}
				}
				shop.ran(t, 6)
			})
		})
	}
}

func TestWaitingClaims_HoldBackNoOutcomeAndNoDuplicate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var shop till
		var congested atomic.Bool
		finish := make(chan struct{})
		service := func(w http.ResponseWriter, r *http.Request) { <-finish; shop.ring(w, r) }
		g := newCrowd(t, gateway.Rule{OnDuplicate: gateway.Wait}, true, service, func(r *http.Request) bool {
			return reserves(r) && congested.CompareAndSwap(true, false)
		})
		g.guard.LimitWaiting(1, 1000)

		var copies []*httptest.ResponseRecorder
		for range 4 {
			copies = append(copies, g.post("order-0001", "{}"))
		}

		congested.Store(true)
		g.post("order-0002", "{}")
		if w := g.post("order-0003", "{}"); w.Code != 503 || g.shed.Load() != 1 {
			t.Errorf("claim over the limit of waiting claims: status %d with %d claims shed, want 503 and 1",
				w.Code, g.shed.Load())
		}

		close(finish)
		synctest.Wait()
		if outcome := copies[0].Header().Get("Onced-Outcome"); outcome != "committed" {
			t.Errorf("outcome of a running request while new claims are shed = %q, want committed", outcome)
		}

		close(g.resume)
		g.callers.Wait()
		for _, w := range copies {
			if w.Body.String() != "receipt 1" {
				t.Errorf("waiting duplicate: response = %d %s, want the first response, receipt 1", w.Code, w.Body)
			}
		}
		shop.ran(t, 2)
	})
}

func TestCallerRule_IsOfferedByOneRequestAtATime(t *testing.T) {
	t.Parallel()
	for name, rule := range map[string]gateway.Rule{"middleware": {}, "gateway": {Upstream: parseURL(t, "http://127.0.0.1:1")}} {
		synctest.Test(t, func(t *testing.T) {
			var shop till
			rule.Caller = gateway.Caller{Kind: gateway.CallerNone}
			g := newCrowd(t, rule, name == "gateway", shop.ring, func(r *http.Request) bool { return r.Method == "PUT" })
			for i := range 20 {
				g.post(fmt.Sprintf("order-%04d", i), "{}")
			}
			close(g.resume)
			g.callers.Wait()
			shop.ran(t, 20)
			if g.held.Load() != 1 {
				t.Errorf("%s: 20 concurrent requests sent the caller rule to the cluster %d times, want once",
					name, g.held.Load())
			}
		})
	}
}

func TestWaitingClaims_ThroughTheProxy(t *testing.T) {
	t.Parallel()
	var shop till
	f, _ := asProxy(t)(newCluster(t), shop.ring, gateway.Rule{})
	f.guard.LimitWaiting(1, 1000)
	leave := f.guard.Occupy("default", 0)
	f.is(f.post("/pay", "order-0001", "{}"), 503, "overloaded")
	f.is(f.send("GET", "/", "", ""), 200, "")
	f.want(t, "order-0001", "")
	leave()
	f.is(f.post("/pay", "order-0001", "{}"), 200, "")
	shop.ran(t, 2)
}

func TestWaitingClaims_OfOneNamespaceKeepNoOtherOut(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"by their number": 1, "by their size": 100} {
		var shop till
		f, _ := asProxy(t)(newCluster(t), shop.ring, gateway.Rule{})
		f.guard.LimitWaiting(120, 1200)
		flood := func(namespace string) (admitted int) {
			for f.guard.Occupy(namespace, size) != nil {
				admitted++
			}
			return admitted
		}
		first, second := flood("first"), flood("second")
		if first != min(120, 1200/size) || second != first/2 {
			t.Errorf("%s: %d claims of the first flooded namespace wait and %d of the second, want %d and half as many",
				name, first, second, min(120, 1200/size))
		}
		f.is(f.post("/pay", "order-0001", "{}"), 200, "")
		shop.ran(t, 1)
		for i := range 100 {
			flood(fmt.Sprint("more-", i))
		}
		if waiting := f.guard.Waiting(); waiting > 2*first {
			t.Errorf("%s: %d claims wait in all flooded namespaces together, want at most %d", name, waiting, 2*first)
		}
	}
}

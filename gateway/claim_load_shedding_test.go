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
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/oncedtest"
)

// callBlockingCluster holds back the calls that shouldBlock chooses, until resume is closed.
type callBlockingCluster struct {
	*oncedtest.Cluster
	shouldBlock  func(*http.Request) bool
	resume       chan struct{}
	blockedCalls atomic.Int64
}

func (c *callBlockingCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	if c.shouldBlock(r) {
		c.blockedCalls.Add(1)
		select {
		case <-c.resume:
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
	return c.Cluster.RoundTrip(r)
}

// guardWithBlockingCluster is a guard in virtual time, so that no claim times out while a test looks at it.
type guardWithBlockingCluster struct {
	*callBlockingCluster
	guard   *gateway.Guard
	handler http.Handler
	callers sync.WaitGroup
	log     capturedLog
	shed    atomic.Int64
}

func newGuardWithBlockingCluster(t *testing.T, rule gateway.Rule, asGateway bool, service http.HandlerFunc,
	slow func(*http.Request) bool,
) *guardWithBlockingCluster {
	g := &guardWithBlockingCluster{callBlockingCluster: &callBlockingCluster{
		Cluster: oncedtest.New(t), shouldBlock: slow, resume: make(chan struct{}),
	}}
	var err error
	g.guard, err = gateway.New(gateway.Config{
		Client: g.Client(client.WithTransport(g.callBlockingCluster)), Rules: []gateway.Rule{rule}, Logger: g.log.warningLogger(),
		Observe: func(e gateway.Event) {
			if e.Shed {
				g.shed.Add(1)
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	g.handler = g.guard.Middleware(service)
	if asGateway {
		g.handler = g.guard.ProxyToHandler(service)
	}
	t.Cleanup(func() {
		g.guard.Wait(context.Background())
		time.Sleep(time.Second) // a worker that became idle only after Wait ends by its timer
	})
	return g
}

// startPost begins a request, and returns when everything waits or is done.
func (g *guardWithBlockingCluster) startPost(key, body string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/pay", strings.NewReader(body))
	r.Header.Set("Idempotency-Key", key)
	w.Code = 0
	g.callers.Go(func() { g.handler.ServeHTTP(w, r) })
	synctest.Wait()
	return w
}

func isReserveCall(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/reserve") }

func TestWaitingClaims_OverTheCountOrByteLimitAreShed(t *testing.T) {
	t.Parallel()
	readsPolicy := func(r *http.Request) bool { return r.Method == "GET" }
	for name, c := range map[string]struct {
		gateway      bool
		slow         func(*http.Request) bool
		count, bytes int
		admitted     int
	}{
		"by their number":   {true, isReserveCall, 3, 1000, 3},
		"by their size":     {true, isReserveCall, 10, 25, 2},
		"one large body":    {true, isReserveCall, 10, 5, 1},
		"before the policy": {true, readsPolicy, 3, 1000, 3},
		"not a middleware":  {false, isReserveCall, 3, 25, 6},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var shop countingService
				g := newGuardWithBlockingCluster(t, gateway.Rule{KeyOptional: true}, c.gateway, shop.serveReceipt, c.slow)
				g.guard.LimitWaitingClaims(c.count, c.bytes)

				var responses []*httptest.ResponseRecorder
				for i := range 6 {
					responses = append(responses, g.startPost(fmt.Sprintf("order-%04d", i), "ten bytes."))
				}
				for _, w := range responses[c.admitted:] {
					if w.Code != 503 || w.Header().Get("Retry-After") != "1" ||
						!strings.Contains(w.Body.String(), `"overloaded"`) {
						t.Errorf("claim over the limit of waiting claims: %d %s, want 503 overloaded with Retry-After: 1",
							w.Code, w.Body)
					}
				}
				shop.assertRuns(t, 0)

				close(g.resume)
				g.callers.Wait()
				shop.assertRuns(t, int64(c.admitted))
				if shed := int(g.shed.Load()); shed != 6-c.admitted || g.guard.WaitingClaims() != 0 {
					t.Errorf("in the end %d claims count as shed and %d as waiting, want %d and 0",
						shed, g.guard.WaitingClaims(), 6-c.admitted)
				}
				g.log.assertTimesLogged(t, min(1, 6-c.admitted), "level=")

				for i := range 6 {
					if w := g.startPost(fmt.Sprintf("order-%04d", i), "ten bytes."); w.Code != 200 {
						t.Errorf("retry after the overload: status = %d, want 200", w.Code)
					}
				}
				shop.assertRuns(t, 6)
			})
		})
	}
}

func TestWaitingClaims_LimitSparesCommitsAndDuplicates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var shop countingService
		var congested atomic.Bool
		finish := make(chan struct{})
		service := func(w http.ResponseWriter, r *http.Request) { <-finish; shop.serveReceipt(w, r) }
		g := newGuardWithBlockingCluster(t, gateway.Rule{OnDuplicate: gateway.Wait}, true, service, func(r *http.Request) bool {
			return isReserveCall(r) && congested.CompareAndSwap(true, false)
		})
		g.guard.LimitWaitingClaims(1, 1000)

		var copies []*httptest.ResponseRecorder
		for range 4 {
			copies = append(copies, g.startPost("order-0001", "{}"))
		}

		congested.Store(true)
		g.startPost("order-0002", "{}")
		if w := g.startPost("order-0003", "{}"); w.Code != 503 || g.shed.Load() != 1 {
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
		shop.assertRuns(t, 2)
	})
}

func TestWaitingClaims_ProxyResponds503OverTheLimit(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{})
	gw.guard.LimitWaitingClaims(1, 1000)
	leave := gw.guard.AddWaitingClaim("default", 0)
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 503, "overloaded")
	gw.assertStatusAndCode(gw.send("GET", "/", "", ""), 200, "")
	gw.assertKeyStatus(t, "order-0001", "")
	leave()
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 200, "")
	shop.assertRuns(t, 2)
}

func TestWaitingClaims_FloodedNamespaceStarvesNoOther(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"by their number": 1, "by their size": 100} {
		var shop countingService
		gw, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{})
		gw.guard.LimitWaitingClaims(120, 1200)
		flood := func(namespace string) (admitted int) {
			for gw.guard.AddWaitingClaim(namespace, size) != nil {
				admitted++
			}
			return admitted
		}
		first, second := flood("first"), flood("second")
		if first != min(120, 1200/size) || second != first/2 {
			t.Errorf("%s: %d claims of the first flooded namespace wait and %d of the second, want %d and half as many",
				name, first, second, min(120, 1200/size))
		}
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 200, "")
		shop.assertRuns(t, 1)
		for i := range 100 {
			flood(fmt.Sprint("more-", i))
		}
		if waiting := gw.guard.WaitingClaims(); waiting > 2*first {
			t.Errorf("%s: %d claims wait in all flooded namespaces together, want at most %d", name, waiting, 2*first)
		}
	}
}

package gateway_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// upstreamInstance is an instance of a service that can stop, and start again on its port.
type upstreamInstance struct {
	t       *testing.T
	url     *url.URL
	server  *http.Server
	unready atomic.Bool // /ready fails
	served  atomic.Int64
}

// newUpstreamStartedIfHandlerSet returns an instance, which is stopped if h is nil.
func newUpstreamStartedIfHandlerSet(t *testing.T, h http.HandlerFunc) *upstreamInstance {
	inst := &upstreamInstance{t: t, url: &url.URL{Scheme: "http", Host: nodetest.Address(nodetest.FreePortBlock(t))}}
	if h != nil {
		inst.start(h)
	}
	return inst
}

func (inst *upstreamInstance) start(h http.HandlerFunc) {
	l, err := net.Listen("tcp", inst.url.Host)
	if err != nil {
		inst.t.Fatal(err)
	}
	inst.unready.Store(false)
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/ready" {
			inst.served.Add(1)
			h(w, r)
		} else if inst.unready.Load() {
			w.WriteHeader(503)
		}
	})}
	inst.server = s
	go func() { _ = s.Serve(l) }()
	inst.t.Cleanup(func() { s.Close() })
}

func startBalancingProxy(t *testing.T, rule gateway.Rule, instances ...*upstreamInstance) *testGateway {
	for _, inst := range instances {
		rule.Upstreams = append(rule.Upstreams, inst.url)
	}
	gw, _ := startCluster(t).upgradeAndNewGatewayWithLog(t, rule)
	gw.startServerAndClient(gw.guard.Proxy())
	return gw
}

func echoHostAndBody(w http.ResponseWriter, r *http.Request) {
	b, _ := io.ReadAll(r.Body)
	fmt.Fprintf(w, "%s %s", r.Host, b)
}

func TestUpstreams_RollingRestartLosesAndRepeatsNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	var effects sync.Map
	var doubles atomic.Int64
	order := func(w http.ResponseWriter, r *http.Request) {
		if _, again := effects.LoadOrStore(r.Header.Get("Idempotency-Key"), true); again {
			doubles.Add(1)
		}
		<-time.After(20 * time.Millisecond) // the work
		echoHostAndBody(w, r)
	}
	instances := []*upstreamInstance{newUpstreamStartedIfHandlerSet(t, order), newUpstreamStartedIfHandlerSet(t, order)}
	gw := startBalancingProxy(t, gateway.Rule{UpstreamReady: "/ready", ConnectWait: 20 * time.Second}, instances...)

	load, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	var done [4]atomic.Int64
	for c := range done {
		callers.Go(func() {
			for ; load.Err() == nil; done[c].Add(1) {
				key := fmt.Sprintf("order-%d-%d", c, done[c].Load())
				first := gw.send("PUT", "/orders", key, "{}")
				if first.status != 200 || first.header.Get("Onced-Outcome") != "committed" {
					t.Errorf("%s during a rolling restart: response = %d %s (%v), want 200 and committed",
						key, first.status, first.body, first.err)
				}
				gw.assertReplayed(first, gw.send("PUT", "/orders", key, "{}"))
			}
		})
	}

	waitForGrowth := func(n *atomic.Int64) {
		before := n.Load()
		waitUntil(t, "requests are served", func() bool { return n.Load() > before+1 })
	}
	for i := range nodetest.ShortOrLong(2, 10) {
		inst := instances[i%2]
		waitForGrowth(&inst.served)
		inst.unready.Store(true)
		waitUntil(t, "the unready instance counts as down", func() bool {
			return !gw.guard.Upstreams()[inst.url.String()]
		})
		for c := range done {
			waitForGrowth(&done[c])
		}

		before := inst.served.Load()
		for c := range done {
			waitForGrowth(&done[c])
		}
		if err := inst.server.Shutdown(t.Context()); err != nil || inst.served.Load() != before {
			t.Errorf("an unready instance got %d requests and shut down with %v, want 0 and nil",
				inst.served.Load()-before, err)
		}

		waitForGrowth(&instances[1-i%2].served)
		inst.start(order)
		waitForGrowth(&inst.served)
	}

	stop()
	callers.Wait()
	if page, err := gw.newClient(t).Uncertain(t.Context(), client.UncertainRequest{}); err != nil || len(page.Records) > 0 || doubles.Load() > 0 {
		t.Errorf("after the restarts %d orders ran twice, and the uncertain keys are %v (%v); want none of either",
			doubles.Load(), page, err)
	}
	t.Logf("%d and %d orders", instances[0].served.Load(), instances[1].served.Load())
}

func TestUpstreams_OnlyUnsentRequestsFailOver(t *testing.T) {
	t.Parallel()
	for _, methods := range [][]string{{"PUT", "GET"}, {}} {
		for _, method := range []string{"PUT", "GET"} {
			away := newUpstreamStartedIfHandlerSet(t, nil)
			plain := newUpstreamStartedIfHandlerSet(t, echoHostAndBody)
			good := newUpstreamStartedIfHandlerSet(t, echoHostAndBody)
			plain.url.Scheme = "https" // the handshake fails
			gw := startBalancingProxy(t, gateway.Rule{Methods: methods}, away, plain, good)
			if resp := gw.assertStatusAndCode(gw.send(method, "/", "order-0001", "{}"), 200, ""); string(resp.body) != good.url.Host+" {}" {
				t.Errorf("response after two failed connects = %q, want the third instance's host and the whole body",
					resp.body)
			}
			if up := gw.guard.Upstreams(); up[away.url.String()] || !up[good.url.String()] {
				t.Errorf("Upstreams = %v, want the stopped instance down and the serving one up", up)
			}

			dies := newUpstreamStartedIfHandlerSet(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
			gw = startBalancingProxy(t, gateway.Rule{Methods: methods, ConnectWait: time.Minute}, dies, good)
			if resp := gw.send(method, "/", "order-0001", ""); resp.status != 502 || dies.served.Load() != 1 || good.served.Load() != 1 {
				t.Errorf("%s (guarded: %q) to an instance that aborts: status %d, want 502 and no second send",
					method, methods, resp.status)
			}
		}
	}
}

func TestUpstreams_ConnectWaitLetsAnInstanceStart(t *testing.T) {
	t.Parallel()
	inst := newUpstreamStartedIfHandlerSet(t, nil)
	gw := startBalancingProxy(t, gateway.Rule{ConnectWait: 60 * time.Millisecond}, inst, newUpstreamStartedIfHandlerSet(t, nil))
	gw.assertStatusAndCode(gw.post("/", "order-0001", ""), 502, "upstream_unreachable")
	gw.assertKeyStatus(t, "order-0001", "released")
	gw = startBalancingProxy(t, gateway.Rule{ConnectWait: time.Minute}, inst)
	answer := make(chan testResponse)
	go func() { answer <- gw.post("/", "order-0001", "") }()
	waitUntil(t, "a connect fails", func() bool { return !gw.guard.Upstreams()[inst.url.String()] })
	inst.start(echoHostAndBody)
	gw.assertStatusAndCode(nodetest.Receive(t, answer), 200, "")
}

func TestUpstreams_GatewayClosesIdleConnections(t *testing.T) {
	t.Parallel()
	for _, idle := range []time.Duration{0, -1} {
		var closed atomic.Bool
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.Close != (idle < 0) {
				t.Errorf("upstream idle time %s: Connection: close is %t, want it only for a negative time",
					idle, r.Close)
			}
		}))
		s.Config.ConnState = func(_ net.Conn, state http.ConnState) { closed.Store(state == http.StateClosed) }
		s.Start()
		t.Cleanup(s.Close)
		startProxy(t, s.URL, gateway.Rule{UpstreamIdle: idle}).post("/", "order-0001", "")
		waitUntil(t, "the gateway closes its idle connection", closed.Load)
	}
}

// The record's probe names an instance that is down, and is not the first of the gateway
// that asks.
func TestUpstreams_ProbesGoToAnyInstance(t *testing.T) {
	t.Parallel()
	away := newUpstreamStartedIfHandlerSet(t, nil)
	there := newUpstreamStartedIfHandlerSet(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/me":
			fmt.Fprint(w, `{"id":7}`)
		case "/pay":
			w.WriteHeader(500)
		case "/of/7/order-0001":
			fmt.Fprint(w, `{"verdict":"committed","response":{"status":201,"body":"found"}}`)
		default:
			fmt.Fprint(w, `{"verdict":"unknown"}`)
		}
	})
	rule := gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/id"), Probe: &gateway.Probe{URL: "/of/{caller}/{key}"}}
	gw := startBalancingProxy(t, rule, away, there)
	gw.assertStatusAndCode(gw.postPayment("order-0001", "Authorization: ann"), 500, "")
	rule.Upstreams = []*url.URL{there.url, away.url}
	other := gw.newGatewayOnSameCluster(rule)
	other.startServerAndClient(other.guard.Proxy())
	other.startProber()
	waitUntil(t, "a probe of the other instance settles the key", func() bool {
		return gw.postPayment("order-0001", "Authorization: ann").status == 201
	})
}

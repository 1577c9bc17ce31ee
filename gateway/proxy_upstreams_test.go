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

// member is an instance of a service that can stop, and start again on its port.
type member struct {
	t      *testing.T
	url    *url.URL
	server *http.Server
	going  atomic.Bool // /ready fails
	served atomic.Int64
}

// newMember returns an instance, which is stopped if h is nil.
func newMember(t *testing.T, h http.HandlerFunc) *member {
	m := &member{t: t, url: &url.URL{Scheme: "http", Host: nodetest.Address(nodetest.FreeBlock(t))}}
	if h != nil {
		m.start(h)
	}
	return m
}

func (m *member) start(h http.HandlerFunc) {
	l, err := net.Listen("tcp", m.url.Host)
	if err != nil {
		m.t.Fatal(err)
	}
	m.going.Store(false)
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/ready" {
			m.served.Add(1)
			h(w, r)
		} else if m.going.Load() {
			w.WriteHeader(503)
		}
	})}
	m.server = s
	go func() { _ = s.Serve(l) }()
	m.t.Cleanup(func() { s.Close() })
}

func balanced(t *testing.T, rule gateway.Rule, members ...*member) *front {
	for _, m := range members {
		rule.Upstreams = append(rule.Upstreams, m.url)
	}
	f, _ := newCluster(t).logging(t, rule)
	f.serve(f.guard.Proxy())
	return f
}

func mirror(w http.ResponseWriter, r *http.Request) {
	b, _ := io.ReadAll(r.Body)
	fmt.Fprintf(w, "%s %s", r.Host, b)
}

func TestUpstreams_RestartInTurn(t *testing.T) {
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
		mirror(w, r)
	}
	members := []*member{newMember(t, order), newMember(t, order)}
	f := balanced(t, gateway.Rule{UpstreamReady: "/ready", ConnectWait: 20 * time.Second}, members...)

	load, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	var done [4]atomic.Int64
	for c := range done {
		callers.Go(func() {
			for ; load.Err() == nil; done[c].Add(1) {
				key := fmt.Sprintf("order-%d-%d", c, done[c].Load())
				first := f.send("PUT", "/orders", key, "{}")
				if first.status != 200 || first.header.Get("Onced-Outcome") != "committed" {
					t.Errorf("%s during a rolling restart: response = %d %s (%v), want 200 and committed",
						key, first.status, first.body, first.err)
				}
				f.same(first, f.send("PUT", "/orders", key, "{}"))
			}
		})
	}

	grows := func(n *atomic.Int64) {
		before := n.Load()
		eventually(t, "requests are served", func() bool { return n.Load() > before+1 })
	}
	for i := range nodetest.Length(2, 10) {
		m := members[i%2]
		grows(&m.served)
		m.going.Store(true)
		eventually(t, "the unready instance counts as down", func() bool { return !f.guard.Upstreams()[m.url.String()] })
		for c := range done {
			grows(&done[c])
		}

		before := m.served.Load()
		for c := range done {
			grows(&done[c])
		}
		if err := m.server.Shutdown(t.Context()); err != nil || m.served.Load() != before {
			t.Errorf("an unready instance got %d requests and shut down with %v, want 0 and nil",
				m.served.Load()-before, err)
		}

		grows(&members[1-i%2].served)
		m.start(order)
		grows(&m.served)
	}

	stop()
	callers.Wait()
	if page, err := f.client(t).Uncertain(t.Context(), client.UncertainRequest{}); err != nil || len(page.Records) > 0 || doubles.Load() > 0 {
		t.Errorf("after the restarts %d orders ran twice, and the uncertain keys are %v (%v); want none of either",
			doubles.Load(), page, err)
	}
	t.Logf("%d and %d orders", members[0].served.Load(), members[1].served.Load())
}

func TestUpstreams_MoveOnOnlyUnsent(t *testing.T) {
	t.Parallel()
	for _, methods := range [][]string{{"PUT", "GET"}, {}} {
		for _, method := range []string{"PUT", "GET"} {
			away, plain, good := newMember(t, nil), newMember(t, mirror), newMember(t, mirror)
			plain.url.Scheme = "https" // the handshake fails
			f := balanced(t, gateway.Rule{Methods: methods}, away, plain, good)
			if g := f.is(f.send(method, "/", "order-0001", "{}"), 200, ""); string(g.body) != good.url.Host+" {}" {
				t.Errorf("response after two failed connects = %q, want the third instance's host and the whole body",
					g.body)
			}
			if up := f.guard.Upstreams(); up[away.url.String()] || !up[good.url.String()] {
				t.Errorf("Upstreams = %v, want the stopped instance down and the serving one up", up)
			}

			dies := newMember(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
			f = balanced(t, gateway.Rule{Methods: methods, ConnectWait: time.Minute}, dies, good)
			if g := f.send(method, "/", "order-0001", ""); g.status != 502 || dies.served.Load() != 1 || good.served.Load() != 1 {
				t.Errorf("%s (guarded: %q) to an instance that aborts: status %d, want 502 and no second send",
					method, methods, g.status)
			}
		}
	}
}

func TestUpstreams_ConnectWait(t *testing.T) {
	t.Parallel()
	m := newMember(t, nil)
	f := balanced(t, gateway.Rule{ConnectWait: 60 * time.Millisecond}, m, newMember(t, nil))
	f.is(f.post("/", "order-0001", ""), 502, "upstream_unreachable")
	f.want(t, "order-0001", "released")
	f = balanced(t, gateway.Rule{ConnectWait: time.Minute}, m)
	answer := make(chan got)
	go func() { answer <- f.post("/", "order-0001", "") }()
	eventually(t, "a connect fails", func() bool { return !f.guard.Upstreams()[m.url.String()] })
	m.start(mirror)
	f.is(nodetest.Receive(t, answer), 200, "")
}

func TestUpstreams_GatewayClosesFirst(t *testing.T) {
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
		newFront(t, s.URL, gateway.Rule{UpstreamIdle: idle}).post("/", "order-0001", "")
		eventually(t, "the gateway closes its idle connection", closed.Load)
	}
}

// The record's probe names an instance that is down, and is not the first of the gateway
// that asks.
func TestUpstreams_QuestionsGoToAnyInstance(t *testing.T) {
	t.Parallel()
	away, there := newMember(t, nil), newMember(t, func(w http.ResponseWriter, r *http.Request) {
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
	rule := gateway.Rule{Caller: callerOf(t, "whoami:/me#/id"), Probe: &gateway.Probe{URL: "/of/{caller}/{key}"}}
	f := balanced(t, rule, away, there)
	f.is(f.pay("order-0001", "Authorization: ann"), 500, "")
	rule.Upstreams = []*url.URL{there.url, away.url}
	other := f.beside(rule)
	other.serve(other.guard.Proxy())
	var probing sync.WaitGroup
	probing.Go(func() { other.guard.Probe(t.Context()) })
	t.Cleanup(probing.Wait)
	eventually(t, "a probe of the other instance settles the key", func() bool {
		return f.pay("order-0001", "Authorization: ann").status == 201
	})
}

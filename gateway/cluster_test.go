package gateway_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-json-experiment/json"
	"go.uber.org/goleak"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/memnode"
)

func TestMain(m *testing.M) {
	nodetest.LengthenTimeouts()
	nodetest.Together(8)
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction(nodetest.HTTPLinger))
}

// cluster is the real state machine behind the real HTTP API, but without a log. A test
// can set its clock forward.
type cluster struct {
	*memnode.Node
	server *httptest.Server

	mu      sync.Mutex // guards all below
	machine *fsm.Machine
	ahead   time.Duration
	at      time.Time     // time that the clock shows if it stands still
	fault   error         // returned instead of every decision
	stuck   chan struct{} // decisions wait until it is closed
	settled func() error  // called instead of every decision except a reserve
	old     idem.Code     // the cluster is at feature level 1, and responds to commands of later levels with this code
}

// unusedAddress returns an address where nobody listens. A port that the system has
// chosen would not do: once it is closed, the server of another test may get it.
func unusedAddress(t testing.TB) string { return nodetest.Address(nodetest.FreeBlock(t)) }

func newCluster(t testing.TB) *cluster { return newClusterAt(t, "127.0.0.1:0") }

func newClusterAt(t testing.TB, address string) *cluster {
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	n := &cluster{machine: fsm.New(fsm.NewMemory())}
	n.Node = memnode.New(&n.mu, n.machine, n.moment, n.faultOf)
	n.server = &httptest.Server{Listener: l}
	n.server.Config = httpapi.NewHTTPServer(httpapi.New(httpapi.Options{Node: n})) // it sees callers leave
	n.server.Start()
	t.Cleanup(n.server.Close)
	return n
}

func (n *cluster) now() fsm.Time {
	if !n.at.IsZero() {
		return fsm.TimeOf(n.at)
	}
	return fsm.TimeOf(time.Now().Add(n.ahead))
}

func (n *cluster) moment() fsm.Moment {
	return fsm.Moment{Time: n.now(), Lease: fsm.LeaseTime(n.now())}
}

func (n *cluster) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	n.mu.Lock()
	stuck := n.stuck
	n.mu.Unlock()
	if stuck != nil {
		select {
		case <-stuck:
		case <-time.After(nodetest.Limit):
			return nil, errors.New("the test has left the cluster stuck")
		}
	}
	return n.Node.Propose(ctx, cmds, wait)
}

func (n *cluster) faultOf(cmds []*fsm.Command) error {
	fault := n.fault
	if cmds == nil {
		return fault
	}
	if n.old != "" {
		cmds[0].Traceparent = "" // like a node that does not know it
		if fsm.LevelOf(cmds[0]) > 1 {
			fault = &idem.Error{Code: n.old, Applied: idem.AppliedNo}
		}
	}
	if n.settled != nil && cmds[0].Token != 0 {
		fault = n.settled()
	}
	return fault
}

// set changes fields that mu guards.
func (n *cluster) set(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// client returns a client of the cluster.
func (n *cluster) client(t testing.TB) *client.Client {
	t.Helper()
	transport := &http.Transport{MaxIdleConnsPerHost: 512}
	c, err := client.New(client.WithEndpoints(n.server.URL), client.WithoutDiscovery(), client.WithTransport(transport))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(); transport.CloseIdleConnections() })
	return c
}

// policy creates or changes a namespace.
func (n *cluster) policy(t testing.TB, name, policy string) {
	t.Helper()
	req, _ := http.NewRequest(http.MethodPut, n.server.URL+"/v1/namespaces/"+name, strings.NewReader(policy))
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	b, _ := io.ReadAll(res.Body)
	res.Body.Close()
	http.DefaultTransport.(*http.Transport).CloseIdleConnections()
	if res.StatusCode/100 != 2 {
		t.Fatalf("setting the policy of the namespace %s: response = %d %s, want 2xx", name, res.StatusCode, b)
	}
}

// record returns the record of a key as callers see it, or nil.
func (n *cluster) record(t testing.TB, key string) *idem.Record {
	t.Helper()
	rec, err := n.client(t).Get(within(t), client.GetRequest{Key: key})
	if err != nil {
		return nil
	}
	return rec
}

// want checks the status of a key; "" means that there is no record.
func (n *cluster) want(t testing.TB, key, status string) {
	t.Helper()
	got := ""
	if rec := n.record(t, key); rec != nil {
		got = rec.Status
	}
	if got != status {
		t.Errorf("record of the key %s: status = %q, want %q (empty means no record)", key, got, status)
	}
}

// front is a gateway in front of an upstream, with a client that calls it.
type front struct {
	*cluster
	t      testing.TB
	guard  *gateway.Guard
	server *httptest.Server
	caller *http.Client
	events chan gateway.Event
}

func parseURL(t testing.TB, s string) *url.URL {
	t.Helper()
	u, err := url.Parse(s)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// newFront puts a reverse proxy with one rule in front of upstream.
func newFront(t testing.TB, upstream string, rule gateway.Rule) *front {
	t.Helper()
	rule.Upstream = parseURL(t, upstream)
	f := frontOf(t, rule)
	f.serve(f.guard.Proxy())
	return f
}

// newWrapped wraps a handler with a middleware that has one rule.
func newWrapped(t testing.TB, handler http.HandlerFunc, rule gateway.Rule) *front {
	t.Helper()
	f := frontOf(t, rule)
	f.serve(f.guard.Middleware(handler))
	return f
}

func frontOf(t testing.TB, rules ...gateway.Rule) *front {
	t.Helper()
	f := &front{cluster: newCluster(t), t: t, events: make(chan gateway.Event, 100_000)}
	var err error
	f.guard, err = gateway.New(gateway.Config{Client: f.client(t), Rules: rules, Observe: func(e gateway.Event) { f.events <- e }})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *front) serve(h http.Handler) {
	f.server = httptest.NewServer(h)
	// Connections are not reused, so that the caller's own net/http never repeats a
	// request unnoticed.
	transport := &http.Transport{DisableKeepAlives: true, DisableCompression: true, ResponseHeaderTimeout: 2 * nodetest.Limit}
	f.caller = &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	f.t.Cleanup(func() {
		transport.CloseIdleConnections()
		f.server.Close()
		ctx, cancel := context.WithTimeout(context.Background(), nodetest.Limit)
		defer cancel()
		if err := f.guard.Wait(ctx); err != nil {
			f.t.Errorf("the guard did not end: %v", err)
		}
	})
}

// got is what a caller has received.
type got struct {
	request string // its method, target and key, for failure messages
	status  int
	header  http.Header
	body    []byte
	code    string // of a problem, or ""
	err     error
}

// post sends a request with a key. headers are pairs of name and value.
func (f *front) post(path, key, body string, headers ...string) got {
	f.t.Helper()
	return f.send(http.MethodPost, path, key, body, headers...)
}

// postUntilSent is post for a rule with a short Timeout. On a busy machine that can end
// before the upstream is connected. Then nothing was sent, and the key is free again.
func (f *front) postUntilSent(path, key, body string) (g got) {
	f.t.Helper()
	eventually(f.t, "the request is sent", func() bool {
		g = f.post(path, key, body)
		return g.code != "upstream_unreachable"
	})
	return g
}

func (f *front) send(method, path, key, body string, headers ...string) got {
	var r io.Reader
	if body != "" {
		r = strings.NewReader(body)
	}
	req, err := http.NewRequest(method, f.server.URL+path, r)
	if err != nil {
		return got{err: err}
	}
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i+1 < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	return f.do(req)
}

func (f *front) do(req *http.Request) got {
	request := fmt.Sprintf("%s %.100s with the key %.60q", req.Method, req.URL.RequestURI(), req.Header["Idempotency-Key"])
	res, err := f.caller.Do(req)
	if err != nil {
		return got{request: request, err: err}
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	g := got{request: request, status: res.StatusCode, header: res.Header, body: b, err: err}
	if res.Header.Get("Content-Type") == "application/problem+json" {
		var p idem.Problem
		_ = json.Unmarshal(b, &p)
		g.code = string(p.Code)
	}
	return g
}

// is checks the status of a response and the code of its problem ("": none).
func (f *front) is(g got, status int, code string) got {
	f.t.Helper()
	if g.err != nil || g.status != status || g.code != code {
		f.t.Fatalf("%s: status %d and problem code %q, want %d and %q (error %v, body %s)",
			g.request, g.status, g.code, status, code, g.err, g.body)
	}
	return g
}

// same checks that a replay equals the first response.
func (f *front) same(first, again got) {
	f.t.Helper()
	if again.err != nil || first.status != again.status || !bytes.Equal(first.body, again.body) {
		f.t.Errorf("retry of %s: response = %d %.200q (error %v), want a replay of the first response, %d %.200q",
			again.request, again.status, again.body, again.err, first.status, first.body)
	}
	if again.header.Get("Idempotent-Replayed") != "true" || first.header.Get("Idempotent-Replayed") == "true" {
		f.t.Errorf("%s: Idempotent-Replayed is %q in the first response and %q in the retry's, want true only in the retry's",
			again.request, first.header.Get("Idempotent-Replayed"), again.header.Get("Idempotent-Replayed"))
	}
}

// exchange is an upstream on plain sockets that counts the effects of requests.
type exchange struct {
	listener net.Listener
	wg       sync.WaitGroup

	mu      sync.Mutex // guards all below
	effects map[string]int
	conns   map[net.Conn]bool
}

// start listens, and passes each connection to serve.
func (x *exchange) start(t testing.TB, serve func(net.Conn)) string {
	t.Helper()
	x.effects, x.conns = map[string]int{}, map[net.Conn]bool{}
	var err error
	if x.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}

	x.wg.Go(func() {
		for {
			conn, err := x.listener.Accept()
			if err != nil {
				return
			}
			x.mu.Lock()
			x.conns[conn] = true
			x.mu.Unlock()
			x.wg.Go(func() {
				defer conn.Close()
				serve(conn)
			})
		}
	})

	t.Cleanup(func() {
		x.listener.Close()
		x.mu.Lock()
		for c := range x.conns {
			c.Close()
		}
		x.mu.Unlock()
		x.wg.Wait()
	})
	return "http://" + x.listener.Addr().String()
}

// did counts an effect of the key, and returns the number of effects of all keys.
func (x *exchange) did(key string) int {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.effects[key]++
	n := 0
	for _, c := range x.effects {
		n += c
	}
	return n
}

func (x *exchange) count(key string) int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.effects[key]
}

// within returns the context for a call that must succeed.
func within(t testing.TB) context.Context {
	ctx, cancel := nodetest.Patient(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// eventually polls until f returns true.
func eventually(t testing.TB, what string, f func() bool) {
	t.Helper()
	patience, cancel := nodetest.Patient(context.Background(), 20*time.Second)
	defer cancel()
	for !f() {
		if patience.Err() != nil {
			t.Fatalf("timed out after 20 s of waiting until %s", what)
		}
		timer := time.NewTimer(2 * time.Millisecond)
		<-timer.C
	}
}

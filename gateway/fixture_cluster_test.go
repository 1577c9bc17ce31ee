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

// testCluster is the real state machine behind the real HTTP API, but without a log. A test
// can set its clock forward.
type testCluster struct {
	*memnode.Node
	server *httptest.Server

	mu           sync.Mutex // guards all below
	machine      *fsm.Machine
	clockOffset  time.Duration
	frozenTime   time.Time     // time that the clock shows if it stands still
	fault        error         // returned instead of every decision
	blockUntil   chan struct{} // decisions wait until it is closed
	onSettle     func() error  // called instead of every decision except a reserve
	oldLevelCode idem.Code     // the cluster is at feature level 1, and responds to commands of later levels with this code
}

// unusedAddress returns an address where nobody listens. A port that the system has
// chosen would not do: once it is closed, the server of another test may get it.
func unusedAddress(t testing.TB) string { return nodetest.Address(nodetest.FreeBlock(t)) }

func startCluster(t testing.TB) *testCluster { return startClusterAt(t, "127.0.0.1:0") }

func startClusterAt(t testing.TB, address string) *testCluster {
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	tc := &testCluster{machine: fsm.New(fsm.NewMemory())}
	tc.Node = memnode.New(&tc.mu, tc.machine, tc.currentMoment, tc.injectedFault)
	tc.server = &httptest.Server{Listener: l}
	tc.server.Config = httpapi.NewHTTPServer(httpapi.New(httpapi.Options{Node: tc})) // it sees callers leave
	tc.server.Start()
	t.Cleanup(tc.server.Close)
	return tc
}

func (tc *testCluster) now() fsm.Time {
	if !tc.frozenTime.IsZero() {
		return fsm.TimeOf(tc.frozenTime)
	}
	return fsm.TimeOf(time.Now().Add(tc.clockOffset))
}

func (tc *testCluster) currentMoment() fsm.Moment {
	return fsm.Moment{Time: tc.now(), Lease: fsm.LeaseTime(tc.now())}
}

func (tc *testCluster) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	tc.mu.Lock()
	stuck := tc.blockUntil
	tc.mu.Unlock()
	if stuck != nil {
		select {
		case <-stuck:
		case <-time.After(nodetest.Limit):
			return nil, errors.New("the test has left the cluster stuck")
		}
	}
	return tc.Node.Propose(ctx, cmds, wait)
}

func (tc *testCluster) injectedFault(cmds []*fsm.Command) error {
	fault := tc.fault
	if cmds == nil {
		return fault
	}
	if tc.oldLevelCode != "" {
		cmds[0].Traceparent = "" // like a node that does not know it
		if fsm.LevelOf(cmds[0]) > 1 {
			fault = &idem.Error{Code: tc.oldLevelCode, Applied: idem.AppliedNo}
		}
	}
	if tc.onSettle != nil && cmds[0].Token != 0 {
		fault = tc.onSettle()
	}
	return fault
}

// withLock changes fields that mu guards.
func (tc *testCluster) withLock(f func()) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	f()
}

// newClient returns a client of the cluster.
func (tc *testCluster) newClient(t testing.TB) *client.Client {
	t.Helper()
	transport := &http.Transport{MaxIdleConnsPerHost: 512}
	c, err := client.New(client.WithEndpoints(tc.server.URL), client.WithoutDiscovery(), client.WithTransport(transport))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(); transport.CloseIdleConnections() })
	return c
}

// setPolicy creates or changes a namespace.
func (tc *testCluster) setPolicy(t testing.TB, name, policy string) {
	t.Helper()
	req, _ := http.NewRequest(http.MethodPut, tc.server.URL+"/v1/namespaces/"+name, strings.NewReader(policy))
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

// getRecord returns the record of a key as callers see it, or nil.
func (tc *testCluster) getRecord(t testing.TB, key string) *idem.Record {
	t.Helper()
	rec, err := tc.newClient(t).Get(contextWithTimeout(t), client.GetRequest{Key: key})
	if err != nil {
		return nil
	}
	return rec
}

// assertKeyStatus checks the status of a key; "" means that there is no record.
func (tc *testCluster) assertKeyStatus(t testing.TB, key, status string) {
	t.Helper()
	got := ""
	if rec := tc.getRecord(t, key); rec != nil {
		got = rec.Status
	}
	if got != status {
		t.Errorf("record of the key %s: status = %q, want %q (empty means no record)", key, got, status)
	}
}

// testGateway is a gateway in front of an upstream, with a client that calls it.
type testGateway struct {
	*testCluster
	t          testing.TB
	guard      *gateway.Guard
	server     *httptest.Server
	httpClient *http.Client
	events     chan gateway.Event
}

func parseURL(t testing.TB, s string) *url.URL {
	t.Helper()
	u, err := url.Parse(s)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// startProxy puts a reverse proxy with one rule in front of upstream.
func startProxy(t testing.TB, upstream string, rule gateway.Rule) *testGateway {
	t.Helper()
	rule.Upstream = parseURL(t, upstream)
	gw := newTestGateway(t, rule)
	gw.serve(gw.guard.Proxy())
	return gw
}

// startMiddleware wraps a handler with a middleware that has one rule.
func startMiddleware(t testing.TB, handler http.HandlerFunc, rule gateway.Rule) *testGateway {
	t.Helper()
	gw := newTestGateway(t, rule)
	gw.serve(gw.guard.Middleware(handler))
	return gw
}

func newTestGateway(t testing.TB, rules ...gateway.Rule) *testGateway {
	t.Helper()
	gw := &testGateway{testCluster: startCluster(t), t: t, events: make(chan gateway.Event, 100_000)}
	var err error
	gw.guard, err = gateway.New(gateway.Config{Client: gw.newClient(t), Rules: rules, Observe: func(e gateway.Event) { gw.events <- e }})
	if err != nil {
		t.Fatal(err)
	}
	return gw
}

func (gw *testGateway) serve(h http.Handler) {
	gw.server = httptest.NewServer(h)
	// Connections are not reused, so that the caller's own net/http never repeats a
	// request unnoticed.
	transport := &http.Transport{DisableKeepAlives: true, DisableCompression: true, ResponseHeaderTimeout: 2 * nodetest.Limit}
	gw.httpClient = &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	gw.t.Cleanup(func() {
		transport.CloseIdleConnections()
		gw.server.Close()
		ctx, cancel := context.WithTimeout(context.Background(), nodetest.Limit)
		defer cancel()
		if err := gw.guard.Wait(ctx); err != nil {
			gw.t.Errorf("the guard did not end: %v", err)
		}
	})
}

// testResponse is what a caller has received.
type testResponse struct {
	request string // its method, target and key, for failure messages
	status  int
	header  http.Header
	body    []byte
	code    string // of a problem, or ""
	err     error
}

// post sends a request with a key. headers are pairs of name and value.
func (gw *testGateway) post(path, key, body string, headers ...string) testResponse {
	gw.t.Helper()
	return gw.send(http.MethodPost, path, key, body, headers...)
}

// postUntilSent is post for a rule with a short Timeout. On a busy machine that can end
// before the upstream is connected. Then nothing was sent, and the key is free again.
func (gw *testGateway) postUntilSent(path, key, body string) (resp testResponse) {
	gw.t.Helper()
	waitUntil(gw.t, "the request is sent", func() bool {
		resp = gw.post(path, key, body)
		return resp.code != "upstream_unreachable"
	})
	return resp
}

func (gw *testGateway) send(method, path, key, body string, headers ...string) testResponse {
	var r io.Reader
	if body != "" {
		r = strings.NewReader(body)
	}
	req, err := http.NewRequest(method, gw.server.URL+path, r)
	if err != nil {
		return testResponse{err: err}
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
	return gw.doRequest(req)
}

func (gw *testGateway) doRequest(req *http.Request) testResponse {
	request := fmt.Sprintf("%s %.100s with the key %.60q", req.Method, req.URL.RequestURI(), req.Header["Idempotency-Key"])
	res, err := gw.httpClient.Do(req)
	if err != nil {
		return testResponse{request: request, err: err}
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	resp := testResponse{request: request, status: res.StatusCode, header: res.Header, body: b, err: err}
	if res.Header.Get("Content-Type") == "application/problem+json" {
		var p idem.Problem
		_ = json.Unmarshal(b, &p)
		resp.code = string(p.Code)
	}
	return resp
}

// assertStatus checks the status of a response and the code of its problem ("": none).
func (gw *testGateway) assertStatus(resp testResponse, status int, code string) testResponse {
	gw.t.Helper()
	if resp.err != nil || resp.status != status || resp.code != code {
		gw.t.Fatalf("%s: status %d and problem code %q, want %d and %q (error %v, body %s)",
			resp.request, resp.status, resp.code, status, code, resp.err, resp.body)
	}
	return resp
}

// assertReplayed checks that a replay equals the first response.
func (gw *testGateway) assertReplayed(first, again testResponse) {
	gw.t.Helper()
	if again.err != nil || first.status != again.status || !bytes.Equal(first.body, again.body) {
		gw.t.Errorf("retry of %s: response = %d %.200q (error %v), want a replay of the first response, %d %.200q",
			again.request, again.status, again.body, again.err, first.status, first.body)
	}
	if again.header.Get("Idempotent-Replayed") != "true" || first.header.Get("Idempotent-Replayed") == "true" {
		gw.t.Errorf("%s: Idempotent-Replayed is %q in the first response and %q in the retry's, want true only in the retry's",
			again.request, first.header.Get("Idempotent-Replayed"), again.header.Get("Idempotent-Replayed"))
	}
}

// tcpUpstream is an upstream on plain sockets that counts the effects of requests.
type tcpUpstream struct {
	listener net.Listener
	wg       sync.WaitGroup

	mu      sync.Mutex // guards all below
	effects map[string]int
	conns   map[net.Conn]bool
}

// start listens, and passes each connection to serve.
func (u *tcpUpstream) start(t testing.TB, serve func(net.Conn)) string {
	t.Helper()
	u.effects, u.conns = map[string]int{}, map[net.Conn]bool{}
	var err error
	if u.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}

	u.wg.Go(func() {
		for {
			conn, err := u.listener.Accept()
			if err != nil {
				return
			}
			u.mu.Lock()
			u.conns[conn] = true
			u.mu.Unlock()
			u.wg.Go(func() {
				defer conn.Close()
				serve(conn)
			})
		}
	})

	t.Cleanup(func() {
		u.listener.Close()
		u.mu.Lock()
		for c := range u.conns {
			c.Close()
		}
		u.mu.Unlock()
		u.wg.Wait()
	})
	return "http://" + u.listener.Addr().String()
}

// recordEffect counts an effect of the key, and returns the number of effects of all keys.
func (u *tcpUpstream) recordEffect(key string) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.effects[key]++
	n := 0
	for _, c := range u.effects {
		n += c
	}
	return n
}

func (u *tcpUpstream) effectCount(key string) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.effects[key]
}

// contextWithTimeout returns the context for a call that must succeed.
func contextWithTimeout(t testing.TB) context.Context {
	ctx, cancel := nodetest.Patient(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// waitUntil polls until f returns true.
func waitUntil(t testing.TB, what string, f func() bool) {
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

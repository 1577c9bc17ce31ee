package gateway_test

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// testGateway is a gateway in front of an upstream, with a client that calls it.
type testGateway struct {
	*testCluster
	t          testing.TB
	guard      *gateway.Guard
	server     *httptest.Server
	httpClient *http.Client
	events     chan gateway.Event
}

func (gw *testGateway) startServerAndClient(h http.Handler) {
	gw.server = httptest.NewServer(h)
	// Connections are not reused, so that the caller's own net/http never repeats a
	// request unnoticed.
	transport := &http.Transport{DisableKeepAlives: true, DisableCompression: true, ResponseHeaderTimeout: 2 * nodetest.WaitLimit}
	gw.httpClient = &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	gw.t.Cleanup(func() {
		transport.CloseIdleConnections()
		gw.server.Close()
		ctx, cancel := context.WithTimeout(context.Background(), nodetest.WaitLimit)
		defer cancel()
		if err := gw.guard.Wait(ctx); err != nil {
			gw.t.Errorf("the guard did not end: %v", err)
		}
	})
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

// assertStatusAndCode checks the status of a response and the code of its problem ("": none).
func (gw *testGateway) assertStatusAndCode(resp testResponse, status int, code string) testResponse {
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

func parseURLOrFail(t testing.TB, s string) *url.URL {
	t.Helper()
	u, err := url.Parse(s)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func mustParseURL(t *testing.T, s string) *url.URL {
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
	rule.Upstream = parseURLOrFail(t, upstream)
	gw := newTestGateway(t, rule)
	gw.startServerAndClient(gw.guard.Proxy())
	return gw
}

// startMiddleware wraps a handler with a middleware that has one rule.
func startMiddleware(t testing.TB, handler http.HandlerFunc, rule gateway.Rule) *testGateway {
	t.Helper()
	gw := newTestGateway(t, rule)
	gw.startServerAndClient(gw.guard.Middleware(handler))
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

// testResponse is what a caller has received.
type testResponse struct {
	request string // its method, target and key, for failure messages
	status  int
	header  http.Header
	body    []byte
	code    string // of a problem, or ""
	err     error
}

// newGatewayOnSameCluster adds another gateway in front of the same cluster.
func (gw *testGateway) newGatewayOnSameCluster(rules ...gateway.Rule) *testGateway {
	gw.t.Helper()
	g := &testGateway{testCluster: gw.testCluster, t: gw.t, events: make(chan gateway.Event, 100_000)}
	var err error
	g.guard, err = gateway.New(gateway.Config{Client: gw.newClient(gw.t), Rules: rules, Observe: func(e gateway.Event) { g.events <- e }})
	if err != nil {
		gw.t.Fatal(err)
	}
	return g
}

func (gw *testGateway) postPayment(key, credential string) testResponse {
	gw.t.Helper()
	name, value, _ := strings.Cut(credential, ": ")
	return gw.post("/pay", key, `{"amount":7}`, name, value)
}

// assertRefusedWithoutLeak checks that a response is a refusal that shows nothing of an outcome.
func (gw *testGateway) assertRefusedWithoutLeak(resp testResponse, status int, code string) {
	gw.t.Helper()
	if gw.assertStatusAndCode(resp, status, code); strings.Contains(string(resp.body), "receipt") {
		gw.t.Errorf("the refusal shows the outcome: %s", resp.body)
	}
}

func (gw *testGateway) appliedIndex() uint64 {
	gw.testCluster.mu.Lock()
	defer gw.testCluster.mu.Unlock()
	return gw.machine.Index()
}

// upgradeAndNewGatewayWithLog returns a gateway for the cluster that does not serve yet, and its warnings. It
// raises the cluster to the newest feature level.
func (tc *testCluster) upgradeAndNewGatewayWithLog(t testing.TB, rules ...gateway.Rule) (*testGateway, *capturedLog) {
	t.Helper()
	gw, log := &testGateway{testCluster: tc, t: t, events: make(chan gateway.Event, 10_000)}, &capturedLog{}
	_, err := tc.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	gw.guard, err = gateway.New(gateway.Config{
		Client: tc.newClient(t), Rules: rules, Observe: func(e gateway.Event) { gw.events <- e },
		Logger: log.warningLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return gw, log
}

// guardStarter puts one kind of guard before a handler.
type guardStarter func(*testCluster, http.HandlerFunc, ...gateway.Rule) (*testGateway, *capturedLog)

func middlewareStarter(t *testing.T) guardStarter {
	return func(tc *testCluster, h http.HandlerFunc, rules ...gateway.Rule) (*testGateway, *capturedLog) {
		gw, log := tc.upgradeAndNewGatewayWithLog(t, rules...)
		gw.startServerAndClient(gw.guard.Middleware(h))
		return gw, log
	}
}

func proxyStarter(t *testing.T) guardStarter {
	return func(tc *testCluster, h http.HandlerFunc, rules ...gateway.Rule) (*testGateway, *capturedLog) {
		upstream := parseURLOrFail(t, startQuietServer(t, h))
		for i := range rules {
			rules[i].Upstream = upstream
		}
		gw, log := tc.upgradeAndNewGatewayWithLog(t, rules...)
		gw.startServerAndClient(gw.guard.Proxy())
		return gw, log
	}
}

func runAsMiddlewareAndProxy(t *testing.T, test func(*testing.T, guardStarter)) {
	t.Parallel()
	t.Run("middleware", func(t *testing.T) { test(t, middlewareStarter(t)) })
	t.Run("proxy", func(t *testing.T) { test(t, proxyStarter(t)) })
}

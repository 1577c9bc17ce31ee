package httpapi

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/httpapi/plainhttp"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/events"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/openapitest"
	"github.com/onced/onced/internal/lab/testio"
)

// testServer is a running HTTP server and its node.
type testServer struct {
	t      testing.TB
	node   *fakeNode
	srv    *Server
	url    string
	addr   string
	logs   *testio.Buffer
	client *http.Client
	dial   dialFunc

	mu              sync.Mutex // guards requestContexts
	requestContexts []context.Context
}

func startTestServer(t testing.TB, options ...func(*Options)) *testServer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return startServerOnListener(t, l, new(net.Dialer).DialContext, options...)
}

// startServerOnPipes is startTestServer for a test in virtual time.
func startServerOnPipes(t testing.TB, options ...func(*Options)) *testServer {
	t.Helper()
	t.Cleanup(func() { time.Sleep(time.Minute) }) // the server's timers end
	l := testio.NewPipeListener()
	return startServerOnListener(t, l, func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		l.Connect(far)
		return near, nil
	}, options...)
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func startServerOnListener(t testing.TB, l net.Listener, dial dialFunc, options ...func(*Options)) *testServer {
	t.Helper()
	ts := &testServer{t: t, dial: dial, node: newFakeNode(), logs: &testio.Buffer{}}
	ids := 0
	var mu sync.Mutex
	o := Options{
		Node: ts.node, Version: "v0.0.0-test",
		Logger: slog.New(slog.NewTextHandler(ts.logs, &slog.HandlerOptions{Level: slog.LevelDebug})),
		NewID: func() string {
			mu.Lock()
			defer mu.Unlock()
			ids++
			return "made-here-" + strconv.Itoa(1000000+ids)
		},
	}
	for _, f := range options {
		f(&o)
	}
	ts.srv = New(o)

	config := NewHTTPServer(ts.srv)
	config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ts.mu.Lock()
		ts.requestContexts = append(ts.requestContexts, r.Context())
		ts.mu.Unlock()
		ts.srv.ServeHTTP(w, r)
	})
	config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server := plainhttp.New(config) // as in the product
	server.Streams = Streams
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()

	transport := &http.Transport{DialContext: dial, ResponseHeaderTimeout: 2 * nodetest.WaitLimit}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		_ = server.Close()
		nodetest.Receive(t, served)
		for end := time.Now().Add(nodetest.WaitLimit); ts.node.state.openViews.Load() != 0; time.Sleep(time.Millisecond) {
			if time.Now().After(end) { // a caller that disconnected may have left one for a moment
				t.Errorf("%d views were not released", ts.node.state.openViews.Load())
				return
			}
		}
	})

	ts.addr = l.Addr().String()
	ts.url = "http://" + ts.addr
	ts.client = &http.Client{Transport: openAPIContract(t).Transport(transport, t.Errorf)}
	ts.client.CheckRedirect = func(*http.Request, []*http.Request) error {
		t.Error("the server responded with a redirect")
		return http.ErrUseLastResponse
	}
	return ts
}

// allowUnpublishedForms ends the checks against openapi.yaml, for requests that a node accepts although
// the document has no type for them: a number as a duration, and some null members.
func (ts *testServer) allowUnpublishedForms() *testServer {
	transport := &http.Transport{DialContext: ts.dial, ResponseHeaderTimeout: 2 * nodetest.WaitLimit}
	ts.t.Cleanup(transport.CloseIdleConnections)
	ts.client.Transport = transport
	return ts
}

// testResponse is a response, with its body both as sent and decoded.
type testResponse struct {
	t       testing.TB
	request string // method, path and the start of the body, for failure messages
	status  int
	header  http.Header
	raw     string
	json    map[string]any
}

// request sends a call. The client's transport checks the call and its response against openapi.yaml.
func (ts *testServer) request(method, path, body string, headers ...string) *testResponse {
	ts.t.Helper()
	var rd io.Reader
	if body != "" {
		rd = strings.NewReader(body)
	}
	req, err := http.NewRequest(method, ts.url+path, rd)
	if err != nil {
		ts.t.Fatal(err)
	}

	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i+1 < len(headers); i += 2 {
		if headers[i+1] == "-" {
			req.Header.Del(headers[i])
		} else {
			req.Header.Add(headers[i], headers[i+1])
		}
	}

	res, err := ts.client.Do(req)
	if err != nil {
		ts.t.Fatal(err)
	}
	defer res.Body.Close()
	raw, err := io.ReadAll(res.Body)
	if err != nil {
		ts.t.Fatal(err)
	}

	resp := &testResponse{t: ts.t, status: res.StatusCode, header: res.Header, raw: string(raw)}
	resp.request = strings.TrimSpace(fmt.Sprintf("%s %s %.200s", method, path, body))
	if strings.Contains(resp.raw, `"response":1e400`) {
		return resp // valid JSON, but a number is too large for a float64
	}
	if strings.Contains(res.Header.Get("Content-Type"), "json") && len(raw) > 0 {
		if err := json.Unmarshal(raw, &resp.json); err != nil {
			ts.t.Fatalf("%s %s: body is not JSON: %v\n%s", method, path, err, raw)
		}
	}
	ts.assertCommonHeaders(req, resp)
	return resp
}

// postOp sends an operation to the default namespace.
func (ts *testServer) postOp(op, body string, headers ...string) *testResponse {
	ts.t.Helper()
	return ts.request("POST", "/v1/namespaces/default/"+op, body, headers...)
}

// assertCommonHeaders checks what is true of every response.
func (ts *testServer) assertCommonHeaders(req *http.Request, resp *testResponse) {
	ts.t.Helper()
	cache := "no-store"
	if resp.header.Get("Content-Security-Policy") != "" { // a file of the console, which reveals nothing
		cache = "no-cache"
	}
	for name, want := range map[string]string{"Cache-Control": cache, "Onced-Node": "n1"} {
		if v := resp.header.Get(name); v != want {
			ts.t.Errorf("%s %s: %s is %q, want %q", req.Method, req.URL.Path, name, v, want)
		}
	}
	if resp.header.Get("X-Correlation-ID") == "" {
		ts.t.Errorf("%s %s: the response lacks X-Correlation-ID", req.Method, req.URL.Path)
	}
	if resp.status >= 300 && resp.status < 400 {
		ts.t.Errorf("%s %s: status %d is a redirect", req.Method, req.URL.Path, resp.status)
	}
}

var loadOpenAPIContract = sync.OnceValues(func() (*openapitest.Contract, error) {
	c, err := openapitest.Load(openAPISource)
	if err == nil {
		c.LimitChecksPerResponse(nodetest.ShortOrLong(20, 0)) // 0: all
	}
	return c, err
})

// openAPIContract is openapi.yaml, with what the tests of this process have seen of it.
func openAPIContract(t testing.TB) *openapitest.Contract {
	t.Helper()
	c, err := loadOpenAPIContract()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// valueAt returns the member at a path of names, or nil.
func (resp *testResponse) valueAt(path ...string) any {
	var v any = resp.json
	for _, p := range path {
		m, ok := v.(map[string]any)
		if !ok {
			return nil
		}
		v = m[p]
	}
	return v
}

func (resp *testResponse) stringAt(path ...string) string {
	s, _ := resp.valueAt(path...).(string)
	return s
}

// wantStatus fails the test unless the response has the status.
func (resp *testResponse) wantStatus(status int) *testResponse {
	resp.t.Helper()
	if resp.status != status {
		resp.t.Fatalf("%s: status = %d, want %d: %s", resp.request, resp.status, status, resp.raw)
	}
	return resp
}

// wantProblem fails the test unless the response is a complete problem with the code.
func (resp *testResponse) wantProblem(status int, code idem.Code) *testResponse {
	resp.t.Helper()
	if resp.status != status || resp.stringAt("code") != string(code) {
		resp.t.Fatalf("%s: got %d %s, want %d %s: %s",
			resp.request, resp.status, resp.stringAt("code"), status, code, resp.raw)
	}
	if ct := resp.header.Get("Content-Type"); ct != "application/problem+json" {
		resp.t.Errorf("%s: Content-Type = %q, want application/problem+json", resp.request, ct)
	}
	if resp.stringAt("type") != ProblemTypeBase+string(code) || resp.stringAt("title") == "" ||
		resp.stringAt("detail") == "" || resp.valueAt("status") != float64(status) {
		resp.t.Errorf("%s: problem = %s, want its code's type, a title, a detail and status %d",
			resp.request, resp.raw, status)
	}

	// It is safe to take a new key only if this one never had a claim and can never get
	// one.
	safe := code.SafeNewKey() && (resp.valueAt("record") == nil || resp.valueAt("record", "attempt") == 0.0) &&
		!strings.Contains(resp.stringAt("detail"), "creation time is ahead")
	if resp.valueAt("retryable") != code.Retryable() || resp.valueAt("safeNewKey") != safe {
		resp.t.Errorf("%s: problem = %s, want retryable %t and safeNewKey %t",
			resp.request, resp.raw, code.Retryable(), safe)
	}

	if resp.stringAt("correlationId") != resp.header.Get("X-Correlation-ID") {
		resp.t.Errorf("%s: correlationId = %q, want %q as in the header",
			resp.request, resp.stringAt("correlationId"), resp.header.Get("X-Correlation-ID"))
	}
	if resp.status == 503 || resp.status == 429 || code == idem.CodeInFlight {
		seconds, err := strconv.ParseInt(resp.header.Get("Retry-After"), 10, 64)
		ms, _ := resp.valueAt("retryAfterMs").(float64)
		if err != nil || seconds < 1 || ms < 1 || float64(seconds)*1000 < ms {
			resp.t.Errorf("%s: Retry-After = %q, retryAfterMs = %v, want both positive and the header no shorter",
				resp.request, resp.header.Get("Retry-After"), resp.valueAt("retryAfterMs"))
		}
	}
	return resp
}

// wantDetail fails the test unless the detail contains part.
func (resp *testResponse) wantDetail(part string) *testResponse {
	resp.t.Helper()
	if !strings.Contains(resp.stringAt("detail"), part) {
		resp.t.Errorf("%s: detail = %q, want it to contain %q", resp.request, resp.stringAt("detail"), part)
	}
	return resp
}

// reserveKey claims key with attempt and returns the token.
func (ts *testServer) reserveKey(key, attempt string) string {
	ts.t.Helper()
	resp := ts.postOp("reserve", `{"key":"`+key+`","attemptId":"`+attempt+`"}`).wantStatus(201)
	return resp.stringAt("token")
}

// putNamespace creates a namespace with a policy.
func (ts *testServer) putNamespace(name, policy string) {
	ts.t.Helper()
	resp := ts.request("PUT", "/v1/namespaces/"+name, policy)
	if resp.status != 201 && resp.status != 200 {
		ts.t.Fatalf("%s: status = %d, want 200 or 201: %s", resp.request, resp.status, resp.raw)
	}
}

// assertStateUnchanged runs f and fails the test if the stored state has changed.
func (ts *testServer) assertStateUnchanged(f func()) {
	ts.t.Helper()
	before := ts.node.dumpNamespacesAndRecords()
	f()
	if after := ts.node.dumpNamespacesAndRecords(); after != before {
		ts.t.Errorf("a refused call changed the state from\n%s\nto\n%s", before, after)
	}
}

// sendRawRequest writes bytes to the socket. It returns the response once it is complete or the server closes
// the connection.
func (ts *testServer) sendRawRequest(request string) *http.Response {
	ts.t.Helper()
	conn, err := ts.dial(ts.t.Context(), "tcp", ts.addr)
	if err != nil {
		ts.t.Fatal(err)
	}
	ts.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(nodetest.WaitLimit))
	if _, err := io.WriteString(conn, request); err != nil {
		ts.t.Fatal(err)
	}
	return readHTTPResponseFromConn(ts.t, conn)
}

const (
	attemptA = "attempt-a-0000000001"
	attemptB = "attempt-b-0000000002"
)

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func itoa(n uint64) string { return strconv.FormatUint(n, 10) }

func waitFor(t testing.TB, what string, cond func() bool) {
	t.Helper()
	patience, cancel := nodetest.WithElasticTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for !cond() {
		if patience.Err() != nil {
			t.Fatalf("timed out after 10 s waiting for %s", what)
		}
		timer := time.NewTimer(time.Millisecond)
		<-timer.C
	}
}

func readHTTPResponseFromConn(t testing.TB, conn net.Conn) *http.Response {
	t.Helper()
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func decodeResponseAs[T any](t *testing.T, resp *testResponse) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(resp.raw), &v); err != nil {
		t.Fatalf("%s: decoding the response as %T: %v: %s", resp.request, v, err, resp.raw)
	}
	return v
}

func startServerAtTopFeatureLevel(t *testing.T) *testServer {
	ts := startTestServer(t)
	if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
		t.Fatal(err)
	}
	return ts
}

// startServerWithEventLog returns a server whose node reports the events that it applies.
func startServerWithEventLog(t *testing.T) (*testServer, *events.Log) {
	t.Helper()
	log := events.New()
	ts := startTestServer(t, func(o *Options) { o.Events = log })
	ts.node.onApplied = log.Applied
	return ts, log
}

func marshalToString(v any) (string, error) {
	b, err := json.Marshal(v)
	return string(b), err
}

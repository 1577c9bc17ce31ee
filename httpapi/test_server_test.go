package httpapi

import (
	"bytes"
	"context"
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
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi/plainhttp"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/openapitest"
)

// fakeNode is a cluster of one node without a log: a state machine, a clock that the
// test moves, and faults that the test sets.
type fakeNode struct {
	mu              sync.Mutex // guards everything below
	machine         *fsm.Machine
	clock           fsm.Time
	changed         chan struct{} // closed each time something is applied
	err             error         // returned by Propose and Read instead of a result
	panics          bool
	leader          string
	checks          []idem.Check
	decided         []*fsm.Command
	waits           []time.Duration
	timesToDeadline []time.Duration // time until the deadline when Propose was called
	reads           []fsm.ReadOptions
	ctxErrs         []error       // errors of the contexts when Propose returned
	blockProposals  chan struct{} // Propose waits until it is closed, or until its context ends
	noWait          bool          // duplicates do not wait
	mutateDecision  func(*fsm.Decision)
	state           *viewCountingEngine
	upgrade         idem.Upgrade
	otherNodes      []idem.NodeStatus
	onApplied       func(*fsm.Machine, uint64, *fsm.Entry, []fsm.Result)
}

var testStartTime = fsm.TimeOf(time.Date(2026, 11, 30, 10, 0, 0, 0, time.UTC))

// viewCountingEngine counts the views that have not been released. On a disk, such a view keeps all of its
// data from being deleted.
type viewCountingEngine struct {
	fsm.Engine
	openViews atomic.Int64
	scans     atomic.Int64 // scans of the live state instead of a view
}

func (e *viewCountingEngine) Scan(span fsm.Span, visit func(key, value []byte) bool) {
	e.scans.Add(1)
	e.Engine.Scan(span, visit)
}

func (e *viewCountingEngine) Freeze() fsm.Frozen {
	e.openViews.Add(1)
	return &countedView{e.Engine.Freeze(), e}
}

type countedView struct {
	fsm.Frozen
	engine *viewCountingEngine
}

func (v *countedView) Release() {
	v.engine.openViews.Add(-1)
	v.Frozen.Release()
}

func newFakeNode() *fakeNode {
	state := &viewCountingEngine{Engine: fsm.NewMemory()}
	return &fakeNode{
		upgrade: idem.Upgrade{Active: 1, Possible: 1},
		machine: fsm.New(state), state: state, clock: testStartTime, leader: "n1", changed: make(chan struct{}),
		checks: []idem.Check{{Name: "leader", OK: true, Detail: "n1"}, {Name: "caught-up", OK: true}},
	}
}

func (n *fakeNode) ID() string { return "n1" }

func (n *fakeNode) Generation() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Generation()
}

func (n *fakeNode) Leader() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leader
}

func (n *fakeNode) MembersTag() string { return "3f5a01bc" }

func (n *fakeNode) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	waitTimer := time.NewTimer(wait)
	defer waitTimer.Stop()

	n.mu.Lock()
	n.waits = append(n.waits, wait)
	deadline, _ := ctx.Deadline()
	n.timesToDeadline = append(n.timesToDeadline, time.Until(deadline))
	hold := n.blockProposals
	if n.noWait {
		wait = 0
	}
	n.mu.Unlock()

	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
		}
	}

	for {
		d, changed, err := n.applyCommands(ctx, cmds)
		if err != nil || wait == 0 || d.Results[0].Code != idem.CodeInFlight {
			return d, err
		}
		select {
		case <-changed:
		case <-waitTimer.C:
			return d, nil
		case <-ctx.Done():
			return d, nil
		}
	}
}

func (n *fakeNode) applyCommands(ctx context.Context, cmds []*fsm.Command) (*fsm.Decision, chan struct{}, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ctxErrs = append(n.ctxErrs, ctx.Err())
	n.panicIfAsked()
	if n.err != nil {
		return nil, nil, n.err
	}
	n.decided = append(n.decided, cmds...)
	index := n.machine.Index() + 1
	entry := &fsm.Entry{TimeUs: int64(n.clock), LeaseTimeUs: int64(n.clock), Commands: cmds}
	results := n.machine.Apply(index, entry)
	if n.onApplied != nil {
		n.onApplied(n.machine, index, entry, results)
	}
	close(n.changed)
	n.changed = make(chan struct{})
	d := &fsm.Decision{Index: index, Time: n.machine.Now(), Lease: n.machine.Moment().Lease, Results: results}
	if n.mutateDecision != nil {
		n.mutateDecision(d)
	}
	return d, n.changed, nil
}

func (n *fakeNode) Read(_ context.Context, o fsm.ReadOptions, f func(*fsm.Machine, fsm.Moment)) (uint64, fsm.Time, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reads = append(n.reads, o)
	n.panicIfAsked()
	if n.err != nil {
		return 0, 0, n.err
	}
	f(n.machine, n.currentMoment())
	return n.machine.Index(), n.clock, nil
}

// currentMoment must be called with mu held.
func (n *fakeNode) currentMoment() fsm.Moment {
	return fsm.Moment{Time: n.clock, Lease: fsm.LeaseTime(n.clock)}
}

func (n *fakeNode) View() *fsm.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.View()
}

// panicIfAsked must be called with mu held.
func (n *fakeNode) panicIfAsked() {
	if n.panics {
		panic("a secret of the inside")
	}
}

func (n *fakeNode) MoveLeader(context.Context, string) error { return n.err }

func (n *fakeNode) Ready() []idem.Check {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.panicIfAsked()
	return slices.Clone(n.checks)
}

func (n *fakeNode) Status(context.Context) idem.ClusterStatus {
	n.withLock(n.panicIfAsked)
	leader := n.Leader()
	s := idem.ClusterStatus{
		ClusterID: "c1", Leader: &leader, Term: 2, Quorum: idem.Quorum{Voters: 1, Reachable: 1, Needed: 1},
		Upgrade: n.upgrade,
		Nodes:   []idem.NodeStatus{{ID: "n1", HTTPAddress: "http://127.0.0.1:4747", PeerAddress: "127.0.0.1:4748", Role: "leader", Voter: true}},
	}
	n.withLock(func() {
		if current := n.machine.CurrentEncryptionKey(); current != 0 {
			id := encryption.ID(current).String()
			s.Encryption = &idem.Encryption{CurrentKey: id, Keys: []idem.EncryptionKey{{ID: id}}}
		}
	})
	s.Nodes = append(s.Nodes, n.otherNodes...)
	if leader == "" {
		s.Leader, s.Nodes = nil, nil
	}
	return s
}

func (n *fakeNode) Sizes() (int64, int64) { return 4096, 1024 }

// advanceClock moves log time forward.
func (n *fakeNode) advanceClock(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clock = n.clock.Add(d)
}

func (n *fakeNode) withLock(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// stateSummary covers everything that is stored except the index, because each decision,
// including a refusal, has its own index.
func (n *fakeNode) stateSummary() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var b strings.Builder
	view := n.machine.View()
	defer view.Release()
	namespaces, _ := view.Namespaces("", 100_000)
	for _, ns := range namespaces {
		b.WriteString(ns.Name + strconv.FormatUint(ns.Version, 10) + ";")
		recs, _ := view.Records(ns.Name, fsm.ListOptions{Limit: 100_000}, n.currentMoment())
		for _, r := range recs {
			b.WriteString(r.Key + r.Status.String() + strconv.FormatUint(r.Version, 10) + string(r.Response) + ";")
		}
	}
	return b.String()
}

// testServer is a running HTTP server and its node.
type testServer struct {
	t      testing.TB
	node   *fakeNode
	srv    *Server
	url    string
	addr   string
	logs   *lockedBuffer
	client *http.Client
	dial   dialFunc

	mu              sync.Mutex // guards contexts
	requestContexts []context.Context
}

type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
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
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	return startServerOnListener(t, l, func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		l.conns <- far
		return near, nil
	}, options...)
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func startServerOnListener(t testing.TB, l net.Listener, dial dialFunc, options ...func(*Options)) *testServer {
	t.Helper()
	ts := &testServer{t: t, dial: dial, node: newFakeNode(), logs: &lockedBuffer{}}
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

	transport := &http.Transport{DialContext: dial, ResponseHeaderTimeout: 2 * nodetest.Limit}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		_ = server.Close()
		nodetest.Receive(t, served)
		for end := time.Now().Add(nodetest.Limit); ts.node.state.openViews.Load() != 0; time.Sleep(time.Millisecond) {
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
		t.Error("the server answered with a redirect")
		return http.ErrUseLastResponse
	}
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
		c.Sample(nodetest.Length(20, 0)) // 0: all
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
		resp.t.Fatalf("%s: got %d %s, want %d %s: %s", resp.request, resp.status, resp.stringAt("code"), status, code, resp.raw)
	}
	if ct := resp.header.Get("Content-Type"); ct != "application/problem+json" {
		resp.t.Errorf("%s: Content-Type = %q, want application/problem+json", resp.request, ct)
	}
	if resp.stringAt("type") != ProblemTypeBase+string(code) || resp.stringAt("title") == "" || resp.stringAt("detail") == "" || resp.valueAt("status") != float64(status) {
		resp.t.Errorf("%s: problem = %s, want its code's type, a title, a detail and status %d", resp.request, resp.raw, status)
	}
	// It is safe to take a new key only if this one never had a claim and can never get
	// one.
	safe := code.SafeNewKey() && (resp.valueAt("record") == nil || resp.valueAt("record", "attempt") == 0.0) && !strings.Contains(resp.stringAt("detail"), "creation time is ahead")
	if resp.valueAt("retryable") != code.Retryable() || resp.valueAt("safeNewKey") != safe {
		resp.t.Errorf("%s: problem = %s, want retryable %t and safeNewKey %t", resp.request, resp.raw, code.Retryable(), safe)
	}
	if resp.stringAt("correlationId") != resp.header.Get("X-Correlation-ID") {
		resp.t.Errorf("%s: correlationId = %q, want %q as in the header", resp.request, resp.stringAt("correlationId"), resp.header.Get("X-Correlation-ID"))
	}
	if resp.status == 503 || resp.status == 429 || code == idem.CodeInFlight {
		seconds, err := strconv.ParseInt(resp.header.Get("Retry-After"), 10, 64)
		ms, _ := resp.valueAt("retryAfterMs").(float64)
		if err != nil || seconds < 1 || ms < 1 || float64(seconds)*1000 < ms {
			resp.t.Errorf("%s: Retry-After = %q, retryAfterMs = %v, want both positive and the header no shorter", resp.request, resp.header.Get("Retry-After"), resp.valueAt("retryAfterMs"))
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
	before := ts.node.stateSummary()
	f()
	if after := ts.node.stateSummary(); after != before {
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
	_ = conn.SetDeadline(time.Now().Add(nodetest.Limit))
	if _, err := io.WriteString(conn, request); err != nil {
		ts.t.Fatal(err)
	}
	return readResponse(ts.t, conn)
}

const (
	attemptA = "attempt-a-0000000001"
	attemptB = "attempt-b-0000000002"
)

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// localReplayNode replays settled keys from memory, as a real node does.
type localReplayNode struct{ *fakeNode }

func (n *localReplayNode) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	if len(cmds) == 1 {
		n.mu.Lock()
		res, ok := n.machine.Replay(cmds[0], n.clock)
		index := n.machine.Index()
		n.mu.Unlock()
		if ok {
			return &fsm.Decision{Index: index, Time: n.clock, Results: []fsm.Result{res}, Local: true}, nil
		}
	}
	return n.fakeNode.Propose(ctx, cmds, wait)
}

func itoa(n uint64) string { return strconv.FormatUint(n, 10) }

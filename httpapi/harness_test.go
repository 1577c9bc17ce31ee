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
	mu      sync.Mutex // guards everything below
	machine *fsm.Machine
	clock   fsm.Time
	changed chan struct{} // closed each time something is applied
	err     error         // returned by Propose and Read instead of a result
	panics  bool
	leader  string
	checks  []idem.Check
	decided []*fsm.Command
	waits   []time.Duration
	lefts   []time.Duration // time until the deadline when Propose was called
	reads   []fsm.ReadOptions
	ctxErrs []error       // errors of the contexts when Propose returned
	hold    chan struct{} // Propose waits until it is closed, or until its context ends
	noWait  bool          // duplicates do not wait
	mutate  func(*fsm.Decision)
	state   *viewed
	upgrade idem.Upgrade
	others  []idem.NodeStatus
	applied func(*fsm.Machine, uint64, *fsm.Entry, []fsm.Result)
}

var epoch = fsm.TimeOf(time.Date(2026, 11, 30, 10, 0, 0, 0, time.UTC))

// viewed counts the views that have not been released. On a disk, such a view keeps all of its
// data from being deleted.
type viewed struct {
	fsm.Engine
	held  atomic.Int64
	scans atomic.Int64 // scans of the live state instead of a view
}

func (e *viewed) Scan(span fsm.Span, visit func(key, value []byte) bool) {
	e.scans.Add(1)
	e.Engine.Scan(span, visit)
}

func (e *viewed) Freeze() fsm.Frozen {
	e.held.Add(1)
	return &viewOfIt{e.Engine.Freeze(), e}
}

type viewOfIt struct {
	fsm.Frozen
	of *viewed
}

func (f *viewOfIt) Release() {
	f.of.held.Add(-1)
	f.Frozen.Release()
}

func newFakeNode() *fakeNode {
	state := &viewed{Engine: fsm.NewMemory()}
	return &fakeNode{
		upgrade: idem.Upgrade{Active: 1, Possible: 1},
		machine: fsm.New(state), state: state, clock: epoch, leader: "n1", changed: make(chan struct{}),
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
	over := time.NewTimer(wait)
	defer over.Stop()

	n.mu.Lock()
	n.waits = append(n.waits, wait)
	deadline, _ := ctx.Deadline()
	n.lefts = append(n.lefts, time.Until(deadline))
	hold := n.hold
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
		d, changed, err := n.decide(ctx, cmds)
		if err != nil || wait == 0 || d.Results[0].Code != idem.CodeInFlight {
			return d, err
		}
		select {
		case <-changed:
		case <-over.C:
			return d, nil
		case <-ctx.Done():
			return d, nil
		}
	}
}

func (n *fakeNode) decide(ctx context.Context, cmds []*fsm.Command) (*fsm.Decision, chan struct{}, error) {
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
	if n.applied != nil {
		n.applied(n.machine, index, entry, results)
	}
	close(n.changed)
	n.changed = make(chan struct{})
	d := &fsm.Decision{Index: index, Time: n.machine.Now(), Lease: n.machine.Moment().Lease, Results: results}
	if n.mutate != nil {
		n.mutate(d)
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
	f(n.machine, n.moment())
	return n.machine.Index(), n.clock, nil
}

// moment must be called with mu held.
func (n *fakeNode) moment() fsm.Moment {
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
	n.set(n.panicIfAsked)
	leader := n.Leader()
	s := idem.ClusterStatus{
		ClusterID: "c1", Leader: &leader, Term: 2, Quorum: idem.Quorum{Voters: 1, Reachable: 1, Needed: 1},
		Upgrade: n.upgrade,
		Nodes:   []idem.NodeStatus{{ID: "n1", HTTPAddress: "http://127.0.0.1:4747", PeerAddress: "127.0.0.1:4748", Role: "leader", Voter: true}},
	}
	n.set(func() {
		if current := n.machine.CurrentEncryptionKey(); current != 0 {
			id := encryption.ID(current).String()
			s.Encryption = &idem.Encryption{CurrentKey: id, Keys: []idem.EncryptionKey{{ID: id}}}
		}
	})
	s.Nodes = append(s.Nodes, n.others...)
	if leader == "" {
		s.Leader, s.Nodes = nil, nil
	}
	return s
}

func (n *fakeNode) Sizes() (int64, int64) { return 4096, 1024 }

// advance moves log time forward.
func (n *fakeNode) advance(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clock = n.clock.Add(d)
}

func (n *fakeNode) set(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// hash covers everything that is stored except the index, because each decision,
// including a refusal, has its own index.
func (n *fakeNode) hash() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var b strings.Builder
	view := n.machine.View()
	defer view.Release()
	namespaces, _ := view.Namespaces("", 100_000)
	for _, ns := range namespaces {
		b.WriteString(ns.Name + strconv.FormatUint(ns.Version, 10) + ";")
		recs, _ := view.Records(ns.Name, fsm.ListOptions{Limit: 100_000}, n.moment())
		for _, r := range recs {
			b.WriteString(r.Key + r.Status.String() + strconv.FormatUint(r.Version, 10) + string(r.Response) + ";")
		}
	}
	return b.String()
}

// edge is a running HTTP server and its node.
type edge struct {
	t    testing.TB
	node *fakeNode
	srv  *Server
	url  string
	addr string
	logs *lockedBuffer
	http *http.Client
	dial dialFunc

	mu       sync.Mutex // guards contexts
	contexts []context.Context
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

func newEdge(t testing.TB, options ...func(*Options)) *edge {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return newEdgeOn(t, l, new(net.Dialer).DialContext, options...)
}

// newEdgeOnPipes is newEdge for a test in virtual time.
func newEdgeOnPipes(t testing.TB, options ...func(*Options)) *edge {
	t.Helper()
	t.Cleanup(func() { time.Sleep(time.Minute) }) // the server's timers end
	l := &wireListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	return newEdgeOn(t, l, func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		l.conns <- far
		return near, nil
	}, options...)
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func newEdgeOn(t testing.TB, l net.Listener, dial dialFunc, options ...func(*Options)) *edge {
	t.Helper()
	e := &edge{t: t, dial: dial, node: newFakeNode(), logs: &lockedBuffer{}}
	ids := 0
	var mu sync.Mutex
	o := Options{
		Node: e.node, Version: "v0.0.0-test",
		Logger: slog.New(slog.NewTextHandler(e.logs, &slog.HandlerOptions{Level: slog.LevelDebug})),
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
	e.srv = New(o)

	config := NewHTTPServer(e.srv)
	config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e.mu.Lock()
		e.contexts = append(e.contexts, r.Context())
		e.mu.Unlock()
		e.srv.ServeHTTP(w, r)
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
		for end := time.Now().Add(nodetest.Limit); e.node.state.held.Load() != 0; time.Sleep(time.Millisecond) {
			if time.Now().After(end) { // a caller that disconnected may have left one for a moment
				t.Errorf("%d views were not released", e.node.state.held.Load())
				return
			}
		}
	})

	e.addr = l.Addr().String()
	e.url = "http://" + e.addr
	e.http = &http.Client{Transport: contract(t).Transport(transport, t.Errorf)}
	e.http.CheckRedirect = func(*http.Request, []*http.Request) error {
		t.Error("the server answered with a redirect")
		return http.ErrUseLastResponse
	}
	return e
}

// got is a response, with its body both as sent and decoded.
type got struct {
	t       testing.TB
	request string // method, path and the start of the body, for failure messages
	status  int
	header  http.Header
	raw     string
	json    map[string]any
}

// do sends a call. The client's transport checks the call and its response against openapi.yaml.
func (e *edge) do(method, path, body string, headers ...string) *got {
	e.t.Helper()
	var rd io.Reader
	if body != "" {
		rd = strings.NewReader(body)
	}
	req, err := http.NewRequest(method, e.url+path, rd)
	if err != nil {
		e.t.Fatal(err)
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

	res, err := e.http.Do(req)
	if err != nil {
		e.t.Fatal(err)
	}
	defer res.Body.Close()
	raw, err := io.ReadAll(res.Body)
	if err != nil {
		e.t.Fatal(err)
	}

	g := &got{t: e.t, status: res.StatusCode, header: res.Header, raw: string(raw)}
	g.request = strings.TrimSpace(fmt.Sprintf("%s %s %.200s", method, path, body))
	if strings.Contains(g.raw, `"response":1e400`) {
		return g // valid JSON, but a number is too large for a float64
	}
	if strings.Contains(res.Header.Get("Content-Type"), "json") && len(raw) > 0 {
		if err := json.Unmarshal(raw, &g.json); err != nil {
			e.t.Fatalf("%s %s: body is not JSON: %v\n%s", method, path, err, raw)
		}
	}
	e.holds(req, g)
	return g
}

// post sends an operation to the default namespace.
func (e *edge) post(op, body string, headers ...string) *got {
	e.t.Helper()
	return e.do("POST", "/v1/namespaces/default/"+op, body, headers...)
}

// holds checks what is true of every response.
func (e *edge) holds(req *http.Request, g *got) {
	e.t.Helper()
	cache := "no-store"
	if g.header.Get("Content-Security-Policy") != "" { // a file of the console, which reveals nothing
		cache = "no-cache"
	}
	for name, want := range map[string]string{"Cache-Control": cache, "Onced-Node": "n1"} {
		if v := g.header.Get(name); v != want {
			e.t.Errorf("%s %s: %s is %q, want %q", req.Method, req.URL.Path, name, v, want)
		}
	}
	if g.header.Get("X-Correlation-ID") == "" {
		e.t.Errorf("%s %s: the response lacks X-Correlation-ID", req.Method, req.URL.Path)
	}
	if g.status >= 300 && g.status < 400 {
		e.t.Errorf("%s %s: status %d is a redirect", req.Method, req.URL.Path, g.status)
	}
}

var loadContract = sync.OnceValues(func() (*openapitest.Contract, error) {
	c, err := openapitest.Load(openAPISource)
	if err == nil {
		c.Sample(nodetest.Length(20, 0)) // 0: all
	}
	return c, err
})

// contract is openapi.yaml, with what the tests of this process have seen of it.
func contract(t testing.TB) *openapitest.Contract {
	t.Helper()
	c, err := loadContract()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// at returns the member at a path of names, or nil.
func (g *got) at(path ...string) any {
	var v any = g.json
	for _, p := range path {
		m, ok := v.(map[string]any)
		if !ok {
			return nil
		}
		v = m[p]
	}
	return v
}

func (g *got) str(path ...string) string {
	s, _ := g.at(path...).(string)
	return s
}

// ok fails the test unless the response has the status.
func (g *got) ok(status int) *got {
	g.t.Helper()
	if g.status != status {
		g.t.Fatalf("%s: status = %d, want %d: %s", g.request, g.status, status, g.raw)
	}
	return g
}

// problem fails the test unless the response is a complete problem with the code.
func (g *got) problem(status int, code idem.Code) *got {
	g.t.Helper()
	if g.status != status || g.str("code") != string(code) {
		g.t.Fatalf("%s: got %d %s, want %d %s: %s", g.request, g.status, g.str("code"), status, code, g.raw)
	}
	if ct := g.header.Get("Content-Type"); ct != "application/problem+json" {
		g.t.Errorf("%s: Content-Type = %q, want application/problem+json", g.request, ct)
	}
	if g.str("type") != ProblemTypeBase+string(code) || g.str("title") == "" || g.str("detail") == "" || g.at("status") != float64(status) {
		g.t.Errorf("%s: problem = %s, want its code's type, a title, a detail and status %d", g.request, g.raw, status)
	}
	// It is safe to take a new key only if this one never had a claim and can never get
	// one.
	safe := code.SafeNewKey() && (g.at("record") == nil || g.at("record", "attempt") == 0.0) && !strings.Contains(g.str("detail"), "creation time is ahead")
	if g.at("retryable") != code.Retryable() || g.at("safeNewKey") != safe {
		g.t.Errorf("%s: problem = %s, want retryable %t and safeNewKey %t", g.request, g.raw, code.Retryable(), safe)
	}
	if g.str("correlationId") != g.header.Get("X-Correlation-ID") {
		g.t.Errorf("%s: correlationId = %q, want %q as in the header", g.request, g.str("correlationId"), g.header.Get("X-Correlation-ID"))
	}
	if g.status == 503 || g.status == 429 || code == idem.CodeInFlight {
		seconds, err := strconv.ParseInt(g.header.Get("Retry-After"), 10, 64)
		ms, _ := g.at("retryAfterMs").(float64)
		if err != nil || seconds < 1 || ms < 1 || float64(seconds)*1000 < ms {
			g.t.Errorf("%s: Retry-After = %q, retryAfterMs = %v, want both positive and the header no shorter", g.request, g.header.Get("Retry-After"), g.at("retryAfterMs"))
		}
	}
	return g
}

// says fails the test unless the detail contains part.
func (g *got) says(part string) *got {
	g.t.Helper()
	if !strings.Contains(g.str("detail"), part) {
		g.t.Errorf("%s: detail = %q, want it to contain %q", g.request, g.str("detail"), part)
	}
	return g
}

// reserve claims key with attempt and returns the token.
func (e *edge) reserve(key, attempt string) string {
	e.t.Helper()
	g := e.post("reserve", `{"key":"`+key+`","attemptId":"`+attempt+`"}`).ok(201)
	return g.str("token")
}

// namespace creates a namespace with a policy.
func (e *edge) namespace(name, policy string) {
	e.t.Helper()
	g := e.do("PUT", "/v1/namespaces/"+name, policy)
	if g.status != 201 && g.status != 200 {
		e.t.Fatalf("%s: status = %d, want 200 or 201: %s", g.request, g.status, g.raw)
	}
}

// unchanged runs f and fails the test if the stored state has changed.
func (e *edge) unchanged(f func()) {
	e.t.Helper()
	before := e.node.hash()
	f()
	if after := e.node.hash(); after != before {
		e.t.Errorf("a refused call changed the state from\n%s\nto\n%s", before, after)
	}
}

// raw writes bytes to the socket. It returns the response once it is complete or the server closes
// the connection.
func (e *edge) raw(request string) *http.Response {
	e.t.Helper()
	conn, err := e.dial(e.t.Context(), "tcp", e.addr)
	if err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(nodetest.Limit))
	if _, err := io.WriteString(conn, request); err != nil {
		e.t.Fatal(err)
	}
	return readResponse(e.t, conn)
}

const (
	attemptA = "attempt-a-0000000001"
	attemptB = "attempt-b-0000000002"
)

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// replayNode replays settled keys from memory, as a real node does.
type replayNode struct{ *fakeNode }

func (n *replayNode) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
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

package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-json-experiment/json"
	"go.uber.org/goleak"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/memnode"
)

func TestMain(m *testing.M) {
	nodetest.LengthenTimeouts()
	nodetest.Together(4)
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction(nodetest.HTTPLinger))
}

// cluster is the real state machine behind the real API, but without a log: each node
// decides at once. Its clock is wrong by years, so that a client that relies on
// absolute times fails.
type cluster struct {
	*memnode.Node
	mu      sync.Mutex // guards all below
	machine *fsm.Machine
	began   time.Time     // start of lease time
	ahead   time.Duration // how far log time has jumped
	fault   error         // returned instead of every decision
	members []idem.NodeStatus
}

const clockOffset = 26 * 365 * 24 * time.Hour

func newCluster() *cluster {
	n := &cluster{machine: fsm.New(fsm.NewMemory()), began: time.Now()}
	n.Node = memnode.New(&n.mu, n.machine, n.now, func([]*fsm.Command) error { return n.fault })
	return n
}

func (n *cluster) now() fsm.Moment {
	return fsm.Moment{Time: fsm.TimeOf(time.Now().Add(clockOffset + n.ahead)), Lease: fsm.LeaseTime(time.Since(n.began).Microseconds())}
}

// clusterNode is one node of the cluster.
type clusterNode struct {
	*cluster
	id string
}

func (n clusterNode) ID() string { return n.id }

func (n *cluster) Status(context.Context) idem.ClusterStatus {
	n.mu.Lock()
	defer n.mu.Unlock()
	leader := "n1"
	return idem.ClusterStatus{ClusterID: "c1", Leader: &leader, Nodes: n.members}
}

func (n *cluster) MembersTag() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	tag := ""
	for _, m := range n.members {
		tag += m.HTTPAddress + " "
	}
	return tag
}

func (n *cluster) setFault(err error) {
	n.mu.Lock()
	n.fault = err
	n.mu.Unlock()
}

// handler returns the HTTP API of the node id.
func (n *cluster) handler(id string) http.Handler {
	return httpapi.New(httpapi.Options{Node: clusterNode{n, id}})
}

// record returns the stored record of key.
func (n *cluster) record(t testing.TB, key string) *fsm.Record {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	r, ok := n.machine.Record("default", key)
	if !ok {
		t.Fatalf("the cluster has no record of key %s", key)
	}
	return r
}

// status returns the status of key as callers see it.
func (n *cluster) status(t testing.TB, key string) string {
	t.Helper()
	r := n.record(t, key)
	n.mu.Lock()
	defer n.mu.Unlock()
	s, _, _ := n.machine.ViewStatus(r, n.now())
	return s
}

func (n *cluster) want(t testing.TB, key, status string) {
	t.Helper()
	if got := n.status(t, key); got != status {
		t.Errorf("in the cluster, key %s has the status %s, want %s", key, got, status)
	}
}

// sent is a request as the client sent it.
type sent struct {
	host, op string
	body     string
	header   http.Header
	at       time.Time
}

// deliver sends a copy of the call to its node, and returns the status.
func (s sent) deliver(t testing.TB, w *wire) int {
	t.Helper()
	req := httptest.NewRequest(http.MethodPost, "/v1/namespaces/default/"+s.op, strings.NewReader(s.body))
	req.Header = s.header.Clone()
	rec := httptest.NewRecorder()
	w.nodes[s.host].ServeHTTP(rec, req)
	return rec.Code
}

// member returns a member of the call's body.
func (s sent) member(t testing.TB, name string) string {
	t.Helper()
	var m map[string]any
	if err := json.Unmarshal([]byte(s.body), &m); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(m[name])
}

// fate is what goes wrong with a call on the network. With the zero value, nothing does.
type fate struct {
	refused bool          // the connection is refused, and nothing is sent
	before  time.Duration // delay before the node gets the call
	after   time.Duration // delay of the response
	lost    bool          // the response is lost after the node has done its work
	silent  bool          // there is no response, and nothing was done
	status  int           // something other than a node responds, with body and header
	body    string
	header  http.Header
}

// wire transports calls to the nodes by their host names, within the process and with
// the clock of the test.
type wire struct {
	nodes map[string]http.Handler
	fate  func(s sent, nth int) fate // nth counts from 1; nil: nothing goes wrong

	mu  sync.Mutex // guards log
	log []sent
}

func (w *wire) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	var b []byte
	if req.Body != nil {
		b, _ = io.ReadAll(req.Body)
		req.Body.Close()
	}
	s := sent{req.URL.Host, req.URL.Path[strings.LastIndex(req.URL.Path, "/")+1:], string(b), req.Header.Clone(), time.Now()}
	w.mu.Lock()
	w.log = append(w.log, s)
	nth := len(w.log)
	w.mu.Unlock()

	var f fate
	if w.fate != nil {
		f = w.fate(s, nth)
	}
	if f.refused {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("connection refused")}
	}
	if err := sleep(ctx, f.before); err != nil {
		return nil, err
	}
	if f.silent {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	rec := httptest.NewRecorder()
	if f.status != 0 {
		for name, v := range f.header {
			rec.Header()[name] = v
		}
		rec.WriteHeader(f.status)
		_, _ = rec.WriteString(f.body)
	} else {
		in := req.Clone(ctx)
		in.RequestURI, in.Body = req.URL.RequestURI(), io.NopCloser(bytes.NewReader(b))
		w.nodes[req.URL.Host].ServeHTTP(rec, in)
	}

	if err := sleep(ctx, f.after); err != nil {
		return nil, err
	}
	if f.lost {
		return nil, errors.New("connection reset by peer")
	}
	return rec.Result(), nil
}

// calls returns the calls of one operation, or all calls for "".
func (w *wire) calls(op string) (calls []sent) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.log {
		if op == "" || s.op == op {
			calls = append(calls, s)
		}
	}
	return calls
}

func sleep(ctx context.Context, d time.Duration) error {
	if d == 0 {
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// newWire returns a cluster of three nodes, n1 to n3.
func newWire() (*cluster, *wire) {
	n := newCluster()
	return n, &wire{nodes: map[string]http.Handler{
		"n1": n.handler("n1"), "n2": n.handler("n2"), "n3": n.handler("n3"),
	}}
}

// dial returns a client with the endpoints n1, n2 and n3, without discovery.
func dial(t testing.TB, w *wire, opts ...client.Option) *client.Client {
	t.Helper()
	opts = append([]client.Option{
		client.WithTransport(w), client.WithoutDiscovery(), client.WithEndpoints("http://n1", "http://n2", "http://n3"),
	}, opts...)
	c, err := client.New(opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// policy creates or changes a namespace.
func (w *wire) policy(t testing.TB, namespace, body string) {
	t.Helper()
	req := httptest.NewRequest(http.MethodPut, "/v1/namespaces/"+namespace, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	rec := httptest.NewRecorder()
	w.nodes["n1"].ServeHTTP(rec, req)
	if rec.Code/100 != 2 {
		t.Fatalf("PUT of namespace %s: status %d, want 2xx: %s", namespace, rec.Code, rec.Body)
	}
}

func succeeds(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

// is fails the test unless err matches all targets.
func is(t testing.TB, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Errorf("the call returned the error %v, want %v", err, target)
		}
	}
}

func problem(t testing.TB, err error) *idem.Error {
	t.Helper()
	p, ok := errors.AsType[*idem.Error](err)
	if !ok {
		t.Fatalf("the call returned the error %v, want an *idem.Error", err)
	}
	return p
}

// mustReserve claims key.
func mustReserve(t testing.TB, c *client.Client, key string) *client.Claim {
	t.Helper()
	res, err := c.Reserve(t.Context(), client.ReserveRequest{Key: key})
	if err != nil || res.Claim == nil {
		t.Fatalf("reserve of %s got no claim: error = %v", key, err)
	}
	return res.Claim
}

package client_test

import (
	"bytes"
	"context"
	"encoding/json/v2"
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

	"github.com/onced/onced/client"
)

// sentRequest is a request as the client sent it.
type sentRequest struct {
	host, op string
	body     string
	header   http.Header
	at       time.Time
}

// deliverCopy sends a copy of the call to its node, and returns the status.
func (s sentRequest) deliverCopy(t testing.TB, nw *fakeNetwork) int {
	t.Helper()
	req := httptest.NewRequest(http.MethodPost, "/v1/namespaces/default/"+s.op, strings.NewReader(s.body))
	req.Header = s.header.Clone()
	rec := httptest.NewRecorder()
	nw.nodes[s.host].ServeHTTP(rec, req)
	return rec.Code
}

// bodyField returns a member of the call's body.
func (s sentRequest) bodyField(t testing.TB, name string) string {
	t.Helper()
	var m map[string]any
	if err := json.Unmarshal([]byte(s.body), &m); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(m[name])
}

// netFault is what goes wrong with a call on the network. With the zero value, nothing does.
type netFault struct {
	refused       bool          // the connection is refused, and nothing is sent
	requestDelay  time.Duration // delay before the node gets the call
	responseDelay time.Duration // delay of the response
	responseLost  bool          // the response is lost after the node has done its work
	silent        bool          // there is no response, and nothing was done
	status        int           // something other than a node responds, with body and header
	body          string
	header        http.Header
}

// fakeNetwork transports calls to the nodes by their host names, within the process and with
// the clock of the test.
type fakeNetwork struct {
	nodes    map[string]http.Handler
	faultFor func(s sentRequest, nth int) netFault // nth counts from 1; nil: nothing goes wrong

	mu  sync.Mutex // guards log
	log []sentRequest
}

func (nw *fakeNetwork) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	var b []byte
	if req.Body != nil {
		b, _ = io.ReadAll(req.Body)
		req.Body.Close()
	}
	s := sentRequest{req.URL.Host, req.URL.Path[strings.LastIndex(req.URL.Path, "/")+1:], string(b), req.Header.Clone(), time.Now()}
	nw.mu.Lock()
	nw.log = append(nw.log, s)
	nth := len(nw.log)
	nw.mu.Unlock()

	var f netFault
	if nw.faultFor != nil {
		f = nw.faultFor(s, nth)
	}
	if f.refused {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("connection refused")}
	}
	if err := sleepOrCancel(ctx, f.requestDelay); err != nil {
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
		nw.nodes[req.URL.Host].ServeHTTP(rec, in)
	}

	if err := sleepOrCancel(ctx, f.responseDelay); err != nil {
		return nil, err
	}
	if f.responseLost {
		return nil, errors.New("connection reset by peer")
	}
	return rec.Result(), nil
}

// sentCalls returns the calls of one operation, or all calls for "".
func (nw *fakeNetwork) sentCalls(op string) (calls []sentRequest) {
	nw.mu.Lock()
	defer nw.mu.Unlock()
	for _, s := range nw.log {
		if op == "" || s.op == op {
			calls = append(calls, s)
		}
	}
	return calls
}

// setPolicy creates or changes a namespace.
func (nw *fakeNetwork) setPolicy(t testing.TB, namespace, body string) {
	t.Helper()
	req := httptest.NewRequest(http.MethodPut, "/v1/namespaces/"+namespace, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	rec := httptest.NewRecorder()
	nw.nodes["n1"].ServeHTTP(rec, req)
	if rec.Code/100 != 2 {
		t.Fatalf("PUT of namespace %s: status %d, want 2xx: %s", namespace, rec.Code, rec.Body)
	}
}

func sleepOrCancel(ctx context.Context, d time.Duration) error {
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

// newClusterAndNetwork returns a cluster of three nodes, n1 to n3.
func newClusterAndNetwork() (*memoryCluster, *fakeNetwork) {
	mc := newMemoryCluster()
	return mc, &fakeNetwork{nodes: map[string]http.Handler{
		"n1": mc.nodeHandler("n1"), "n2": mc.nodeHandler("n2"), "n3": mc.nodeHandler("n3"),
	}}
}

// newClient returns a client with the endpoints n1, n2 and n3, without discovery.
func newClient(t testing.TB, nw *fakeNetwork, opts ...client.Option) *client.Client {
	t.Helper()
	opts = append([]client.Option{
		client.WithTransport(nw), client.WithoutDiscovery(), client.WithEndpoints("http://n1", "http://n2", "http://n3"),
	}, opts...)
	c, err := client.New(opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func hostsOf(calls []sentRequest) (h []string) {
	for _, s := range calls {
		h = append(h, s.host)
	}
	return h
}

type roundTripperFunc func(*http.Request) (*http.Response, error)

func (f roundTripperFunc) RoundTrip(req *http.Request) (*http.Response, error) { return f(req) }

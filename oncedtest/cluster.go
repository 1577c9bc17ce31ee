// Package oncedtest provides a cluster in memory, for unit tests of programs that use
// package client. It runs the real state machine behind the real API, but without a
// network, a log or a disk, and with a clock that the test controls:
//
//	cluster := oncedtest.New(t)
//	shop := NewShop(cluster.Client())
//	shop.Pay(order)
//	cluster.Advance(25 * time.Hour) // the receipt is no longer replayed
//	shop.Pay(order)                 // it is refused for ever
//
// A namespace is created on its first use, with the default policy, so it keeps its keys unless
// ForgetAfterRetention is called. There are fakes with the same rules for Python, TypeScript and Java.
package oncedtest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/internal/memnode"
)

// Cluster is a cluster in memory. It is safe for concurrent use.
type Cluster struct {
	t       testing.TB
	handler http.Handler
	node    *memnode.Node

	mu      sync.Mutex // guards all below
	machine *fsm.Machine
	now     time.Time
	down    bool
}

// New returns a cluster. Its clock shows the current time and stands still until
// Advance is called. Only Client uses t, so t may be nil if Client is not called.
func New(t testing.TB) *Cluster {
	c := &Cluster{t: t, machine: fsm.New(fsm.NewMemory()), now: time.Now()}
	c.machine.Apply(1, &fsm.Entry{TimeUs: c.now.UnixMicro(), Commands: fsm.FoundingCommands("oncedtest", fsm.Level)})
	c.node = memnode.New(&c.mu, c.machine, func() fsm.Moment { return memnode.At(c.now) }, c.failIfDown)
	c.handler = httpapi.New(httpapi.Options{Node: c.node})
	return c
}

// Client returns a client of the cluster. It is closed at the end of the test.
func (c *Cluster) Client(opts ...client.Option) *client.Client {
	c.t.Helper()
	own := []client.Option{client.WithTransport(c), client.WithoutDiscovery(), client.WithNamespace(client.DefaultNamespace)}
	made, err := client.New(append(own, opts...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = made.Close() })
	return made
}

// Advance moves the cluster's clock forward, so that leases and outcomes expire, and keys
// are forgotten. Clients use the real clock, and keep renewing the leases of runs in
// progress.
func (c *Cluster) Advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(max(0, d))
	c.sweepExpired()
	c.node.Wake()
}

// sweepExpired does what the leader of a real cluster does in the background. mu must be held.
func (c *Cluster) sweepExpired() {
	for {
		due, ok := c.machine.NextDue()
		if !ok || due > fsm.TimeOf(c.now) {
			return
		}
		if !c.node.Apply(&fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: 100}).More {
			return
		}
	}
}

// SetDown(true) makes the cluster respond to every call as if it had no quorum, until
// SetDown(false). Use it to test what a program does then.
func (c *Cluster) SetDown(down bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down = down
}

// ServeHTTP serves the cluster's API, for clients that are not written in Go.
func (c *Cluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.createNamespaceOnFirstUse(r)
	c.handler.ServeHTTP(w, r)
}

// RoundTrip implements http.RoundTripper, so that a Cluster can be used with
// client.WithTransport.
func (c *Cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	in := r.Clone(r.Context())
	in.RequestURI = r.URL.RequestURI()
	if in.Body == nil {
		in.Body = http.NoBody
	}
	defer in.Body.Close()
	response := httptest.NewRecorder()
	c.ServeHTTP(response, in)
	_, _ = io.Copy(io.Discard, in.Body)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return response.Result(), nil
}

func (c *Cluster) failIfDown([]*fsm.Command) error {
	if c.down {
		return memnode.Unavailable()
	}
	return nil
}

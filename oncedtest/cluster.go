// Package oncedtest provides a cluster in memory, for unit tests of programs that use
// package client. It runs the real state machine behind the real API, but without a
// network, a log or a disk, and with a clock that the test controls:
//
//	cluster := oncedtest.New(t)
//	shop := NewShop(cluster.Client())
//	shop.Pay(order)
//	cluster.Advance(25 * time.Hour) // the receipt is no longer replayed
//
// There are fakes with the same rules for Python and TypeScript.
package oncedtest

import (
	"context"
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
	"github.com/onced/onced/idem"
)

// Cluster is a cluster in memory. It is safe for concurrent use.
type Cluster struct {
	t       testing.TB
	handler http.Handler

	mu      sync.Mutex // guards all below
	machine *fsm.Machine
	now     time.Time
	changed chan struct{} // closed and replaced after each decision
	down    bool
}

// New returns a cluster. Its clock shows the current time and stands still until
// Advance is called. Only Client uses t, so t may be nil if Client is not called.
func New(t testing.TB) *Cluster {
	c := &Cluster{t: t, machine: fsm.New(fsm.NewMemory()), now: time.Now(), changed: make(chan struct{})}
	c.machine.Apply(1, &fsm.Entry{TimeUs: c.now.UnixMicro(), Commands: []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}})
	c.handler = httpapi.New(httpapi.Options{Node: node{c}})
	return c
}

// Client returns a client of the cluster. It is closed at the end of the test.
func (c *Cluster) Client(opts ...client.Option) *client.Client {
	c.t.Helper()
	made, err := client.New(append([]client.Option{client.WithTransport(c), client.WithoutDiscovery()}, opts...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = made.Close() })
	return made
}

// Advance moves the cluster's clock forward, so that leases and outcomes can expire.
// Clients use the real clock, and keep renewing the leases of runs in progress.
func (c *Cluster) Advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(max(0, d))
	c.tell()
}

// SetDown(true) makes the cluster answer every call as if it had no quorum, until
// SetDown(false). Use it to test what a program does then.
func (c *Cluster) SetDown(down bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.down = down
}

// ServeHTTP serves the cluster's API, for clients that are not written in Go.
func (c *Cluster) ServeHTTP(w http.ResponseWriter, r *http.Request) { c.handler.ServeHTTP(w, r) }

// RoundTrip implements http.RoundTripper, so that a Cluster can be used with
// client.WithTransport.
func (c *Cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	in := r.Clone(r.Context())
	in.RequestURI = r.URL.RequestURI()
	if in.Body == nil {
		in.Body = http.NoBody
	}
	defer in.Body.Close()
	answer := httptest.NewRecorder()
	c.handler.ServeHTTP(answer, in)
	_, _ = io.Copy(io.Discard, in.Body)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return answer.Result(), nil
}

// tell wakes the calls that wait for an outcome. c.mu must be held.
func (c *Cluster) tell() {
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *Cluster) moment() fsm.Moment {
	return fsm.Moment{Time: fsm.TimeOf(c.now), Lease: fsm.LeaseTime(c.now.UnixMicro())}
}

// node implements httpapi.Node.
type node struct{ *Cluster }

func (n node) ID() string     { return "n1" }
func (n node) Leader() string { return "n1" }

func (n node) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	over := time.NewTimer(wait)
	defer over.Stop()
	for {
		decision, changed, err := n.decide(cmds)
		if err != nil || wait <= 0 || decision.Results[0].Code != idem.CodeInFlight {
			return decision, err
		}
		select {
		case <-changed:
		case <-over.C:
			return decision, nil
		case <-ctx.Done():
			return nil, unavailable()
		}
	}
}

// decide applies commands. The returned channel is closed when the result may have
// changed.
func (n node) decide(cmds []*fsm.Command) (*fsm.Decision, <-chan struct{}, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.down {
		return nil, nil, unavailable()
	}
	now, index := n.moment(), n.machine.Index()+1
	results := n.machine.Apply(index, &fsm.Entry{TimeUs: int64(now.Time), LeaseTimeUs: int64(now.Lease), Commands: cmds})
	if results[0].Code != idem.CodeInFlight {
		n.tell()
	}
	return &fsm.Decision{Index: index, Time: now.Time, Lease: now.Lease, Results: results}, n.changed, nil
}

func unavailable() error { return &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} }

func (n node) Read(_ context.Context, _ fsm.ReadOptions, f func(*fsm.Machine, fsm.Moment)) (uint64, fsm.Time, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.down {
		return 0, 0, unavailable()
	}
	f(n.machine, n.moment())
	return n.machine.Index(), n.moment().Time, nil
}

func (n node) View() *fsm.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.View()
}

func (n node) Generation() uint64                       { return 0 }
func (n node) MembersTag() string                       { return "" }
func (n node) Ready() []idem.Check                      { return nil }
func (n node) Sizes() (int64, int64)                    { return 0, 0 }
func (n node) MoveLeader(context.Context, string) error { return nil }
func (n node) Status(context.Context) idem.ClusterStatus {
	return idem.ClusterStatus{ClusterID: "oncedtest"}
}

package gateway_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/memnode"
)

func TestMain(m *testing.M) {
	nodetest.CollectGarbageLessOften()
	nodetest.LengthenTimeouts()
	nodetest.SetParallelism(8)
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
	frozenTime   time.Time    // time that the clock shows if it stands still
	fault        error        // returned instead of every decision
	onSettle     func() error // called instead of every decision except a reserve
	oldLevelCode idem.Code    // the cluster is at feature level 1, and responds to commands of later levels with this code
}

// unusedAddress returns an address where nobody listens. A port that the system has
// chosen would not do: once it is closed, the server of another test may get it.
func unusedAddress(t testing.TB) string { return nodetest.Address(nodetest.FreePortBlock(t)) }

func startCluster(t testing.TB) *testCluster { return startClusterOnAddress(t, "127.0.0.1:0") }

func startClusterOnAddress(t testing.TB, address string) *testCluster {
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

func (tc *testCluster) injectedFault(cmds []*fsm.Command) error {
	fault := tc.fault
	if cmds == nil {
		return fault
	}
	if tc.oldLevelCode != "" {
		cmds[0].Traceparent, cmds[0].DigestVersion = "", 0 // like a node that does not know them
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

// getRecord returns the record of a key as callers see it, or nil if there is none.
func (tc *testCluster) getRecord(t testing.TB, key string) *idem.Record {
	t.Helper()
	rec, err := tc.newClient(t).Get(contextWithTimeout(t), client.GetRequest{Key: key})
	if errors.Is(err, client.ErrNotFound) {
		return nil
	}
	if err != nil {
		t.Fatalf("reading the record of the key %s: %v", key, err)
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

// contextWithTimeout returns the context for a call that must succeed.
func contextWithTimeout(t testing.TB) context.Context {
	ctx, cancel := nodetest.WithElasticTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

// waitUntil polls until f returns true.
func waitUntil(t testing.TB, what string, f func() bool) {
	t.Helper()
	patience, cancel := nodetest.WithElasticTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for !f() {
		if patience.Err() != nil {
			t.Fatalf("timed out after 20 s of waiting until %s", what)
		}
		timer := time.NewTimer(2 * time.Millisecond)
		<-timer.C
	}
}

// fencingToken returns the fencing token of the key's latest claim.
func (tc *testCluster) fencingToken(key string) (token string) {
	tc.withLock(func() {
		rec, _ := tc.machine.Record("default", key)
		token = strconv.FormatUint(rec.Token, 10)
	})
	return token
}

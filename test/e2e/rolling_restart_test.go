package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

// A load balancer's interval must be well below the nodes' delay, also on a busy machine.
const (
	balancerInterval = 100 * time.Millisecond
	drainDelay       = "--drain-delay=2s"
)

// A restart of one node after the other refuses no request, and loses no commit.
func TestRollingRestartFailsNoRequest(t *testing.T) {
	t.Parallel()
	c := newDiskCluster(t, nodetest.StartPlainCluster(t, drainDelay))
	load := startBalancedLoad(t, c.nodesAPI, nodetest.ShortOrLong(2, 16))
	for _, m := range c.cluster.Members {
		load.restartNodeAndAwaitCommits(c.cluster, m, nodetest.BuildOnced(t))
	}
	c.wantCommitsReplayed(t, load.stopAndReturnCommits())
}

// balancedLoad is callers behind a load balancer. They retry nothing: each request is sent
// once, to a node whose last /readyz was 200, and must succeed.
type balancedLoad struct {
	t       *testing.T
	nodes   *nodesAPI
	ready   [3]atomic.Bool
	stop    context.CancelFunc
	running sync.WaitGroup

	mu   sync.Mutex
	acks []ackedCommit
}

func startBalancedLoad(t *testing.T, n *nodesAPI, callers int) *balancedLoad {
	ctx, stop := context.WithCancel(t.Context())
	l := &balancedLoad{t: t, nodes: n, stop: stop}
	t.Cleanup(func() { l.stopAndReturnCommits() })
	for i := range l.ready {
		l.running.Go(func() { l.pollReadiness(ctx, i) })
	}
	for caller := range callers {
		l.running.Go(func() { l.runCaller(ctx, caller) })
	}
	l.awaitCommits()
	return l
}

// restartNodeAndAwaitCommits restarts a node with the program onced, and returns when commits have gone on.
func (l *balancedLoad) restartNodeAndAwaitCommits(c *nodetest.Cluster, m *localcluster.Member, onced string) {
	l.t.Helper()
	if err := c.Restart(l.t.Context(), m, onced); err != nil {
		l.t.Fatal(err)
	}
	nodetest.Eventually(l.t, "the balancer knows that all nodes are ready", func() bool {
		return l.ready[0].Load() && l.ready[1].Load() && l.ready[2].Load()
	})
	l.awaitCommits()
}

func (l *balancedLoad) commitCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acks)
}

func (l *balancedLoad) awaitCommits() {
	l.t.Helper()
	want := l.commitCount() + nodetest.ShortOrLong(20, 200)
	nodetest.Eventually(l.t, "commits go on", func() bool { return l.t.Failed() || l.commitCount() >= want })
	if l.t.Failed() {
		l.t.FailNow()
	}
}

// stopAndReturnCommits stops the callers, and returns the acknowledged commits.
func (l *balancedLoad) stopAndReturnCommits() []ackedCommit {
	l.stop()
	l.running.Wait()
	return l.acks
}

func (l *balancedLoad) pollReadiness(ctx context.Context, i int) {
	// A kept connection would not show whether new ones are accepted.
	probe := &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for tick := time.Tick(balancerInterval); ctx.Err() == nil; <-tick {
		res, err := probe.Get(l.nodes.url(i) + "/readyz")
		l.ready[i].Store(err == nil && res.StatusCode == http.StatusOK)
		if err == nil {
			res.Body.Close()
		}
	}
}

// runCaller reserves and commits one new key after the other.
func (l *balancedLoad) runCaller(ctx context.Context, caller int) {
	client := &http.Client{Transport: &http.Transport{}, Timeout: time.Minute}
	defer client.CloseIdleConnections()
	turn := caller

	// send reports whether the request had this outcome. It sends none once ctx has ended.
	send := func(op, outcome string, fields map[string]any) (*apiResponse, bool) {
		for turn++; !l.ready[turn%3].Load() && ctx.Err() == nil; turn++ {
			sleepBeforeRetry()
		}
		if ctx.Err() != nil {
			return nil, false
		}
		a := sendOnce(client, l.nodes.url(turn%3)+"/v1/namespaces/default/"+op, toJSON(fields))
		if a.Outcome != outcome {
			l.t.Errorf("n%d refused %s %v: %s", turn%3+1, op, fields, a)
		}
		return a, a.Outcome == outcome
	}

	for k := 0; ; k++ {
		a := ackedCommit{key: fmt.Sprintf("rolling-%03d-%06d", caller, k), request: k, response: fmt.Sprintf("done %d/%d", caller, k)}
		grant, ok := send("reserve", "reserved", map[string]any{"key": a.key, "attemptId": rand.Text(), "request": k, "lease": "5m"})
		if !ok {
			return
		}

		a.token = grant.Token
		_, ok = send("commit", "committed", map[string]any{"key": a.key, "token": a.token, "response": a.response})
		if !ok {
			return
		}

		l.mu.Lock()
		l.acks = append(l.acks, a)
		l.mu.Unlock()
	}
}

// sendOnce posts a request that net/http cannot repeat. It fails if that took a second connection.
func sendOnce(client *http.Client, url, body string) *apiResponse {
	connections := 0
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connections++ }}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(context.Background(), trace), http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return &apiResponse{err: err}
	}
	req.GetBody = nil
	req.Header.Set("Content-Type", "application/json")
	res, err := client.Do(req)
	if err != nil {
		return &apiResponse{err: err}
	}
	defer res.Body.Close()
	if connections > 1 {
		return &apiResponse{err: fmt.Errorf("it took %d connections", connections)}
	}
	a := &apiResponse{status: res.StatusCode, header: res.Header}
	a.raw, a.err = io.ReadAll(res.Body)
	a.decodeBody()
	return a
}

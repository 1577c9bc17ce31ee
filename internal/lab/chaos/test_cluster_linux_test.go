//go:build long

package chaos

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// testCluster is a cluster that a test controls.
type testCluster struct {
	*faultEnv
	t      *testing.T
	caller *Caller
	load   *loadGenerator
}

// withWriteLoad makes clients reserve and commit new keys with large responses, until the
// given function returns.
func (tc *testCluster) withWriteLoad(until func()) {
	ctx, cancel := context.WithCancel(tc.t.Context())
	var all sync.WaitGroup
	for i := range 8 {
		rng := rand.New(rand.NewPCG(2, uint64(i)))
		all.Add(1)
		go func() {
			defer all.Done()
			for ctx.Err() == nil {
				r := &Op{Client: i, NS: "orders", Key: newKey(rng, 1, true), Kind: Reserve, Request: "a|", AttemptID: newAttemptID(rng)}
				if tc.load.call(ctx, rng, r) != nil || !r.wasGranted() {
					continue
				}
				_ = tc.load.call(ctx, rng, &Op{
					Client: i, NS: "orders", Key: r.Key, Kind: Commit, Token: r.Answer.Token, Verdict: "committed",
					Response: strconv.Quote(strings.Repeat(r.Key, 500)),
				})
			}
		}()
	}
	until()
	cancel()
	all.Wait()
}

// assertNoOutcomeLost asks every node for every acknowledged outcome, and checks all calls.
func (tc *testCluster) assertNoOutcomeLost() {
	tc.t.Helper()
	n, err := replayOutcomesAtAllNodes(tc.t.Context(), tc.caller, tc.nodes.All, rand.New(rand.NewPCG(1, 1)), 0)
	if err != nil {
		tc.t.Fatal(err)
	}
	if n == 0 {
		tc.t.Fatal("nothing was acknowledged")
	}
	f := &Findings{Linearizable: true}
	parts := groupOpsByKey(tc.history.Ops())
	f.checkLinearizable(tc.t.Context(), parts, CheckLimits{})
	f.checkReplaysAndLostOutcomes(parts)
	for _, r := range f.Reasons {
		tc.t.Errorf("the history breaks the contract: %s", r)
	}
	tc.t.Logf("%d outcomes replayed by each of %d nodes, %d calls explained", n, len(tc.nodes.All), len(tc.history.Ops()))
}

// awaitMoreAcks waits until n more writes were acknowledged.
func (tc *testCluster) awaitMoreAcks(n int) {
	tc.t.Helper()
	acks := func() int {
		tc.history.opsMu.Lock()
		defer tc.history.opsMu.Unlock()
		return len(tc.history.acks)
	}
	before := acks()
	waitUntil(tc.t, "writes are acknowledged", func() bool { return acks() >= before+n })
}

// startTestCluster starts n nodes. If mkfs is not nil, each has a disk of its own.
func startTestCluster(t *testing.T, n int, mkfs []string) *testCluster {
	t.Helper()
	binary := buildOncedAndChaosTool(t)
	dir := t.TempDir()
	h, err := NewHistory("")
	if err != nil {
		t.Fatal(err)
	}

	all, err := newLoopbackNodes(n+1, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := issueCertificates(binary, filepath.Join(dir, "cluster"), all); err != nil {
		t.Fatal(err)
	}
	network, err := newProxyNetwork(all, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { network.Close() })

	for _, node := range all[:n] {
		if mkfs == nil {
			continue
		}
		d, err := newLoopDisk(filepath.Join(dir, node.ID+".img"), node.Dir, mkfs...)
		if err != nil {
			t.Fatal(err)
		}
		node.disk = d
		t.Cleanup(func() {
			if err := d.remove(); err != nil {
				t.Error(err)
			}
		})
	}

	nodes := newNodes(binary, dir, all[:n], all[n])
	t.Cleanup(nodes.killAll)
	t.Cleanup(func() {
		if t.Failed() {
			logStacksAndOutput(t, all)
		}
	})
	if err := nodes.startAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := nodes.httpPut(t.Context(), all[0], "/v1/namespaces/orders", policyOf("orders").json()); err != nil {
		t.Fatal(err)
	}

	c := NewCaller(h, callTimeout)
	all[0].addRootCATo(c.http)
	t.Cleanup(c.Close)
	return &testCluster{
		t: t, caller: c, faultEnv: &faultEnv{nodes: nodes, network: network, history: h, dir: dir},
		load: &loadGenerator{caller: c, nodes: nodes, seed: 1},
	}
}

// logStacksAndOutput ends the running nodes so that they print their goroutines, and logs the
// end of each node's output, which is removed with the test's directory.
func logStacksAndOutput(t *testing.T, nodes []*Node) {
	for _, n := range nodes {
		if n.running() && n.process().Signal(syscall.SIGQUIT) == nil {
			n.process().Wait(refusalTimeout)
		}
		if output, err := os.ReadFile(n.Log); err == nil {
			t.Logf("the output of %s ends with:\n%s", n.ID, output[max(0, len(output)-200<<10):])
		}
	}
}

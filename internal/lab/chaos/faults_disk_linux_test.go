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
	"testing"
	"time"
)

// testCluster is a cluster that a test controls.
type testCluster struct {
	*faultEnv
	t      *testing.T
	caller *Caller
	load   *loadGenerator
}

// startTestCluster starts n nodes. If mkfs is not nil, each has a disk of its own.
func startTestCluster(t *testing.T, n int, mkfs []string) *testCluster {
	t.Helper()
	binary := buildOnced(t)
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
	network, err := newProxyNetwork(all)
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
	if err := nodes.startAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := nodes.put(t.Context(), all[0], "/v1/namespaces/orders", policyOf("orders").json()); err != nil {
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
	n, err := auditOutcomes(tc.t.Context(), tc.caller, tc.nodes.All, rand.New(rand.NewPCG(1, 1)), 0)
	if err != nil {
		tc.t.Fatal(err)
	}
	if n == 0 {
		tc.t.Fatal("nothing was acknowledged")
	}
	f := &Findings{Linearizable: true}
	parts := groupOpsByKey(tc.history.Ops())
	f.checkLinearizable(tc.t.Context(), parts, Limits{})
	f.checkReplays(parts)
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

// logSize returns the size of a node's log.
func (n *Node) logSize() (bytes int64) {
	files, _ := filepath.Glob(filepath.Join(n.dataDir(), "log", "*"))
	for _, path := range files {
		if info, err := os.Stat(path); err == nil {
			bytes += info.Size()
		}
	}
	return bytes
}

// TestB24_LyingSyncOfAMinority: one node's disk confirms syncs that it has not
// made, and then loses power. Everything acknowledged is still there.
func TestB24_LyingSyncOfAMinority(t *testing.T) {
	t.Parallel()
	needRoot(t, "mkfs.ext4", "losetup", "xfs_io", "strace")
	tc := startTestCluster(t, 3, []string{})
	tc.withWriteLoad(func() {
		for range 2 {
			fault, err := injectSkippedSyncs(t.Context(), tc.faultEnv, rand.New(rand.NewPCG(5, 5)))
			if err != nil {
				t.Error(err)
				return
			}
			tc.awaitMoreAcks(100)
			proof, err := fault.heal(t.Context())
			if err != nil || proof == "" {
				t.Errorf("ending the fault synclies: proof = %q, error = %v; want a proof of its effect", proof, err)
				return
			}
			t.Log(fault.target, proof)
			if err := tc.nodes.awaitReady(t.Context(), recoveryTimeout, tc.nodes.All...); err != nil {
				t.Error(err)
			}
		}
	})
	tc.assertNoOutcomeLost()
}

// TestB31_NoRoomToGrow: a log that cannot grow waits, and continues when there is free space.
// If there is none for a long time, the node ends with an explanation. Nothing is lost.
func TestB31_NoRoomToGrow(t *testing.T) {
	t.Parallel()
	needRoot(t, "prlimit")
	tc := startTestCluster(t, 1, nil)
	n := tc.nodes.All[0]

	limit := func(bytes string) {
		if err := runProgram("prlimit", "--pid", strconv.Itoa(n.process().Pid()), "--fsize="+bytes+":"); err != nil {
			t.Error(err)
		}
	}
	complaints := func() int {
		log, _ := os.ReadFile(n.Log)
		return strings.Count(string(log), "file too large")
	}

	tc.withWriteLoad(func() {
		tc.awaitMoreAcks(40)
		limit("65536")
		waitUntil(t, "the node logs why it cannot write", func() bool { return complaints() > 0 })
		limit("unlimited")
		tc.awaitMoreAcks(40)
		limit("65536")
		if _, ended := n.process().Wait(30 * time.Second); !ended {
			t.Error("the node goes on with a log that cannot grow")
			n.kill()
		}
	})

	log, err := os.ReadFile(n.Log)
	if err != nil {
		t.Fatal(err)
	}
	if code := n.process().Cmd.ProcessState.ExitCode(); code != 71 {
		t.Errorf("a node whose log cannot grow: exit code = %d, want 71: %s", code, n.lastLogMessage())
	}
	if strings.Contains(string(log), "goroutine ") {
		t.Error("a node whose log cannot grow ended with a stack trace")
	}
	t.Log(n.lastLogMessage())

	if err := tc.nodes.startAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	tc.assertNoOutcomeLost()
}

// TestB23_B32_PowerCutAsTheFileGrows: a single node loses power just after its log
// has grown, on plain ext4 and on ext4 with fast commits.
func TestB23_B32_PowerCutAsTheFileGrows(t *testing.T) {
	for name, mkfs := range map[string][]string{"plain": {}, "fast_commit": {"-O", "fast_commit"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			needRoot(t, "mkfs.ext4", "losetup", "xfs_io")
			tc := startTestCluster(t, 1, mkfs)
			n := tc.nodes.All[0]
			tc.withWriteLoad(func() {
				for range 3 {
					tc.awaitMoreAcks(40)
					before := n.logSize()
					waitUntil(t, "the log grows", func() bool { return n.logSize() > before })
					if _, err := tc.cutPower(tc.nodes.All); err != nil {
						t.Error(err)
						return
					}
					if err := tc.nodes.startAll(t.Context()); err != nil {
						t.Error(err)
						return
					}
				}
			})
			tc.assertNoOutcomeLost()
		})
	}
}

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

// lab is a cluster that a test controls.
type lab struct {
	*rig
	t      *testing.T
	caller *Caller
	load   *load
}

// newLab starts n nodes. If mkfs is not nil, each has a disk of its own.
func newLab(t *testing.T, n int, mkfs []string) *lab {
	t.Helper()
	binary := onced(t)
	dir := t.TempDir()
	h, err := NewHistory("")
	if err != nil {
		t.Fatal(err)
	}

	all, err := loopback(n+1, dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := certify(binary, filepath.Join(dir, "cluster"), all); err != nil {
		t.Fatal(err)
	}
	fabric, err := newProxies(all)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { fabric.Close() })

	for _, node := range all[:n] {
		if mkfs == nil {
			continue
		}
		d, err := newDisk(filepath.Join(dir, node.ID+".img"), node.Dir, mkfs...)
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

	c := NewCaller(h, callTime)
	all[0].trustedBy(c.http)
	t.Cleanup(c.Close)
	return &lab{
		t: t, caller: c, rig: &rig{nodes: nodes, fabric: fabric, history: h, dir: dir},
		load: &load{caller: c, nodes: nodes, seed: 1},
	}
}

// writing makes clients reserve and commit new keys with large responses, until the
// given function returns.
func (l *lab) writing(until func()) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var all sync.WaitGroup
	for i := range 8 {
		rng := rand.New(rand.NewPCG(2, uint64(i)))
		all.Add(1)
		go func() {
			defer all.Done()
			for ctx.Err() == nil {
				r := &Op{Client: i, NS: "orders", Key: newKey(rng, 1, true), Kind: Reserve, Request: "a|", AttemptID: newAttempt(rng)}
				if l.load.call(ctx, rng, r) != nil || !r.grants() {
					continue
				}
				_ = l.load.call(ctx, rng, &Op{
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

// kept asks every node for every acknowledged outcome, and checks all calls.
func (l *lab) kept() {
	l.t.Helper()
	n, err := audit(l.t.Context(), l.caller, l.nodes.All, rand.New(rand.NewPCG(1, 1)), 0)
	if err != nil {
		l.t.Fatal(err)
	}
	if n == 0 {
		l.t.Fatal("nothing was acknowledged")
	}
	f := &Findings{Linearizable: true}
	parts := partition(l.history.Ops())
	f.checkLinear(l.t.Context(), parts, Limits{})
	f.checkReplays(parts)
	for _, r := range f.Reasons {
		l.t.Errorf("the history breaks the contract: %s", r)
	}
	l.t.Logf("%d outcomes replayed by each of %d nodes, %d calls explained", n, len(l.nodes.All), len(l.history.Ops()))
}

// moreAcks waits until n more writes were acknowledged.
func (l *lab) moreAcks(n int) {
	l.t.Helper()
	acks := func() int {
		l.history.opsMu.Lock()
		defer l.history.opsMu.Unlock()
		return len(l.history.acks)
	}
	before := acks()
	soon(l.t, "writes are acknowledged", func() bool { return acks() >= before+n })
}

// size returns the size of a node's log.
func (n *Node) size() (bytes int64) {
	files, _ := filepath.Glob(filepath.Join(n.data(), "log", "*"))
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
	l := newLab(t, 3, []string{})
	l.writing(func() {
		for range 2 {
			hurt, err := syncLies(t.Context(), l.rig, rand.New(rand.NewPCG(5, 5)))
			if err != nil {
				t.Error(err)
				return
			}
			l.moreAcks(100)
			proof, err := hurt.heal(t.Context())
			if err != nil || proof == "" {
				t.Errorf("ending the fault synclies: proof = %q, error = %v; want a proof of its effect", proof, err)
				return
			}
			t.Log(hurt.target, proof)
			if err := l.nodes.awaitReady(t.Context(), recoverTime, l.nodes.All...); err != nil {
				t.Error(err)
			}
		}
	})
	l.kept()
}

// TestB31_NoRoomToGrow: a log that cannot grow waits, and continues when there is free space.
// If there is none for a long time, the node ends with an explanation. Nothing is lost.
func TestB31_NoRoomToGrow(t *testing.T) {
	t.Parallel()
	needRoot(t, "prlimit")
	l := newLab(t, 1, nil)
	n := l.nodes.All[0]

	limit := func(bytes string) {
		if err := command("prlimit", "--pid", strconv.Itoa(n.process().Pid()), "--fsize="+bytes+":"); err != nil {
			t.Error(err)
		}
	}
	complaints := func() int {
		log, _ := os.ReadFile(n.Log)
		return strings.Count(string(log), "file too large")
	}

	l.writing(func() {
		l.moreAcks(40)
		limit("65536")
		soon(t, "the node logs why it cannot write", func() bool { return complaints() > 0 })
		limit("unlimited")
		l.moreAcks(40)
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
		t.Errorf("a node whose log cannot grow: exit code = %d, want 71: %s", code, n.lastWords())
	}
	if strings.Contains(string(log), "goroutine ") {
		t.Error("a node whose log cannot grow ended with a stack trace")
	}
	t.Log(n.lastWords())

	if err := l.nodes.startAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.kept()
}

// TestB23_B32_PowerCutAsTheFileGrows: a single node loses power just after its log
// has grown, on plain ext4 and on ext4 with fast commits.
func TestB23_B32_PowerCutAsTheFileGrows(t *testing.T) {
	for name, mkfs := range map[string][]string{"plain": {}, "fast_commit": {"-O", "fast_commit"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			needRoot(t, "mkfs.ext4", "losetup", "xfs_io")
			l := newLab(t, 1, mkfs)
			n := l.nodes.All[0]
			l.writing(func() {
				for range 3 {
					l.moreAcks(40)
					before := n.size()
					soon(t, "the log grows", func() bool { return n.size() > before })
					if _, err := l.cutPower(l.nodes.All); err != nil {
						t.Error(err)
						return
					}
					if err := l.nodes.startAll(t.Context()); err != nil {
						t.Error(err)
						return
					}
				}
			})
			l.kept()
		})
	}
}

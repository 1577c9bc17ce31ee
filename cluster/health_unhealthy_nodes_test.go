package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/encryption"
	"github.com/onced/onced/internal/events"
)

// ward is a cluster in virtual time, with the default timeouts, whose nodes can be given faults.
type ward struct {
	*trio
	net   *simNet
	beds  []bed
	lead  int    // the index of the first leader
	since uint64 // its term
}

// bed has the faults of one node.
type bed struct {
	sync  atomic.Int64 // how long a sync takes
	apply atomic.Int64 // how long an entry takes
	hang  gate         // after an entry, as a read that hangs
	full  atomic.Bool
	free  atomic.Uint64 // of a disk with a reserve of 1 GiB; 0: plenty

	keyFile         string
	failedTransfers atomic.Int64
}

// Write takes the node's log.
func (b *bed) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "could not be handed") {
		b.failedTransfers.Add(1)
	}
	return len(line), nil
}

type slowDisk struct {
	raft.LogStore
	raft.StableStore
	bed *bed
}

func (d slowDisk) syncs(n int64) { time.Sleep(time.Duration(n * d.bed.sync.Load())) }

func (d slowDisk) StoreLogs(logs []*raft.Log) error {
	d.syncs(1)
	return d.LogStore.StoreLogs(logs)
}

// bbolt syncs twice for each change.
func (d slowDisk) Set(k, v []byte) error {
	d.syncs(2)
	return d.StableStore.Set(k, v)
}

func (d slowDisk) SetUint64(k []byte, v uint64) error {
	d.syncs(2)
	return d.StableStore.SetUint64(k, v)
}

func inWard(t *testing.T, size int, f func(t *testing.T, w *ward)) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		w := &ward{
			trio: &trio{t: t, nodes: make([]*Node, size), halts: make(chan *HaltError, 16)},
			net:  virtualNet(t),
			beds: make([]bed, size),
		}
		for i := range size {
			id := fmt.Sprint("n", i+1)
			w.members = append(w.members, Member{ID: id, Address: id + ":1"})
		}

		disks := map[string]*inMemoryStores{}
		w.mod = func(cfg *Config) {
			b := &w.beds[cfg.NodeID[1]-'1']
			if disks[cfg.NodeID] == nil {
				m := newInMemoryStores()
				disk := slowDisk{m.store.Logs, m.store.Stable, b}
				m.store.Logs, m.store.Stable, disks[cfg.NodeID] = disk, disk, m
			}
			cfg.Multiplier, cfg.memory = 0, disks[cfg.NodeID]
			cfg.diskHasSpace = func() bool { return !b.full.Load() }
			cfg.space = func() storage.Space { return storage.Space{Free: cmp.Or(b.free.Load(), 1<<39), Total: 1 << 40} }
			cfg.Logger = slog.New(slog.NewTextHandler(b, nil))

			b.keyFile = filepath.Join(t.TempDir(), "keys")
			written := os.WriteFile(b.keyFile, nil, 0o600)
			ring, err := encryption.Open(b.keyFile)
			if err != nil {
				t.Fatalf("setting up the key file: write: %v, open: %v", written, err)
			}
			cfg.Keyring = ring
			cfg.onApplied = func(uint64, uint64) {
				time.Sleep(time.Duration(b.apply.Load()))
				b.hang.pass()
			}
		}

		defer func() {
			for i := range w.beds {
				w.beds[i].hang.open()
				w.beds[i].apply.Store(0)
				w.beds[i].sync.Store(0)
			}
			time.Sleep(10 * time.Second) // raft never answers for an entry that still waits to be applied at its end
			w.close()
		}()

		for i := range size {
			w.open(i)
		}
		w.waitReady()
		time.Sleep(pingEvery)
		w.lead = w.leader()
		w.since = w.nodes[w.lead].raft.Load().CurrentTerm()
		f(t, w)
	})
}

func (w *ward) open(i int) {
	if err := w.openOn(i, w.net.listen(w.members[i].Address)); err != nil {
		w.t.Fatal(err)
	}
}

// other returns the index of a node that did not lead at first; k begins at 1.
func (w *ward) other(k int) int { return (w.lead + k) % len(w.nodes) }

// block keeps node from from connecting to node to. The other direction works.
func (w *ward) block(from, to int) {
	w.net.setBlocked(w.members[from].Address, w.members[to].Address, true)
}

func (w *ward) closePort(i int) {
	for from := range w.nodes {
		w.block(from, i)
	}
}

// claim returns how long a claim through a node took, and whether it was granted.
func (w *ward) claim(i int) (time.Duration, bool) {
	began, c := time.Now(), reserveCmd("")
	c.Key = c.AttemptId
	d, err := w.nodes[i].Propose(context.Background(), []*fsm.Command{c}, 0)
	if err != nil {
		time.Sleep(10 * time.Millisecond) // a refusal may take no time, and a loop of them would stop the clock
	}
	return time.Since(began), err == nil && d.Results[0].Outcome == fsm.OutcomeReserved
}

// grantsWithin fails unless a claim through each of the nodes is granted in time.
func (w *ward) grantsWithin(limit time.Duration, nodes ...int) {
	w.t.Helper()
	began := time.Now()
	for _, i := range nodes {
		for granted := false; !granted; {
			_, granted = w.claim(i)
			if time.Since(began) > limit {
				w.t.Fatalf("%s has granted no claim within %v of the fault; its failed checks: %v",
					w.members[i].ID, limit, failedChecks(w.nodes[i]))
			}
		}
	}
	w.t.Logf("writes went on after %v", time.Since(began))
}

// keepsGranting fails if a claim through one of the nodes fails during d.
func (w *ward) keepsGranting(d time.Duration, nodes ...int) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(300 * time.Millisecond) {
		for _, i := range nodes {
			if _, granted := w.claim(i); !granted {
				w.t.Fatalf("%s has refused a claim, want writes to go on; its failed checks: %v",
					w.members[i].ID, failedChecks(w.nodes[i]))
			}
		}
	}
}

// leaderStayed fails if there was an election or a drop.
func (w *ward) leaderStayed() {
	w.t.Helper()
	if term, leads := w.nodes[w.lead].ownLeaderTerm(); !leads || term != w.since {
		w.t.Errorf("%s should have stayed leader, but has not: the term went from %d to %d",
			w.members[w.lead].ID, w.since, term)
	}
	for _, n := range w.up() {
		if c := n.facts.findings.get().LastDrop; c != nil {
			w.t.Errorf("%s has dropped the leader %s (%s), want no drop", n.ID(), c.Leader, c.Why)
		}
	}
}

// statusNames fails unless the status at one node says why another is unhealthy, and does not count it.
func (w *ward) statusNames(at, sick int, words string) {
	w.t.Helper()
	status := w.nodes[at].Status(w.t.Context())
	for i, x := range status.Nodes {
		if i == sick && !strings.Contains(x.Sickness, words) || i != sick && x.Sickness != "" {
			w.t.Errorf("the status gives %s the health problem %q; want one only for %s, with %q",
				x.ID, x.Sickness, w.members[sick].ID, words)
		}
	}
	if want := len(w.nodes)/2 - 1; status.Quorum.CanLose != want {
		w.t.Errorf("with one unhealthy node, the status says that %d more may be lost, want %d",
			status.Quorum.CanLose, want)
	}
}

func (w *ward) notReady(i int, check string) {
	w.t.Helper()
	for _, k := range failedChecks(w.nodes[i]) {
		if k.Name == check {
			return
		}
	}
	w.t.Errorf("%s passes the readiness check %q, want it to fail", w.members[i].ID, check)
}

func (w *ward) sawDrop(i int, words string) {
	w.t.Helper()
	_, notable, _ := w.nodes[i].Events().Activity(fsm.TimeOf(time.Now()), func(string) bool { return true })
	for _, e := range notable {
		if e.Kind == events.LeaderDropped && strings.Contains(e.Detail, words) {
			return
		}
	}
	w.t.Errorf("%s has no event of a dropped leader that says %q", w.members[i].ID, words)
}

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/encryption"
	"github.com/onced/onced/internal/events"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/sleep"
)

// faultyCluster is a cluster in virtual time, with the default timeouts, whose nodes can be given faults.
type faultyCluster struct {
	*testCluster
	net        *simNet
	faults     []nodeFaults
	leader     int    // the index of the first leader
	leaderTerm uint64 // its term

	quietLog atomic.Bool // keepEntriesOverlapping makes no further entries
}

// nodeFaults has the faults of one node.
type nodeFaults struct {
	syncDelay  atomic.Int64 // how long a sync takes
	applyDelay atomic.Int64 // how long an entry takes
	applyGate  blockingGate // after an entry, as a read that hangs
	diskFull   atomic.Bool
	freeBytes  atomic.Uint64 // of a disk with a reserve of 1 GiB; 0: plenty

	keyFile         string
	failedTransfers atomic.Int64
}

// Write takes the node's log.
func (nf *nodeFaults) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "could not be handed") {
		nf.failedTransfers.Add(1)
	}
	return len(line), nil
}

type slowSyncRaftStore struct {
	raft.LogStore
	raft.StableStore
	faults *nodeFaults
}

func (d slowSyncRaftStore) sleepForSyncs(n int64) {
	time.Sleep(time.Duration(n * d.faults.syncDelay.Load()))
}

func (d slowSyncRaftStore) StoreLogs(logs []*raft.Log) error {
	d.sleepForSyncs(1)
	return d.LogStore.StoreLogs(logs)
}

// bbolt syncs twice for each change.
func (d slowSyncRaftStore) Set(k, v []byte) error {
	d.sleepForSyncs(2)
	return d.StableStore.Set(k, v)
}

func (d slowSyncRaftStore) SetUint64(k []byte, v uint64) error {
	d.sleepForSyncs(2)
	return d.StableStore.SetUint64(k, v)
}

// withFaultyCluster runs f twice: with near nodes, and with distant ones whose entries overlap now and then.
func withFaultyCluster(t *testing.T, size int, f func(t *testing.T, fc *faultyCluster)) {
	t.Parallel()
	if !nodetest.RaceDetector { // the distant run has all goroutines of this one
		t.Run("near", func(t *testing.T) { withNearFaultyCluster(t, size, f) })
	}
	t.Run("distant", func(t *testing.T) {
		withDistantFaultyCluster(t, size, zonesApart, func(t *testing.T, fc *faultyCluster) {
			defer fc.keepEntriesOverlapping()()
			f(t, fc)
		})
	})
}

const zonesApart, regionsApart = 10 * time.Millisecond, 40 * time.Millisecond

func withDistantFaultyCluster(t *testing.T, size int, roundTrip time.Duration, f func(t *testing.T, fc *faultyCluster)) {
	withNearFaultyCluster(t, size, func(t *testing.T, fc *faultyCluster) {
		fc.moveApart(roundTrip)
		f(t, fc)
	})
}

// keepEntriesOverlapping has the first leader make a few entries in one round trip, every second. It returns
// when the first are under way. stop fails unless they have overlapped.
func (fc *faultyCluster) keepEntriesOverlapping() (stop func()) {
	leader := fc.nodes[fc.leader]
	ctx, cancel := context.WithCancel(fc.t.Context())
	var all sync.WaitGroup
	burst := func() {
		for range 3 {
			all.Go(func() { leader.entryBatcher.Submit(ctx, proposal.New(ctx, nil)) })
			time.Sleep(2 * time.Millisecond)
		}
	}
	burst()
	all.Go(func() {
		for sleep.For(ctx, time.Second) == nil && !fc.quietLog.Load() {
			burst()
		}
	})
	return func() {
		cancel()
		all.Wait()
		assertEntriesOverlapped(fc.t, leader)
	}
}

func assertEntriesOverlapped(t testing.TB, leader *Node) {
	t.Helper()
	if leader.entryWindow.Overlapped() == 0 {
		t.Errorf("no entries of %s have overlapped", leader.ID())
	}
}

func withNearFaultyCluster(t *testing.T, size int, f func(t *testing.T, fc *faultyCluster), changes ...func(*Config)) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		fc := &faultyCluster{
			testCluster: &testCluster{t: t, nodes: make([]*Node, size), halts: make(chan *HaltError, 16)},
			net:         lookUpSimNetOfTest(t),
			faults:      make([]nodeFaults, size),
		}
		for i := range size {
			id := fmt.Sprint("n", i+1)
			fc.members = append(fc.members, Member{ID: id, Address: id + ":1"})
		}

		disks := map[string]*inMemoryStores{}
		fc.configure = func(cfg *Config) {
			nf := &fc.faults[cfg.NodeID[1]-'1']
			if disks[cfg.NodeID] == nil {
				m := newInMemoryStores()
				disk := slowSyncRaftStore{m.store.Logs, m.store.Stable, nf}
				m.store.Logs, m.store.Stable, disks[cfg.NodeID] = disk, disk, m
			}
			cfg.Multiplier, cfg.memory = 0, disks[cfg.NodeID]
			cfg.diskHasSpace = func() bool { return !nf.diskFull.Load() }
			cfg.space = func() storage.Space { return storage.Space{Free: cmp.Or(nf.freeBytes.Load(), 1<<39), Total: 1 << 40} }
			cfg.Logger = slog.New(slog.NewTextHandler(nf, nil))

			nf.keyFile = filepath.Join(t.TempDir(), "keys")
			written := os.WriteFile(nf.keyFile, nil, 0o600)
			ring, err := encryption.Open(nf.keyFile)
			if err != nil {
				t.Fatalf("setting up the key file: write: %v, open: %v", written, err)
			}
			cfg.Keyring = ring
			cfg.onApplied = func(uint64, uint64) {
				time.Sleep(time.Duration(nf.applyDelay.Load()))
				nf.applyGate.waitUntilOpen()
			}
			for _, change := range changes {
				change(cfg)
			}
		}

		defer func() {
			for i := range fc.faults {
				fc.faults[i].applyGate.open()
				fc.faults[i].applyDelay.Store(0)
				fc.faults[i].syncDelay.Store(0)
			}
			time.Sleep(10 * time.Second) // raft never answers for an entry that still waits to be applied at its end
			fc.crashAll()
		}()

		for i := range size {
			fc.openNode(i)
		}
		fc.waitReady()
		time.Sleep(pingEvery)
		fc.leader = fc.leaderIndex()
		fc.leaderTerm = fc.nodes[fc.leader].raft.Load().CurrentTerm()
		f(t, fc)
	})
}

// moveApart puts a round trip between all nodes, with no other delay, and lets each notice it at once.
func (fc *faultyCluster) moveApart(roundTrip time.Duration) {
	fc.t.Helper()
	fc.net.setLongestDelay(0)
	fc.net.setAllRoundTrips(roundTrip)
	replaceKeptPings(fc.t.Context(), fc.runningNodes())
	time.Sleep(pingEvery + 2*roundTrip)
	fc.assertDistance(roundTrip)
}

// replaceKeptPings makes the nodes forget the round trips of their links as they were before.
func replaceKeptPings(ctx context.Context, nodes []*Node) {
	var pings sync.WaitGroup
	for _, n := range nodes {
		for _, s := range slices.Repeat(n.peers.otherServers(), roundTripsKept) {
			pings.Go(func() { n.peers.ping(ctx, s) })
		}
	}
	pings.Wait()
}

func (fc *faultyCluster) assertDistance(roundTrip time.Duration) {
	fc.t.Helper()
	for _, n := range fc.runningNodes() {
		if got := n.peers.meter.distance(); got < roundTrip || got > roundTrip+roundTrip/10 {
			fc.t.Fatalf("%s measures a distance of %v, want %v", n.ID(), got, roundTrip)
		}
	}
}

func (fc *faultyCluster) openNode(i int) {
	if err := fc.openOnListener(i, fc.net.listen(fc.members[i].Address)); err != nil {
		fc.t.Fatal(err)
	}
}

// nthFollowerIndex returns the index of a node that did not lead at first; k begins at 1.
func (fc *faultyCluster) nthFollowerIndex(k int) int { return (fc.leader + k) % len(fc.nodes) }

// blockDialsFromTo keeps node from from connecting to node to. The other direction works.
func (fc *faultyCluster) blockDialsFromTo(from, to int) {
	fc.net.setDialBlocked(fc.members[from].Address, fc.members[to].Address, true)
}

func (fc *faultyCluster) blockInboundConnections(i int) {
	for from := range fc.nodes {
		fc.blockDialsFromTo(from, i)
	}
}

// timedReserveOfNewKey returns how long a claim through a node took, and whether it was granted.
func (fc *faultyCluster) timedReserveOfNewKey(i int) (time.Duration, bool) {
	began, c := time.Now(), reserveCmd("")
	c.Key = c.AttemptId
	d, err := fc.nodes[i].Propose(context.Background(), []*fsm.Command{c}, 0)
	if err != nil {
		time.Sleep(10 * time.Millisecond) // a refusal may take no time, and a loop of them would stop the clock
	}
	return time.Since(began), err == nil && d.Results[0].Outcome == fsm.OutcomeReserved
}

// assertGrantsWithin fails unless a claim through each of the nodes is granted in time.
func (fc *faultyCluster) assertGrantsWithin(limit time.Duration, nodes ...int) {
	fc.t.Helper()
	began := time.Now()
	for _, i := range nodes {
		for granted := false; !granted; {
			_, granted = fc.timedReserveOfNewKey(i)
			if time.Since(began) > limit {
				fc.t.Fatalf("%s has granted no claim within %v of the fault; its failed checks: %v",
					fc.members[i].ID, limit, failedReadinessChecks(fc.nodes[i]))
			}
		}
	}
	fc.t.Logf("writes went on after %v", time.Since(began))
}

// assertKeepsGranting fails if a claim through one of the nodes fails during d.
func (fc *faultyCluster) assertKeepsGranting(d time.Duration, nodes ...int) {
	fc.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(300 * time.Millisecond) {
		for _, i := range nodes {
			if _, granted := fc.timedReserveOfNewKey(i); !granted {
				fc.t.Fatalf("%s has refused a claim, want writes to go on; its failed checks: %v",
					fc.members[i].ID, failedReadinessChecks(fc.nodes[i]))
			}
		}
	}
}

// assertLeaderUnchanged fails if there was an election or a drop.
func (fc *faultyCluster) assertLeaderUnchanged() {
	fc.t.Helper()
	if term, leads := fc.nodes[fc.leader].ownLeaderTerm(); !leads || term != fc.leaderTerm {
		fc.t.Errorf("%s should have stayed leader, but has not: the term went from %d to %d",
			fc.members[fc.leader].ID, fc.leaderTerm, term)
	}
	for _, n := range fc.runningNodes() {
		if c := n.facts.findings.Get().LastDrop; c != nil {
			fc.t.Errorf("%s has dropped the leader %s (%s), want no drop", n.ID(), c.Leader, c.Why)
		}
	}
}

// assertReportedUnhealthy fails unless the status at one node says why another is unhealthy, and does not count it.
func (fc *faultyCluster) assertReportedUnhealthy(at, unhealthy int, words string) {
	fc.t.Helper()
	status := fc.nodes[at].Status(fc.t.Context())
	for i, x := range status.Nodes {
		if i == unhealthy && !strings.Contains(x.Sickness, words) || i != unhealthy && x.Sickness != "" {
			fc.t.Errorf("the status gives %s the health problem %q; want one only for %s, with %q",
				x.ID, x.Sickness, fc.members[unhealthy].ID, words)
		}
	}
	if want := len(fc.nodes)/2 - 1; status.Quorum.CanLose != want {
		fc.t.Errorf("with one unhealthy node, the status says that %d more may be lost, want %d",
			status.Quorum.CanLose, want)
	}
}

func (fc *faultyCluster) assertNotReady(i int, check string) {
	fc.t.Helper()
	for _, k := range failedReadinessChecks(fc.nodes[i]) {
		if k.Name == check {
			return
		}
	}
	fc.t.Errorf("%s passes the readiness check %q, want it to fail", fc.members[i].ID, check)
}

func (fc *faultyCluster) assertLeaderDropEvent(i int, words string) {
	fc.t.Helper()
	_, notable, _ := fc.nodes[i].Events().Activity(fsm.TimeOf(time.Now()), func(string) bool { return true })
	for _, e := range notable {
		if e.Kind == events.LeaderDropped && strings.Contains(e.Detail, words) {
			return
		}
	}
	fc.t.Errorf("%s has no event of a dropped leader that says %q", fc.members[i].ID, words)
}

package cluster

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/sleep"
)

// crashingStore ends the calling goroutine at a chosen call, before or after the call
// took effect, like a power cut. From then on nothing is written. raft's goroutines
// end cleanly that way, and the node is opened again on what the disk has.
type crashingStore struct {
	raft.LogStore
	raft.StableStore
	raft.SnapshotStore
	left  atomic.Int64 // calls until the crash; negative: none is planned
	after atomic.Bool
	dead  atomic.Bool
}

func (s *crashingStore) callOrCrash(f func() error) error {
	if s.dead.Load() {
		runtime.Goexit()
	}
	n := s.left.Add(-1)
	if n == 0 && !s.after.Load() {
		s.dead.Store(true)
		runtime.Goexit()
	}
	err := f()
	if n == 0 {
		s.dead.Store(true)
		runtime.Goexit()
	}
	return err
}

func (s *crashingStore) scheduleCrash(calls int64, after bool) {
	s.after.Store(after)
	s.left.Store(calls)
}

func (s *crashingStore) StoreLog(l *raft.Log) error {
	return s.callOrCrash(func() error { return s.LogStore.StoreLog(l) })
}

func (s *crashingStore) StoreLogs(l []*raft.Log) error {
	return s.callOrCrash(func() error { return s.LogStore.StoreLogs(l) })
}

func (s *crashingStore) DeleteRange(a, b uint64) error {
	return s.callOrCrash(func() error { return s.LogStore.DeleteRange(a, b) })
}

func (s *crashingStore) Set(k, v []byte) error {
	return s.callOrCrash(func() error { return s.StableStore.Set(k, v) })
}

func (s *crashingStore) SetUint64(k []byte, v uint64) error {
	return s.callOrCrash(func() error { return s.StableStore.SetUint64(k, v) })
}

// Create implements raft.SnapshotStore. A crash may come at the start of a
// snapshot, before it is closed, or after that.
func (s *crashingStore) Create(
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport,
) (sink raft.SnapshotSink, err error) {
	err = s.callOrCrash(func() (err error) { sink, err = s.SnapshotStore.Create(v, index, term, c, ci, t); return err })
	return crashingSnapshotSink{sink, s}, err
}

type crashingSnapshotSink struct {
	raft.SnapshotSink
	store *crashingStore
}

func (s crashingSnapshotSink) Close() error { return s.store.callOrCrash(s.SnapshotSink.Close) }

// simMaxClockOffset is the largest error of a wall clock, in either direction. Log time
// cannot get further ahead: wall clocks steer it, and passing time carries it.
const simMaxClockOffset = 24 * time.Hour

// simNode is one node of the simulation, with the disk that outlives it.
type simNode struct {
	id          string
	disk        *inMemoryStores
	crash       *crashingStore
	log         *simLog
	state       *simStateDisk
	clockOffset atomic.Int64 // the error of its wall clock, in nanoseconds
	node        *Node        // nil while it is down

	uptime func() time.Duration // Config.Uptime

	littleMemory bool   // Config.littleMemory
	witnessFile  string // Config.WitnessFile

	threshold uint64                        // entries between its snapshots; 0: 200
	space     atomic.Pointer[storage.Space] // of its disk; nil: plenty
}

// simCluster is a cluster of the product's own nodes in a synctest bubble.
type simCluster struct {
	t     *testing.T
	rng   *rand.Rand
	net   *simNet
	nodes []*simNode

	voters   int
	learners int                 // nodes beside the voters
	logger   *slog.Logger        // of all nodes; may be nil
	terms    map[uint64]uint64   // of the committed entries, by index
	stores   *storedEntryChecker // nil: the stores are not checked

	mu       sync.Mutex
	hashes   map[uint64]uint64                 // state hash by index, from the first node that applied it
	acked    map[string]string                 // key -> outcome digest of an acknowledged settlement
	granted  map[string]map[uint64]bool        // key -> tokens that were granted
	freed    map[string]int                    // key -> releases that may have been applied
	newest   uint64                            // the highest acknowledged token
	wrapLogs func(raft.LogStore) raft.LogStore // Config.wrapLogs
	pace     time.Duration                     // the longest pause between two calls of a client; faults are ten times as rare
	ttl      time.Duration                     // of the clients' keys; 0: a day
	ops      int
	unknowns int
	lapsed   int // leases that have ended
	large    int // entries of nearly the largest size
	keptUp   int // checks of a far node in which the load was high enough to show something
	faults   map[string]int

	overlapped uint64 // entries of the nodes that have stopped

	distantFrom time.Duration // Config.distantFrom
	zonesSeen   zonesSeen
}

func newSimCluster(t *testing.T, seed int64) *simCluster {
	return &simCluster{
		t: t, rng: rand.New(rand.NewSource(seed)), net: newSimNet(seed), terms: map[uint64]uint64{}, voters: simVoters,
		hashes: map[uint64]uint64{}, acked: map[string]string{}, granted: map[string]map[uint64]bool{},
		freed: map[string]int{}, faults: map[string]int{}, distantFrom: beyondSimJitter,
	}
}

func (s *simCluster) openNode(x *simNode) {
	var members []Member
	for i, y := range s.nodes {
		members = append(members, Member{ID: y.id, Address: y.id + ":1", Learner: i >= s.voters})
	}
	n, err := Open(context.Background(), Config{
		NodeID: x.id, Members: members, Listener: s.net.listen(x.id + ":1"), PeerAdvertise: x.id + ":1",
		HTTPAdvertise: "http://" + x.id, Multiplier: 1, SnapshotThreshold: cmp.Or(x.threshold, 200), snapshotEvery: 5 * time.Second,
		OnHalt: func(e *HaltError) { s.t.Errorf("%s halted: %v", x.id, e) },
		Wall:   func() time.Time { return time.Now().Add(time.Duration(x.clockOffset.Load())) },
		Uptime: x.uptime, Logger: s.logger,
		memory: x.disk, dial: s.net.dialerFrom(x.id + ":1"), wrapLogs: s.wrapLogs,
		littleMemory: x.littleMemory, WitnessFile: x.witnessFile, distantFrom: s.distantFrom,
		space: func() storage.Space { return *cmp.Or(x.space.Load(), &storage.Space{Free: 1 << 40, Total: 1 << 40}) },
		onApplied: func(index, hash uint64) {
			s.checkStateHash(x.id, index, hash)
			s.stores.checkApplied(x, index)
			_ = x.crash.callOrCrash(func() error { return nil }) // a crash between two applies
		},
	})
	if err != nil {
		s.t.Errorf("open %s: %v", x.id, err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	x.node = n
}

// checkStateHash compares a node's state hash at an index with those of the others.
func (s *simCluster) checkStateHash(id string, index, hash uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if have, ok := s.hashes[index]; ok && have != hash {
		s.t.Errorf("%s diverged: its state hash at index %d differs from that of an earlier apply", id, index)
	}
	s.hashes[index] = hash
}

// runClient works through keys: it reserves each, then commits, fails or releases it,
// while other attempts interfere. It records all answers, which are checked at the
// end.
func (s *simCluster) runClient(ctx context.Context, seed int64) {
	rng := rand.New(rand.NewSource(seed))
	for k := 0; ctx.Err() == nil; k++ {
		key := fmt.Sprintf("sim-%d-%06d", seed%5, k*3+rng.Intn(3)) // clients of one residue share keys
		cmd := &fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key, RequestDigest: "d", LeaseUs: fsm.Micros(time.Hour),
			AttemptId: fmt.Sprintf("attempt-%d-%d", seed, k), TtlUs: fsm.Micros(s.ttl),
		}
		r, ok := s.proposeWithRetry(ctx, rng, cmd)
		if ok && r.Outcome == fsm.OutcomeReplayed &&
			!bytes.Equal(r.Record.Response, responseForFencingToken(r.Record.Token)) {
			s.t.Errorf("%s is replayed with another response, of %d bytes", key, len(r.Record.Response))
		}

		if ok && r.Outcome == fsm.OutcomeReserved {
			s.recordAndCheckGrant(key, r)
			settle := &fsm.Command{
				Op: fsmpb.Op_OP_COMMIT, Namespace: "default", Key: key, Token: r.Record.Token,
				OutcomeDigest: "by-" + strconv.FormatUint(r.Record.Token, 10),
			}
			settle.Response, settle.HasResponse = responseForFencingToken(settle.Token), true
			if rng.Intn(6) == 0 {
				settle = &fsm.Command{Op: fsmpb.Op_OP_RELEASE, Namespace: "default", Key: key, Token: r.Record.Token}
				s.mu.Lock()
				s.freed[key]++
				s.mu.Unlock()
			}
			if r, ok := s.proposeWithRetry(ctx, rng, settle); ok {
				s.checkAndRecordCommit(key, settle, r)
			}
		}

		_ = sleep.For(ctx, time.Duration(rng.Int63n(int64(s.pace))))
	}
}

// runLeaseExpiryChecker lets leases end, one after the other. Until its own clock says that a
// lease is over, counted from when the call was sent, nobody else may be told so.
func (s *simCluster) runLeaseExpiryChecker(ctx context.Context, seed int64) {
	rng := rand.New(rand.NewSource(seed))
	for k := 0; ctx.Err() == nil; k++ {
		ask := &fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: fmt.Sprintf("held-%d-%06d", seed, k), RequestDigest: "d",
			LeaseUs: fsm.Micros(time.Duration(1+rng.Intn(8_000)) * time.Millisecond), AttemptId: fmt.Sprintf("holder-%d-%d", seed, k),
		}
		sent := time.Now()
		r, ok := s.proposeWithRetry(ctx, rng, ask)
		if !ok || r.Outcome != fsm.OutcomeReserved {
			continue
		}
		if r.LeaseRemaining <= 0 {
			s.t.Errorf("%s was granted without a lease", ask.Key)
		}
		until := sent.Add(r.LeaseRemaining)
		for ask.AttemptId = "another-attempt"; ok && r.Code != idem.CodeUncertain; r, ok = s.proposeWithRetry(ctx, rng, ask) {
			_ = sleep.For(ctx, time.Duration(rng.Intn(300))*time.Millisecond)
		}
		if early := time.Until(until); ok && early > 0 {
			s.t.Errorf("the lease of %s ended %v before its holder's own clock says so", ask.Key, early)
		}
		s.mu.Lock()
		s.lapsed++
		s.mu.Unlock()
	}
}

func (s *simCluster) recordAndCheckGrant(key string, r fsm.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.granted[key] == nil {
		s.granted[key] = map[uint64]bool{}
	}
	s.granted[key][r.Record.Token] = true
	s.newest = max(s.newest, r.Record.Token)
	// Leases are long, and nothing runs again by itself: a second grant needs a
	// release.
	if grants := len(s.granted[key]); grants > 1+s.freed[key] {
		s.t.Errorf("key %s was granted %d times with %d releases, want a release before each further grant",
			key, grants, s.freed[key])
	}
}

func (s *simCluster) checkAndRecordCommit(key string, c *fsm.Command, r fsm.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.Op != fsmpb.Op_OP_COMMIT {
		return
	}
	if r.Outcome != fsm.OutcomeCommitted {
		s.t.Errorf("commit of %s by its holder: %v %s, want committed", key, r.Outcome, r.Code)
		return
	}
	s.acked[key] = c.OutcomeDigest
}

// proposeWithRetry asks a running node. Like a client, it repeats calls with an unknown
// result on other nodes, with the same attempt or token.
func (s *simCluster) proposeWithRetry(ctx context.Context, rng *rand.Rand, c *fsm.Command) (fsm.Result, bool) {
	res, _, ok := s.proposeAndGetLogTime(ctx, rng, c)
	return res, ok
}

// proposeAndGetLogTime is proposeWithRetry, and also returns the log time of the decision.
func (s *simCluster) proposeAndGetLogTime(ctx context.Context, rng *rand.Rand, c *fsm.Command) (fsm.Result, fsm.Time, bool) {
	for ctx.Err() == nil {
		s.mu.Lock()
		n := s.nodes[rng.Intn(len(s.nodes))].node
		s.mu.Unlock()
		if n == nil {
			_ = sleep.For(ctx, 20*time.Millisecond)
			continue
		}
		call, cancel := context.WithTimeout(ctx, time.Duration(200+rng.Intn(3000))*time.Millisecond)
		d, err := n.Propose(call, []*fsm.Command{cloneCommandWithoutDeadline(c)}, 0) // its deadline is set anew
		cancel()
		s.mu.Lock()
		s.ops++
		if err != nil {
			s.unknowns++
		}
		s.mu.Unlock()
		if err == nil && d.Results[0].Code != idem.CodeUnavailable {
			s.stores.checkAcknowledged(d.Index)
			return d.Results[0], d.Time, true
		}
	}
	return fsm.Result{}, 0, false
}

// injectRandomFault causes one fault and ends it after a while.
func (s *simCluster) injectRandomFault() {
	x := s.nodes[s.rng.Intn(len(s.nodes))]
	y := s.nodes[s.rng.Intn(len(s.nodes))]
	for y == x {
		y = s.nodes[s.rng.Intn(len(s.nodes))]
	}
	long := time.Duration(100+s.rng.Intn(4000)) * time.Millisecond
	names := []string{"isolate", "one-way", "link", "reset", "crash", "crash-in-store", "stop", "delay", "clock", "move"}
	name := names[s.rng.Intn(len(names))]
	s.faults[name]++
	cut := func(a, b *simNode, on bool) { s.net.setLinkCut(a.id+":1", b.id+":1", on) }

	switch name {
	case "isolate":
		s.setIsolated(x, true)
		time.Sleep(long)
		s.setIsolated(x, false)
	case "one-way":
		cut(x, y, true)
		time.Sleep(long)
		cut(x, y, false)
	case "link":
		cut(x, y, true)
		cut(y, x, true)
		time.Sleep(long)
		cut(x, y, false)
		cut(y, x, false)
	case "reset":
		s.net.resetConnectionsBetween(x.id+":1", y.id+":1")
	case "delay":
		s.net.setLongestDelay(150 * time.Millisecond)
		time.Sleep(long)
		s.net.setLongestDelay(2 * time.Millisecond)
	case "move":
		s.placeNodesAtRandom(s.rng.Intn(3) > 0)
	case "clock":
		x.clockOffset.Store(s.rng.Int63n(int64(2*simMaxClockOffset)) - int64(simMaxClockOffset))
	case "crash-in-store":
		x.crash.scheduleCrash(int64(1+s.rng.Intn(30)), s.rng.Intn(2) == 0)
		time.Sleep(long)
		x.crash.scheduleCrash(-1, false)
		fallthrough
	case "crash", "stop":
		s.stopNode(x, name == "stop")
		time.Sleep(long)
		s.reopenStoppedNode(x)
	}
}

// stopNode stops a node. After a crash the disk has only what was written.
func (s *simCluster) stopNode(x *simNode, graceful bool) {
	s.mu.Lock()
	n := x.node
	s.mu.Unlock()
	if n == nil {
		return // it did not open, and the test has failed for that
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	if !graceful {
		cancel()
	}
	_ = n.Close(ctx)
	cancel()
	s.mu.Lock()
	x.node = nil
	s.overlapped += n.entryWindow.Overlapped()
	s.mu.Unlock()
}

func (s *simCluster) reopenStoppedNode(x *simNode) {
	x.crash.dead.Store(false)
	x.log.reopenAfterPowerCut()
	x.state.cached.Clear()
	s.openNode(x)
}

// simVoters is how many of the first nodes vote, unless a test says otherwise.
const simVoters = 3

// start opens the voters and the learners.
func (s *simCluster) start() {
	for i := range s.voters + s.learners {
		disk := newInMemoryStores()
		log := newSimLog(s.t, s.rng.Uint64())
		crash := &crashingStore{LogStore: log, StableStore: disk.store.Stable, SnapshotStore: disk.store.Snapshots}
		crash.left.Store(-1)
		x := &simNode{id: fmt.Sprintf("n%d", i+1), disk: disk, crash: crash, log: log, state: newSimStateDisk()}
		disk.store.WrapState(x.state.withSlowFirstReads)
		disk.store.Logs, disk.store.Stable, disk.store.Snapshots = crash, crash, crash
		s.nodes = append(s.nodes, x)
	}
	for _, x := range s.nodes {
		s.openNode(x)
	}
}

// runWithFaultsAndVerify simulates for d with a fault every few seconds, then checks everything.
func (s *simCluster) runWithFaultsAndVerify(d time.Duration) {
	s.stores = newStoredEntryChecker(s)
	s.distantFrom = defaultDistantFrom // so the jitter alone takes nodes that are together to both sides of it
	s.start()
	s.placeNodesAtRandom(true)

	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for i := range 10 {
		clients.Add(1)
		seed := int64(i) + 10*s.rng.Int63n(1<<20) // clients whose seeds have the same remainder by 5 share keys
		go func() { defer clients.Done(); s.runClient(ctx, seed) }()
	}
	for i := range int64(3) {
		clients.Go(func() { s.runLeaseExpiryChecker(ctx, i) })
	}
	clients.Go(func() { s.sendLargeEntries(ctx) })
	redriver := s.newRedriveChecker(ctx)
	clients.Go(redriver.checkKeysUntilDone)
	sender := s.newRandomCommandSender()
	clients.Go(func() { sender.sendUntilDone(ctx) })
	expiries := s.newKeyExpiryChecker()
	clients.Go(func() { expiries.checkKeysUntilDone(ctx) })
	kept := s.newKeptKeyChecker()
	clients.Go(func() { kept.checkKeysUntilDone(ctx) })

	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(time.Duration(s.rng.Int63n(int64(10 * s.pace))))
		switch began := time.Now(); {
		case s.faults["outage"] == 0 && time.Until(end) < d/2 || s.rng.Intn(30) == 0:
			s.faults["outage"]++
			s.crashLeaderAndRejoinBySnapshot(s.awaitLeader())
			end = end.Add(time.Since(began)) // it takes no time from the other faults
		case s.keptUp == 0 && s.faults["far"] < 5 || s.rng.Intn(60) == 0:
			s.faults["far"]++
			s.checkNodesKeepUpWithOneFarAway()
			end = end.Add(time.Since(began))
		case !s.zonesSeen.all() && s.faults["zones"] < 5 || s.rng.Intn(20) == 0:
			s.faults["zones"]++
			s.injectFaultsBetweenZones()
		default:
			s.injectRandomFault()
		}
		s.checkCommittedLogsMatch()
	}

	time.Sleep(10 * time.Second) // all faults are over: clients finish what hangs
	cancel()
	clients.Wait()
	sender.sendUntilAllOpsCovered()
	expiries.ensureOneFullExpirySeen()
	kept.ensureOneKeyForgotten()
	s.checkAcknowledgedOutcomes()
	redriver.checkRedriveWorksUntilRestore()
	s.stopAll()
}

// stopAll stops all nodes, and the background work of their disks.
func (s *simCluster) stopAll() {
	for _, x := range s.nodes {
		s.stopNode(x, false)
	}
	time.Sleep(10 * time.Second) // messages under way arrive
	for _, x := range s.nodes {
		_ = x.log.Close()
	}
}

// checkAcknowledgedOutcomes compares every node with what was acknowledged.
func (s *simCluster) checkAcknowledgedOutcomes() {
	for _, x := range s.nodes {
		if x.node == nil {
			s.t.Errorf("%s is not open after all is healed", x.id)
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		_, _, err := x.node.Read(ctx, fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, _ fsm.Moment) {
			if ahead := m.Now().Sub(fsm.TimeOf(time.Now())); ahead > simMaxClockOffset+time.Second {
				s.t.Errorf("%s: log time is %v ahead, more than any wall clock", x.id, ahead)
			}
			for key, digest := range s.acked {
				if r, ok := m.Record("default", key); !ok {
					s.t.Errorf("%s lost the acknowledged outcome of %s", x.id, key)
				} else if r.OutcomeDigest != digest {
					s.t.Errorf("%s has outcome %q (%v, token %d, version %d) of %s, want the acknowledged %q",
						x.id, r.OutcomeDigest, r.Status, r.Token, r.Version, key, digest)
				} else if r.ExpiresAt > m.Now() && !bytes.Equal(r.Response, responseForFencingToken(r.Token)) {
					s.t.Errorf("%s has another response of %s, of %d bytes", x.id, key, len(r.Response))
				}
			}
		})
		cancel()
		if err != nil {
			s.t.Errorf("%s does not serve after all is healed: %v", x.id, err)
		}
	}
}

// responseForFencingToken returns the response of a claim: mostly small, and now and then as large as
// the policy allows.
func responseForFencingToken(token uint64) []byte {
	size := 64
	if kind := token % 53; kind <= 10 {
		size <<= kind
	}
	return bytes.Repeat([]byte{'1' + byte(token%9)}, size)
}

// cloneCommandWithoutDeadline returns c without its deadline.
func cloneCommandWithoutDeadline(c *fsm.Command) *fsm.Command {
	c = proto.CloneOf(c)
	c.NotAfterUs = 0
	return c
}

var (
	simFirst = flag.Int("sim.first", 1, "first seed of TestSimulation")
	simSeeds = flag.Int("sim.seeds", nodetest.ShortOrLong(1, 2), "seeds of TestSimulation")
	simFor   = flag.Duration("sim.for", nodetest.ShortOrLong(40*time.Second, 3*time.Minute), "simulated time of each seed")
	simPace  = flag.Duration("sim.pace", 300*time.Millisecond, "a tenth of the longest time between two faults")
	simTTL   = flag.Duration("sim.ttl", 0, "ttl of the clients' keys, so that a long seed does not keep all responses in memory; 0: a day")
)

// TestSimulation runs the product's own cluster in virtual time under faults: cuts
// in one or both directions, resets, delays, crashes before and after each store
// call, stops, wrong clocks, and outages that end with a snapshot. The distances between
// the nodes are unequal, and change. Now and then they are just near or just distant, or one node is far
// away, and all must keep up under load.
//
// A seed keeps three states in memory, with every response whose ttl is not over. So
// give a seed of more than an hour a short -sim.ttl.
func TestSimulation(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	first, seeds, length, pace := *simFirst, *simSeeds, *simFor, *simPace
	began := time.Now()
	var ops, faults atomic.Int64

	one := func(t *testing.T, seed int) {
		s := newSimCluster(t, int64(seed))
		s.pace, s.ttl = pace, *simTTL
		s.runWithFaultsAndVerify(length)
		n := 0
		for _, k := range s.faults {
			n += k
		}
		if len(s.acked) == 0 || n == 0 || s.lapsed == 0 || s.large == 0 || s.overlapped == 0 || s.keptUp == 0 {
			t.Errorf("the simulation had %d acknowledged outcomes, %d faults, %d ended leases, %d large entries, %d that overlapped, "+
				"and %d checks of a far node; want some of each", len(s.acked), n, s.lapsed, s.large, s.overlapped, s.keptUp)
		}
		if !s.zonesSeen.all() {
			t.Errorf("between zones, the simulation has seen %+v; want both", s.zonesSeen)
		}
		t.Logf("%d operations, %d of them undecided, %d acknowledged outcomes, %d entries (%d overlapped), %d messages cut off, faults %v",
			s.ops, s.unknowns, len(s.acked), len(s.hashes), s.overlapped, s.net.dropped, s.faults)
		ops.Add(int64(s.ops))
		faults.Add(int64(n))
	}

	// A bubble keeps one core busy, so as many run at once as there are cores. The
	// outer test ends when all have ended.
	t.Run("seeds", func(t *testing.T) {
		for seed := first; seed < first+seeds; seed++ {
			t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
				t.Parallel()
				inBubble(t, func(t *testing.T) { one(t, seed) })
			})
		}
	})

	took := time.Since(began)
	simulated := time.Duration(seeds) * length
	t.Logf("simulated %v in %v (x%.0f): %d operations, %d faults, peak memory %s",
		simulated, took.Round(time.Millisecond), simulated.Seconds()/took.Seconds(),
		ops.Load(), faults.Load(), peakMemory())
}

// peakMemory returns the most memory that this process has had resident. Only Linux tells it this way.
func peakMemory() string {
	status, _ := os.ReadFile("/proc/self/status")
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	if _, err := fmt.Sscan(line, &kib); err != nil {
		return "unknown"
	}
	return fmt.Sprintf("%d MiB", kib>>10)
}

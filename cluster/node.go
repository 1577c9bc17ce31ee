package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/events"
	"github.com/onced/onced/internal/history"
)

// Node is one member of the cluster. Close it once. All methods are safe for
// concurrent use.
type Node struct {
	cfg       Config
	log       *slog.Logger
	id        *identityStore
	store     *storage.Store
	net       *transport.Network
	greeter   *greeter
	fsm       *raftFSM
	clock     *clock
	leases    *leaseClock
	pulse     *pulse
	batch     *batcher // leader: makes log entries
	forwarder *batcher // follower: makes messages to the leader
	peers     *peerMonitor
	count     *replayCounter
	witness   *witness
	runs      runLog
	family    familyLooks
	archiver  *archiver                 // nil without Config.Archive
	raft      atomic.Pointer[raft.Raft] // nil until the node has joined the others

	leader   leaderWatch
	ready    atomic.Uint64 // leader: the term in which an entry of its own was applied; 0: none
	caughtUp atomic.Bool   // has caught up with a leader since the start
	behind   atomic.Bool   // has fallen behind again
	target   atomic.Uint64 // an index that the leader had, and this node must reach; 0: no leader heard yet
	leaving  atomic.Bool   // Close was called
	starting atomic.Value  // string: what the first start is waiting for
	learned  chan struct{} // holds a value after the log has changed the nodes
	roster   atomic.Value  // string; MembersTag
	lineage  atomic.Value  // string; Lineage, once it is known
	wished   chan struct{} // the same, for the leader's changeMembers
	draining chan struct{} // closed by Drain

	transferring  chan struct{} // holds a value during a transfer of leadership
	progressWatch progressWatch
	filling       fillingWatch
	oldPace       oldPace
	facts         facts
	syncs         stopwatch                 // of the log
	applies       stopwatch                 // of entries
	lastMark      atomic.Pointer[stateMark] // in the last pong
	warnings      warningBoard

	entries   atomic.Uint64 // log entries proposed here
	commands  atomic.Uint64 // commands in them
	writes    atomic.Uint64 // records that those can have made
	abandoned atomic.Uint64 // entries whose result was not awaited
	local     atomic.Uint64 // answers from this node's memory
	forwarded atomic.Uint64 // messages sent to a leader

	ctx       context.Context // ends when the node closes
	cancel    context.CancelFunc
	collector *collector // nil without Config.Metrics
	halted    chan struct{}
	haltOnce  sync.Once
	why       atomic.Pointer[HaltError] // set when it halted
	drainOnce sync.Once
	tasks     sync.WaitGroup
}

// Open starts a node. It returns a *HaltError if the node must not start, because
// its data is foreign, empty or damaged, or its configuration is impossible. A
// start that has to wait for other nodes or for its witness continues in the background. If it
// is refused later, Config.OnHalt is called.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	cfg, err := cfg.validated()
	if err != nil {
		return nil, err
	}
	n := &Node{
		cfg: cfg, log: cfg.Logger.With("node", cfg.NodeID), halted: make(chan struct{}), draining: make(chan struct{}),
		learned: make(chan struct{}, 1), wished: make(chan struct{}, 1), transferring: make(chan struct{}, 1),
	}
	n.ctx, n.cancel = context.WithCancel(context.WithoutCancel(ctx))
	n.clock = newClock(time.Now, cfg.Wall)
	n.clock.setVoters(voters(serversOf(cfg.Members)))
	n.fsm = newRaftFSM(n.halt)
	n.fsm.closing = n.ctx.Done()
	n.leases = n.fsm.leases
	n.pulse = newPulse(cfg.Rand, time.Now)
	n.task(n.pulse.beat)
	n.fsm.onApplied = traceHashes(cfg.onApplied)
	n.fsm.known, n.fsm.onLevel = cfg.level, n.levelRose
	n.batch = newBatcher(n, maxEntryCommands, n.leads, n.commitCurrent)
	n.forwarder = newBatcher(n, maxForwardCommands, func() error { return nil }, n.forwardBatch)
	n.count = newReplayCounter()
	n.leader.init(n.seeLeader)
	n.starting.Store("")
	n.archiver = newArchiver(n)
	if cfg.Metrics != nil {
		n.collector = newCollector(n)
	}
	opened := make(chan error, 1)
	go func() { opened <- n.open(ctx) }()
	select {
	case err = <-opened:
	case <-n.halted: // damage in the log or the state; the call that opens them does not return
		return nil, n.why.Load()
	}
	if err != nil {
		n.cancel()
		if n.net != nil {
			n.net.Close()
		}
		n.tasks.Wait()
		if n.store != nil {
			err = errors.Join(err, n.store.Close())
		}
		return nil, firstHalt(err)
	}
	if cfg.Metrics != nil {
		cfg.Metrics.MustRegister(n.collectors()...)
	}
	return n, nil
}

func (n *Node) open(ctx context.Context) (err error) {
	if n.id, err = n.cfg.openIdentity(); err != nil {
		return err
	}
	hlog := newHclog(n.log)
	if n.store, err = storage.Open(n.cfg.storage(hlog, n.damaged)); err != nil {
		return err
	}
	has, err := n.store.HasState()
	if err != nil {
		return storage.Haltf("the data directory cannot be read: %w", err)
	}
	if err := checkState(n.id.get(), has); err != nil {
		return err
	}
	m, err := n.store.OpenState()
	if err != nil {
		return err
	}
	if err := n.checkFirstToken(m); err != nil {
		return err
	}
	n.fsm.states, n.fsm.onInstall = n.store.States, n.store.Installed
	n.fsm.take(m)
	n.store.ServeSnapshots(n.fsm.view)
	n.id.progress = n.progress
	if err := n.openWitness(); err != nil {
		return err
	}
	n.archiver.firstLook(ctx)
	decision := n.decide(false)
	if err := n.refusal(decision); err != nil {
		return err
	}
	n.openRuns()
	n.greeter = &greeter{cfg: n.cfg, id: n.id}
	if n.archiver != nil {
		n.greeter.runs = &n.runs
	}
	unchecked := n.id.get().Initialised && decision.Action == history.Wait
	n.greeter.waits.Store(unchecked)
	n.net = transport.Open(n.cfg.port(), portOwner{n.greeter, n}, n.log, hlog)
	n.peers = newPeerMonitor(n)
	if !unchecked { // nobody may count on a node that waits, so it answers no ping
		n.net.Serve(n.servePeer)
	}
	// A start that must be refused is usually refused in this first round.
	round, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if n.id.get().Initialised {
		n.reportList()
		if err := n.askWitnesses(round); err != nil {
			return err
		}
		if err := n.checkFamily(ctx); err != nil {
			return err
		}
		n.keepPlaces()
		n.archiver.keepLooking()
		if !unchecked {
			return n.joinCleared()
		}
		n.heedRefusals()
		n.task(n.joinUnchecked)
		return nil
	}
	if err := n.cfg.checkAddress(); err != nil {
		return err
	}
	n.keepPlaces()
	n.archiver.keepLooking()
	done, err := n.firstStart(round)
	if err != nil || done {
		return err
	}
	n.task(func(ctx context.Context) {
		for !sleep(ctx, 50*time.Millisecond) {
			done, err := n.firstStart(ctx)
			var h *HaltError
			if errors.As(err, &h) {
				n.halt(h)
				return
			}
			if err != nil {
				n.log.Error("first start", "error", err)
				continue
			}
			if done {
				return
			}
		}
	})
	return nil
}

// join starts raft and everything that runs beside it.
func (n *Node) join() error {
	n.fsm.onLive = n.appliedEntry
	n.fsm.onConfig = func(c raft.Configuration) {
		n.clock.setVoters(voters(c.Servers))
		n.fsm.onMember()
	}
	n.fsm.onMember = func() {
		for _, c := range []chan struct{}{n.learned, n.wished} {
			select {
			case c <- struct{}{}:
			default:
			}
		}
	}
	n.heedRefusals()
	if err := checkSuccessor(n.id.get()); err != nil { // it may have called just now
		return err
	}
	logs, snapshots, err := n.readdressedStores(timedLogStore{n.store.Logs, n})
	if err != nil {
		return err
	}
	var r *raft.Raft
	err = storage.Recovered(func() (err error) { // raft panics on a hole in the log
		r, err = raft.NewRaft(n.raftConfig(), timedFSM{n.fsm, &n.applies}, n.net.InParallel(logs, n.raft.Load), n.store.Stable, snapshots, n.net.RaftTransport())
		return err
	})
	if err != nil {
		return storage.Haltf("raft cannot start on this data: %w", err)
	}
	if conf := r.GetConfiguration(); conf.Error() == nil && len(conf.Configuration().Servers) > 0 {
		n.clock.setVoters(voters(conf.Configuration().Servers))
	}
	n.leader.observe(r)
	n.raft.Store(r)
	n.task(n.batch.run)
	for range forwardsInFlight {
		n.task(n.forwarder.run)
	}
	n.task(func(ctx context.Context) { n.net.NotifyCommitIndex(ctx, r, n.entries.Load) })
	n.task(n.lead)
	n.task(n.peers.run)
	n.task(n.announce)
	n.task(n.sweep)
	n.task(n.boundLog)
	n.task(n.purgeState)
	n.task(n.watchRoom)
	n.task(n.watchKeys)
	n.task(n.watchWrites)
	n.task(n.watchFitness)
	n.task(n.watchDescriptors)
	n.task(n.paceElections)
	n.task(n.raiseLevel)
	n.task(n.flushReplays)
	n.task(n.readState)
	n.task(n.leader.run)
	n.task(n.learn)
	n.task(n.changeMembers)
	n.archiver.start()
	n.task(n.remember)
	return nil
}

// heedRefusals makes the node halt when a handshake proves that it must.
func (n *Node) heedRefusals() {
	halt := func(why string) { n.fsm.stop(&HaltError{ExitCode: ExitRefused, Err: errors.New(why)}) }
	n.greeter.mustHalt.Store(&halt)
}

// raftConfig returns raft's settings. The timing is the multiplier times 200 ms
// heartbeat, 200 ms election and 150 ms leader lease. raft keeps so much log before
// a snapshot that an older snapshot can replace a damaged one.
func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	m := time.Duration(n.cfg.Multiplier)
	c.LocalID = raft.ServerID(n.cfg.NodeID)
	c.HeartbeatTimeout = m * 200 * time.Millisecond
	c.ElectionTimeout = n.cfg.electionTimeout()
	c.LeaderLeaseTimeout = m * 150 * time.Millisecond
	c.CommitTimeout = transport.CommitTimeout
	c.SnapshotInterval = 15 * time.Second
	if n.cfg.snapshotEvery > 0 {
		c.SnapshotInterval = n.cfg.snapshotEvery
	}
	c.SnapshotThreshold = n.cfg.SnapshotThreshold
	c.TrailingLogs = 2 * n.cfg.SnapshotThreshold
	c.NoSnapshotRestoreOnStart = true // the state is in its engine
	c.ShutdownOnRemove = false        // a removed node would go on answering callers (R30)
	c.NoLegacyTelemetry = true
	c.Logger = newHclog(n.log)
	return c
}

// appliedEntry anchors the clock at an entry that was applied live. For a leader's
// own entries, appendEntry does that.
func (n *Node) appliedEntry(stamp fsm.Time) {
	if n.caughtUp.Load() && !n.isLeader() {
		n.clock.applied(stamp, time.Now())
	}
}

// task runs f until the node closes.
func (n *Node) task(f func(ctx context.Context)) {
	n.tasks.Add(1)
	go func() {
		defer n.tasks.Done()
		f(n.ctx)
	}()
}

// sleep waits for d and reports whether ctx ended first.
func sleep(ctx context.Context, d time.Duration) (ended bool) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return false
	case <-ctx.Done():
		return true
	}
}

// beat waits for the next multiple of every, and reports whether ctx ended first.
// All periodic work shares these moments: waking an idle process costs more than
// the work does.
func beat(ctx context.Context, every time.Duration) (ended bool) {
	return sleep(ctx, untilBeat(every))
}

func untilBeat(every time.Duration) time.Duration {
	return every - time.Duration(time.Now().UnixNano())%every
}

// isClosed reports whether c is closed. Nothing may ever be sent on c.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// ID returns the node's id.
func (n *Node) ID() string { return n.cfg.NodeID }

// Generation returns a number that rises with each restore or recovery. It takes no
// lock.
func (n *Node) Generation() uint64 { return n.fsm.generation.Load() }

// PeerAddr returns the bound inter-node address.
func (n *Node) PeerAddr() net.Addr { return n.cfg.Listener.Addr() }

// Close stops the node. It reports its replay counts, hands over leadership, stops
// raft and closes the store, in the order that raft needs. ctx limits the first two
// steps. Calls that are under way end as rejected or indeterminate.
func (n *Node) Close(ctx context.Context) error {
	if n.leaving.Swap(true) {
		return errors.New("cluster: closed twice")
	}
	if n.collector != nil {
		for _, c := range n.collectors() {
			n.cfg.Metrics.Unregister(c)
		}
	}
	r := n.raft.Load()
	if r != nil && !n.isHalted() {
		n.lastReplays(ctx)
		n.handOver(ctx)
	}
	n.cancel()
	if r == nil {
		n.net.Close()
		n.tasks.Wait()
		if r = n.raft.Load(); r == nil {
			return n.store.Close()
		}
	}
	f := r.Shutdown()
	n.net.Close()
	if why := n.why.Load(); why != nil && why.ExitCode != ExitRefused {
		return nil // raft may be stuck on the damage; the process is ending
	}
	err := f.Error()
	n.tasks.Wait()
	n.archiver.finish()
	if cerr := n.store.Close(); cerr != nil {
		err = errors.Join(err, fmt.Errorf("close the store: %w", cerr))
	}
	return err
}

// Events returns the recent events of this node.
func (n *Node) Events() *events.Log { return n.fsm.events }

// see adds an event that is not in the log.
func (n *Node) see(kind events.Kind, detail string) {
	at := n.clock.estimate(n.fsm.now().Time)
	if at == 0 { // nothing has been decided yet
		at = fsm.TimeOf(n.cfg.Wall())
	}
	n.fsm.events.See(at, kind, detail)
}

func (n *Node) seeLeader(id string) {
	if id == "" {
		n.see(events.NoLeader, "no leader is known")
		return
	}
	n.see(events.Leader, id+" leads")
}

func voters(servers []raft.Server) (v int) {
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			v++
		}
	}
	return v
}

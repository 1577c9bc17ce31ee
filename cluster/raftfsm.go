package cluster

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/events"
)

// raftFSM adapts the state machine to raft. It applies entries on raft's goroutine,
// and wakes those who wait for a key or an index.
type raftFSM struct {
	closing   <-chan struct{} // closed when the node stops
	halt      func(*HaltError)
	onLive    func(stamp fsm.Time)          // called after each entry
	onMember  func()                        // called when an entry has changed the cluster id or the nodes
	onConfig  func(raft.Configuration)      // called when the members have changed
	onInstall func() *HaltError             // called when a snapshot has replaced the state
	onApplied func(index, stateHash uint64) // Config.onApplied

	swept, others prometheus.Observer // how long entries take, with and without a sweep; nil: metrics are off

	removal atomic.Int64 // time that the last sweep took for each record

	recovering bool // a state hash that differs does not halt: no leader is left to follow

	halted  atomic.Bool
	decoder fsm.EntryDecoder // used only on raft's goroutine

	known   uint32             // the highest feature level of this version
	level   atomic.Uint32      // the active level; never 0
	onLevel func(level uint32) // called when the level has changed; the next entry waits until it returns

	mu      sync.RWMutex // guards the pointer machine and the state behind it
	machine *fsm.Machine
	states  *storage.States // keeps the state

	credentials   atomic.Pointer[fsm.Credentials] // the machine's, for use without the lock
	reached       atomic.Uint64                   // the machine's index
	generation    atomic.Uint64                   // the machine's, which no entry changes
	encryptionKey atomic.Uint64                   // the id of the machine's current one

	busy    busyMeter
	events  *events.Log
	leases  *leaseClock
	keys    *waiters
	applied *indexWatch
}

var (
	_ raft.FSM                = (*raftFSM)(nil)
	_ raft.ConfigurationStore = (*raftFSM)(nil)
)

func newRaftFSM(halt func(*HaltError)) *raftFSM {
	s := &storage.States{}
	m, _ := s.Open(0) // in memory, until the node has opened its own state
	a := &raftFSM{
		halt:    halt,
		machine: m, states: s,
		events:    events.New(),
		leases:    newLeaseClock(time.Now),
		keys:      newWaiters(),
		applied:   newIndexWatch(),
		known:     fsm.Level,
		onInstall: func() *HaltError { return nil },
		onLevel:   func(uint32) {}, onLive: func(fsm.Time) {}, onMember: func() {}, onConfig: func(raft.Configuration) {},
	}
	a.level.Store(1)
	return a
}

// decided is the response of an entry's future.
type decided struct {
	at      fsm.Moment
	results []fsm.Result
}

// Apply applies one entry. A damaged or unknown entry halts the node: it is never
// skipped, and nothing after it is applied.
func (a *raftFSM) Apply(l *raft.Log) any {
	if a.halted.Load() {
		return errHalted
	}
	e, unreadable := a.decode(l)
	if unreadable != nil {
		a.stop(unreadable)
		return errHalted
	}
	began := time.Now()
	e.LeaseTimeUs = leaseTimeOf(e, l.Term)
	a.readAheadOf(l.Index, e)
	a.mu.Lock()
	// The state may already include this entry: after a start raft replays its log,
	// and a snapshot may be newer than its index.
	if l.Index <= a.machine.Index() {
		a.mu.Unlock()
		a.applied.set(l.Index)
		return decided{}
	}
	results := a.machine.ApplyWithin(l.Index, e, maxDecisionBytes)
	a.reached.Store(l.Index)
	now := a.machine.Moment()
	at, ours, theirs, diverged := a.machine.Diverged()
	hash := a.machine.StateHash()
	level := a.machine.Level()
	a.credentials.Store(a.machine.Credentials())
	a.encryptionKey.Store(a.machine.CurrentEncryptionKey())
	a.mu.Unlock()
	a.read(func(m *fsm.Machine) { a.events.Applied(m, l.Index, e, results) })
	a.observe(e, results, time.Since(began))
	a.setLevel(level)
	if a.onApplied != nil {
		a.onApplied(l.Index, hash)
	}
	if diverged && !a.recovering {
		a.stop(storage.Haltf("the state of this node differs from the leader's at index %d (%016x, the leader has %016x): %s", at, ours, theirs, storage.SeeDamaged))
		return errHalted
	}
	a.leases.applied(l.Term, now.Lease)
	a.onLive(now.Time)
	members := false
	for i, c := range e.Commands {
		switch c.Op {
		case fsmpb.Op_OP_NODE_INFO, fsmpb.Op_OP_INIT, fsmpb.Op_OP_NODE_WISH, fsmpb.Op_OP_NODE_JOIN, fsmpb.Op_OP_NODE_DRAIN:
			members = true
		}
		if r := &results[i]; r.Changed && r.Record != nil {
			a.keys.wake(r.Record.Namespace, r.Record.Key)
			a.busy.changes.Add(1)
		}
	}
	if members {
		a.onMember()
	}
	a.applied.set(l.Index)
	return decided{now, results}
}

// decode reads an entry, or returns why this version must halt.
func (a *raftFSM) decode(l *raft.Log) (*fsm.Entry, *HaltError) {
	e, err := a.decoder.Decode(l.Data)
	switch {
	case errors.Is(err, fsm.ErrUnknownFormat):
		return nil, laterEntry(l.Index, err)
	case err != nil:
		return nil, storage.Haltf("log entry %d of %d bytes cannot be applied: %w. This node must not skip it: %s", l.Index, len(l.Data), err, storage.SeeDamaged)
	}
	for _, c := range e.Commands {
		if c.Level > a.known {
			return nil, laterEntry(l.Index, fmt.Errorf("it raises the feature level to %d, and this version knows %d", c.Level, a.known))
		}
	}
	return e, nil
}

func (a *raftFSM) setLevel(level uint32) {
	if a.level.Load() != level {
		a.onLevel(level)
		a.level.Store(level)
	}
}

// observe measures how long an entry took, and how long its sweep took for each
// record. Removing a record costs about as much as deciding another command.
func (a *raftFSM) observe(e *fsm.Entry, results []fsm.Result, took time.Duration) {
	h := a.others
	if i := slices.IndexFunc(e.Commands, func(c *fsm.Command) bool { return c.GetOp() == fsmpb.Op_OP_SWEEP }); i >= 0 {
		h = a.swept
		a.removal.Store(int64(took) / int64(len(results)+results[i].Swept()))
	}
	if h != nil {
		h.Observe(took.Seconds())
	}
}

// StoreConfiguration implements raft.ConfigurationStore. Without it, a snapshot
// right after a membership change fails (cluster/DESIGN.md, trap R9). The
// machine takes the index of the change, because a start refuses a state that is
// older than its snapshot.
func (a *raftFSM) StoreConfiguration(index uint64, c raft.Configuration) {
	a.mu.Lock()
	if index > a.machine.Index() && !a.halted.Load() {
		a.machine.Apply(index, &fsm.Entry{})
		a.reached.Store(index)
	}
	a.mu.Unlock()
	a.onConfig(c)
}

// Snapshot implements raft.FSM. The state is already in the engine.
func (a *raftFSM) Snapshot() (raft.FSMSnapshot, error) {
	if a.halted.Load() {
		return nil, errHalted
	}
	return a.states.Snapshot(), nil
}

// Restore replaces the state machine by the one in r, completely or not at all.
func (a *raftFSM) Restore(r io.ReadCloser) error {
	defer r.Close()
	if a.halted.Load() {
		return errHalted
	}
	err := a.states.Install(r, a.take)
	if err != nil {
		return fmt.Errorf("snapshot refused: %w", err)
	}
	if halt := a.onInstall(); halt != nil {
		a.stop(halt)
		<-a.closing // raft must not go on with this log
		return errHalted
	}
	a.onMember()
	a.keys.wakeAll()
	return nil
}

// take switches to another state machine.
func (a *raftFSM) take(m *fsm.Machine) {
	a.mu.Lock()
	a.machine = m
	a.reached.Store(m.Index())
	a.credentials.Store(m.Credentials())
	a.generation.Store(m.Generation())
	a.encryptionKey.Store(m.CurrentEncryptionKey())
	a.mu.Unlock()
	a.setLevel(m.Level())
	a.leases.restored(m.Moment().Lease)
	a.events.Begin(m.Index())
	a.applied.set(m.Index())
}

// view returns a frozen view of the state, for long reads that Apply cannot wait
// for.
func (a *raftFSM) view() *fsm.View {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.machine.View()
}

// read runs f under the read lock.
func (a *raftFSM) read(f func(m *fsm.Machine)) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	f(a.machine)
}

func (a *raftFSM) now() (t fsm.Moment) {
	a.read(func(m *fsm.Machine) { t = m.Moment() })
	return t
}

func (a *raftFSM) stop(e *HaltError) {
	if !a.halted.Swap(true) {
		a.halt(e)
	}
}

// indexWatch lets goroutines wait until an index is applied.
type indexWatch struct {
	mu      sync.Mutex
	index   uint64
	waiting map[chan struct{}]uint64
}

func newIndexWatch() *indexWatch { return &indexWatch{waiting: map[chan struct{}]uint64{}} }

func (w *indexWatch) set(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.index = max(w.index, index)
	for ch, want := range w.waiting {
		if want <= w.index {
			close(ch)
			delete(w.waiting, ch)
		}
	}
}

// wait returns true once index is applied, or false if done is closed first.
func (w *indexWatch) wait(done <-chan struct{}, index uint64) bool {
	w.mu.Lock()
	if index <= w.index {
		w.mu.Unlock()
		return true
	}
	ch := make(chan struct{})
	w.waiting[ch] = index
	w.mu.Unlock()
	select {
	case <-ch:
		return true
	case <-done:
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiting, ch)
		return index <= w.index
	}
}

// index returns the machine's index without its lock, so that callers may hold that
// lock. Taking a read lock twice deadlocks if a writer waits in between.
func (a *raftFSM) index() uint64 { return a.reached.Load() }

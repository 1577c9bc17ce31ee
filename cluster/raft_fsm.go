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

	"github.com/onced/onced/cluster/internal/clock"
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

	sweepDurations, otherDurations prometheus.Observer // how long entries take, with and without a sweep; nil: metrics are off

	sweepTimePerRecord atomic.Int64 // time that the last sweep took for each record

	recovering bool // a state hash that differs does not halt: no leader is left to follow

	halted  atomic.Bool
	decoder fsm.EntryDecoder // used only on raft's goroutine

	knownLevel uint32             // the highest feature level of this version
	level      atomic.Uint32      // the active level; never 0
	onLevel    func(level uint32) // called when the level has changed; the next entry waits until it returns

	mu      sync.RWMutex // guards the pointer machine and the state behind it
	machine *fsm.Machine
	states  *storage.States // keeps the state

	credentials   atomic.Pointer[fsm.Credentials] // the machine's, for use without the lock
	appliedIndex  atomic.Uint64                   // the machine's index
	generation    atomic.Uint64                   // the machine's, which no entry changes
	encryptionKey atomic.Uint64                   // the id of the machine's current one

	load    writeLoadMeter
	events  *events.Log
	leases  *clock.Lease
	waiters *inFlightKeyWaiters
	applied *appliedIndexWaiter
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
		events:     events.New(),
		leases:     clock.NewLease(time.Now),
		waiters:    newInFlightKeyWaiters(),
		applied:    newAppliedIndexWaiter(),
		knownLevel: fsm.Level,
		onInstall:  func() *HaltError { return nil },
		onLevel:    func(uint32) {}, onLive: func(fsm.Time) {}, onMember: func() {}, onConfig: func(raft.Configuration) {},
	}
	a.level.Store(1)
	return a
}

// applyResult is the response of an entry's future.
type applyResult struct {
	term    uint64 // in which the log holds the entry
	at      fsm.Moment
	results []fsm.Result
}

// Apply applies one entry. A damaged or unknown entry halts the node: it is never
// skipped, and nothing after it is applied.
func (rf *raftFSM) Apply(l *raft.Log) any {
	if rf.halted.Load() {
		return errHalted
	}
	e, unreadable := rf.decodeEntry(l)
	if unreadable != nil {
		rf.haltOnce(unreadable)
		return errHalted
	}

	began := time.Now()
	e.LeaseTimeUs = clock.LeaseTimeOfEntry(e, l.Term)
	rf.prefetchRecordsForEntry(l.Index, e)

	rf.mu.Lock()
	// The state may already include this entry: after a start raft replays its log,
	// and a snapshot may be newer than its index.
	if l.Index <= rf.machine.Index() {
		rf.mu.Unlock()
		rf.applied.advanceAndWakeWaiters(l.Index)
		return applyResult{}
	}

	results := rf.machine.ApplyWithin(l.Index, e, maxDecisionBytes)
	rf.appliedIndex.Store(l.Index)
	now := rf.machine.Moment()
	at, ours, theirs, diverged := rf.machine.Diverged()
	hash := rf.machine.StateHash()
	level := rf.machine.Level()
	rf.credentials.Store(rf.machine.Credentials())
	rf.encryptionKey.Store(rf.machine.CurrentEncryptionKey())
	rf.mu.Unlock()

	rf.withReadLock(func(m *fsm.Machine) { rf.events.Applied(m, l.Index, e, results) })
	rf.recordApplyDuration(e, results, time.Since(began))
	rf.setFeatureLevel(level)
	if rf.onApplied != nil {
		rf.onApplied(l.Index, hash)
	}
	if diverged && !rf.recovering {
		rf.haltOnce(storage.Haltf("the state of this node differs from the leader's at index %d "+
			"(%016x, the leader has %016x): %s", at, ours, theirs, storage.SeeDamaged))
		return errHalted
	}

	rf.leases.AnchorAtAppliedEntry(l.Term, now.Lease)
	rf.onLive(now.Time)
	membersChanged := false
	for i, c := range e.Commands {
		switch c.Op {
		case fsmpb.Op_OP_NODE_INFO, fsmpb.Op_OP_INIT, fsmpb.Op_OP_NODE_WISH, fsmpb.Op_OP_NODE_JOIN, fsmpb.Op_OP_NODE_DRAIN:
			membersChanged = true
		}
		if r := &results[i]; r.Changed && r.Record != nil {
			rf.waiters.wake(r.Record.Namespace, r.Record.Key)
			rf.load.changes.Add(1)
		}
	}
	if membersChanged {
		rf.onMember()
	}

	rf.applied.advanceAndWakeWaiters(l.Index)
	return applyResult{l.Term, now, results}
}

// decodeEntry reads an entry, or returns why this version must halt.
func (rf *raftFSM) decodeEntry(l *raft.Log) (*fsm.Entry, *HaltError) {
	e, err := rf.decoder.Decode(l.Data)
	switch {
	case errors.Is(err, fsm.ErrUnknownFormat):
		return nil, newUnsupportedEntryHalt(l.Index, err)
	case err != nil:
		return nil, storage.Haltf("log entry %d of %d bytes cannot be applied: %w. This node must not skip it: %s",
			l.Index, len(l.Data), err, storage.SeeDamaged)
	}
	for _, c := range e.Commands {
		if c.Level > rf.knownLevel {
			return nil, newUnsupportedEntryHalt(l.Index,
				fmt.Errorf("it raises the feature level to %d, and this version knows %d", c.Level, rf.knownLevel))
		}
	}
	return e, nil
}

func (rf *raftFSM) setFeatureLevel(level uint32) {
	if rf.level.Load() != level {
		rf.onLevel(level)
		rf.level.Store(level)
	}
}

// recordApplyDuration measures how long an entry took, and how long its sweep took for each
// record. Removing a record costs about as much as deciding another command.
func (rf *raftFSM) recordApplyDuration(e *fsm.Entry, results []fsm.Result, took time.Duration) {
	h := rf.otherDurations
	if i := slices.IndexFunc(e.Commands, func(c *fsm.Command) bool { return c.GetOp() == fsmpb.Op_OP_SWEEP }); i >= 0 {
		h = rf.sweepDurations
		rf.sweepTimePerRecord.Store(int64(took) / int64(len(results)+results[i].Swept()))
	}
	if h != nil {
		h.Observe(took.Seconds())
	}
}

// StoreConfiguration implements raft.ConfigurationStore. Without it, a snapshot
// right after a membership change fails, because the state machine never sees raft's own
// entries. The machine takes the index of the change, because a start refuses a state
// that is older than its snapshot.
func (rf *raftFSM) StoreConfiguration(index uint64, c raft.Configuration) {
	rf.mu.Lock()
	if index > rf.machine.Index() && !rf.halted.Load() {
		rf.machine.Apply(index, &fsm.Entry{})
		rf.appliedIndex.Store(index)
	}
	rf.mu.Unlock()
	rf.onConfig(c)
}

// Snapshot implements raft.FSM. The state is already in the engine.
func (rf *raftFSM) Snapshot() (raft.FSMSnapshot, error) {
	if rf.halted.Load() {
		return nil, errHalted
	}
	return rf.states.Snapshot(), nil
}

// Restore replaces the state machine by the one in r, completely or not at all.
func (rf *raftFSM) Restore(r io.ReadCloser) error {
	defer r.Close()
	if rf.halted.Load() {
		return errHalted
	}
	err := rf.states.Install(r, rf.replaceStateMachine)
	if err != nil {
		return fmt.Errorf("snapshot refused: %w", err)
	}
	if halt := rf.onInstall(); halt != nil {
		rf.haltOnce(halt)
		<-rf.closing // raft must not go on with this log
		return errHalted
	}
	rf.onMember()
	rf.waiters.wakeAll()
	return nil
}

// replaceStateMachine switches to another state machine.
func (rf *raftFSM) replaceStateMachine(m *fsm.Machine) {
	rf.mu.Lock()
	rf.machine = m
	rf.appliedIndex.Store(m.Index())
	rf.credentials.Store(m.Credentials())
	rf.generation.Store(m.Generation())
	rf.encryptionKey.Store(m.CurrentEncryptionKey())
	rf.mu.Unlock()
	rf.setFeatureLevel(m.Level())
	rf.leases.AnchorAtSnapshot(m.Moment().Lease)
	rf.events.Begin(m.Index())
	rf.applied.advanceAndWakeWaiters(m.Index())
}

// frozenView returns a frozen view of the state, for long reads that Apply cannot wait
// for.
func (rf *raftFSM) frozenView() *fsm.View {
	rf.mu.Lock()
	defer rf.mu.Unlock()
	return rf.machine.View()
}

// withReadLock runs f under the read lock.
func (rf *raftFSM) withReadLock(f func(m *fsm.Machine)) {
	rf.mu.RLock()
	defer rf.mu.RUnlock()
	f(rf.machine)
}

func (rf *raftFSM) lastAppliedTime() (t fsm.Moment) {
	rf.withReadLock(func(m *fsm.Machine) { t = m.Moment() })
	return t
}

func (rf *raftFSM) haltOnce(e *HaltError) {
	if !rf.halted.Swap(true) {
		rf.halt(e)
	}
}

// appliedIndexWaiter lets goroutines wait until an index is applied.
type appliedIndexWaiter struct {
	mu      sync.Mutex
	index   uint64
	waiting map[chan struct{}]uint64
}

func newAppliedIndexWaiter() *appliedIndexWaiter {
	return &appliedIndexWaiter{waiting: map[chan struct{}]uint64{}}
}

func (w *appliedIndexWaiter) advanceAndWakeWaiters(index uint64) {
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
func (w *appliedIndexWaiter) wait(done <-chan struct{}, index uint64) bool {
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

// lastAppliedIndex returns the machine's index without its lock, so that callers may hold that
// lock. Taking a read lock twice deadlocks if a writer waits in between.
func (rf *raftFSM) lastAppliedIndex() uint64 { return rf.appliedIndex.Load() }

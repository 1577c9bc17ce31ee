package cluster

import (
	"cmp"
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

// errHalted is the response to every entry and snapshot once the node has halted.
var errHalted = errors.New("the node has halted")

// fsmOptions configures a raftFSM. Only Halt is required.
type fsmOptions struct {
	Closing    <-chan struct{} // closed when the node stops
	KnownLevel uint32          // the highest feature level of this version; 0: fsm.Level
	Recovering bool            // a state hash that differs does not halt: no leader is left to follow
	Leases     *clock.Lease    // is anchored at each entry and snapshot

	// The hooks are called without the state's lock.
	Halt      func(*storage.HaltError)
	OnLive    func(stamp fsm.Time)          // called after each entry
	OnMember  func()                        // called when an entry has changed the cluster id or the nodes
	OnConfig  func(raft.Configuration)      // called when the members have changed
	OnInstall func() *storage.HaltError     // called when a snapshot has replaced the state
	OnApplied func(index, stateHash uint64) // called after each entry, for tests
	OnLevel   func(level uint32)            // called when the level has changed; the next entry waits until it returns
}

func (o fsmOptions) withDefaults() fsmOptions {
	o.KnownLevel = cmp.Or(o.KnownLevel, fsm.Level)
	if o.Leases == nil {
		o.Leases = clock.NewLease(time.Now)
	}
	if o.OnLive == nil {
		o.OnLive = func(fsm.Time) {}
	}
	if o.OnMember == nil {
		o.OnMember = func() {}
	}
	if o.OnConfig == nil {
		o.OnConfig = func(raft.Configuration) {}
	}
	if o.OnInstall == nil {
		o.OnInstall = func() *storage.HaltError { return nil }
	}
	if o.OnLevel == nil {
		o.OnLevel = func(uint32) {}
	}
	return o
}

// raftFSM adapts the state machine to raft. It applies entries on raft's goroutine,
// and wakes those who wait for a key or an index.
type raftFSM struct {
	opts fsmOptions

	sweepDurations, otherDurations prometheus.Observer // how long entries take, with and without a sweep; nil: metrics are off

	sweepTimePerRecord atomic.Int64 // time that the last sweep took for each record

	halted  atomic.Bool
	decoder fsm.EntryDecoder // used only on raft's goroutine

	level atomic.Uint32 // the active level; never 0

	mu      sync.RWMutex // guards the pointer machine and the state behind it
	machine *fsm.Machine
	states  *storage.States // keeps the state

	credentials   atomic.Pointer[fsm.Credentials] // the machine's, for use without the lock
	appliedIndex  atomic.Uint64                   // the machine's index
	generation    atomic.Uint64                   // the machine's, which no entry changes
	encryptionKey atomic.Uint64                   // the id of the machine's current one

	load    writeLoadMeter
	events  *events.Log
	waiters *inFlightKeyWaiters
	applied *appliedIndexWaiter
}

var (
	_ raft.FSM                = (*raftFSM)(nil)
	_ raft.ConfigurationStore = (*raftFSM)(nil)
)

// newRaftFSM returns an empty state in memory, which serves until Load.
func newRaftFSM(o fsmOptions) *raftFSM {
	s := &storage.States{}
	m, _ := s.Open(0)
	a := &raftFSM{
		opts:    o.withDefaults(),
		machine: m, states: s,
		events:  events.New(),
		waiters: newInFlightKeyWaiters(),
		applied: newAppliedIndexWaiter(),
	}
	a.level.Store(1)
	return a
}

// Load switches to m, whose state is kept in states. Call it before the first entry.
func (rf *raftFSM) Load(states *storage.States, m *fsm.Machine) {
	rf.states = states
	rf.replaceStateMachine(m)
}

// ObserveDurations reports how long entries take, with and without a sweep. Call it before the first entry.
func (rf *raftFSM) ObserveDurations(sweep, other prometheus.Observer) {
	rf.sweepDurations, rf.otherDurations = sweep, other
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
	if rf.opts.OnApplied != nil {
		rf.opts.OnApplied(l.Index, hash)
	}
	if diverged && !rf.opts.Recovering {
		rf.haltOnce(storage.Haltf("the state of this node differs from the leader's at index %d "+
			"(%016x, the leader has %016x): %s", at, ours, theirs, storage.SeeDamaged))
		return errHalted
	}

	rf.opts.Leases.AnchorAtAppliedEntry(l.Term, now.Lease)
	rf.opts.OnLive(now.Time)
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
		rf.opts.OnMember()
	}

	rf.applied.advanceAndWakeWaiters(l.Index)
	return applyResult{l.Term, now, results}
}

// decodeEntry reads an entry, or returns why this version must halt.
func (rf *raftFSM) decodeEntry(l *raft.Log) (*fsm.Entry, *storage.HaltError) {
	e, err := rf.decoder.Decode(l.Data)
	switch {
	case errors.Is(err, fsm.ErrUnknownFormat):
		return nil, newUnsupportedEntryHalt(l.Index, err)
	case err != nil:
		return nil, storage.Haltf("log entry %d of %d bytes cannot be applied: %w. This node must not skip it: %s",
			l.Index, len(l.Data), err, storage.SeeDamaged)
	}
	for _, c := range e.Commands {
		if c.Level > rf.opts.KnownLevel {
			return nil, newUnsupportedEntryHalt(l.Index,
				fmt.Errorf("it raises the feature level to %d, and this version knows %d", c.Level, rf.opts.KnownLevel))
		}
	}
	return e, nil
}

func (rf *raftFSM) setFeatureLevel(level uint32) {
	if rf.level.Load() != level {
		rf.opts.OnLevel(level)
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
	rf.opts.OnConfig(c)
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
	if halt := rf.opts.OnInstall(); halt != nil {
		rf.haltOnce(halt)
		<-rf.opts.Closing // raft must not go on with this log
		return errHalted
	}
	rf.opts.OnMember()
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
	rf.opts.Leases.AnchorAtSnapshot(m.Moment().Lease)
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

// withReadLock runs f under the read lock. Calls must not be nested: a writer that waits in between deadlocks them.
func (rf *raftFSM) withReadLock(f func(m *fsm.Machine)) {
	rf.mu.RLock()
	defer rf.mu.RUnlock()
	f(rf.machine)
}

// Update runs f under the write lock. Only entries may change what replicas must agree on, so this is
// for what a node keeps beside that, such as the key filter.
func (rf *raftFSM) Update(f func(m *fsm.Machine)) {
	rf.mu.Lock()
	defer rf.mu.Unlock()
	f(rf.machine)
}

// lastAppliedTime returns the log time and the lease time of the last entry. It takes the read lock.
func (rf *raftFSM) lastAppliedTime() (t fsm.Moment) {
	rf.withReadLock(func(m *fsm.Machine) { t = m.Moment() })
	return t
}

// MarkHalted makes the state refuse all further entries, for a node that has halted by itself.
func (rf *raftFSM) MarkHalted() { rf.halted.Store(true) }

// haltOnce is MarkHalted, and calls fsmOptions.Halt unless the node has halted before.
func (rf *raftFSM) haltOnce(e *storage.HaltError) {
	if !rf.halted.Swap(true) {
		rf.opts.Halt(e)
	}
}

// lastAppliedIndex returns the machine's index without its lock, so that callers may hold that
// lock. Taking a read lock twice deadlocks if a writer waits in between.
func (rf *raftFSM) lastAppliedIndex() uint64 { return rf.appliedIndex.Load() }

// WaitIndex returns true once index is applied, or false if done is closed first.
func (rf *raftFSM) WaitIndex(done <-chan struct{}, index uint64) bool {
	return rf.applied.wait(done, index)
}

// The methods below do not take the state's lock either.

// Level returns the active feature level, which is never 0.
func (rf *raftFSM) Level() uint32 { return rf.level.Load() }

// Credentials returns the credentials as of the last applied entry.
func (rf *raftFSM) Credentials() *fsm.Credentials { return rf.credentials.Load() }

// Generation returns a number that rises with each restore or recovery.
func (rf *raftFSM) Generation() uint64 { return rf.generation.Load() }

// EncryptionKey returns the id of the current encryption key, or 0.
func (rf *raftFSM) EncryptionKey() uint64 { return rf.encryptionKey.Load() }

// SweepTimePerRecord returns the time that the last sweep took for each record.
func (rf *raftFSM) SweepTimePerRecord() time.Duration {
	return time.Duration(rf.sweepTimePerRecord.Load())
}

// Busy reports whether callers change so many records that other work must leave them time.
func (rf *raftFSM) Busy() bool { return rf.load.isWriteRateHigh(time.Now()) }

// Events returns the log of recent events, to which each entry adds its own.
func (rf *raftFSM) Events() *events.Log { return rf.events }

// KeyWaiters returns the calls that wait for an entry to change a key.
func (rf *raftFSM) KeyWaiters() *inFlightKeyWaiters { return rf.waiters }

// maxDecisionBytes limits the responses that an entry reads, and those in a reply between
// nodes; the rest are left out.
const maxDecisionBytes = 4 << 20

// newUnsupportedEntryHalt returns the halt for an entry that this version cannot read or apply.
func newUnsupportedEntryHalt(index uint64, why error) *storage.HaltError {
	return storage.Haltf("log entry %d was written by a later version: start that version on this data (%w)", index, why)
}

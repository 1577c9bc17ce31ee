package apply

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

// ErrHalted is the response to every entry and snapshot once the node has halted.
var ErrHalted = errors.New("the node has halted")

// Options configures a State. Only Halt is required.
type Options struct {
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

func (o Options) withDefaults() Options {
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

// State adapts the state machine to raft. It applies entries on raft's goroutine,
// and wakes those who wait for a key or an index.
type State struct {
	opts Options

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
	waiters *KeyWaiters
	applied *appliedIndexWaiter
}

var (
	_ raft.FSM                = (*State)(nil)
	_ raft.ConfigurationStore = (*State)(nil)
)

// New returns an empty state in memory, which serves until Load.
func New(o Options) *State {
	s := &storage.States{}
	m, _ := s.Open(0)
	a := &State{
		opts:    o.withDefaults(),
		machine: m, states: s,
		events:  events.New(),
		waiters: newKeyWaiters(),
		applied: newAppliedIndexWaiter(),
	}
	a.level.Store(1)
	return a
}

// Load switches to m, whose state is kept in states. Call it before the first entry.
func (rf *State) Load(states *storage.States, m *fsm.Machine) {
	rf.states = states
	rf.replaceStateMachine(m)
}

// ObserveDurations reports how long entries take, with and without a sweep. Call it before the first entry.
func (rf *State) ObserveDurations(sweep, other prometheus.Observer) {
	rf.sweepDurations, rf.otherDurations = sweep, other
}

// Result is the response of an entry's future.
type Result struct {
	Term    uint64 // in which the log holds the entry
	At      fsm.Moment
	Results []fsm.Result
}

// Apply applies one entry. A damaged or unknown entry halts the node: it is never
// skipped, and nothing after it is applied.
func (rf *State) Apply(l *raft.Log) any {
	if rf.halted.Load() {
		return ErrHalted
	}
	e, unreadable := rf.decodeEntry(l)
	if unreadable != nil {
		rf.HaltOnce(unreadable)
		return ErrHalted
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
		return Result{}
	}

	results := rf.machine.ApplyWithin(l.Index, e, MaxDecisionBytes)
	rf.appliedIndex.Store(l.Index)
	now := rf.machine.Moment()
	at, ours, theirs, diverged := rf.machine.Diverged()
	hash := rf.machine.StateHash()
	level := rf.machine.Level()
	rf.credentials.Store(rf.machine.Credentials())
	rf.encryptionKey.Store(rf.machine.CurrentEncryptionKey())
	rf.mu.Unlock()

	rf.Read(func(m *fsm.Machine) { rf.events.Applied(m, l.Index, e, results) })
	rf.recordApplyDuration(e, results, time.Since(began))
	rf.setFeatureLevel(level)
	if rf.opts.OnApplied != nil {
		rf.opts.OnApplied(l.Index, hash)
	}
	if diverged && !rf.opts.Recovering {
		rf.HaltOnce(storage.Haltf("the state of this node differs from the leader's at index %d "+
			"(%016x, the leader has %016x): %s", at, ours, theirs, storage.SeeDamaged))
		return ErrHalted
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
	return Result{l.Term, now, results}
}

// decodeEntry reads an entry, or returns why this version must halt.
func (rf *State) decodeEntry(l *raft.Log) (*fsm.Entry, *storage.HaltError) {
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

func (rf *State) setFeatureLevel(level uint32) {
	if rf.level.Load() != level {
		rf.opts.OnLevel(level)
		rf.level.Store(level)
	}
}

// recordApplyDuration measures how long an entry took, and how long its sweep took for each
// record. Removing a record costs about as much as deciding another command.
func (rf *State) recordApplyDuration(e *fsm.Entry, results []fsm.Result, took time.Duration) {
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
func (rf *State) StoreConfiguration(index uint64, c raft.Configuration) {
	rf.mu.Lock()
	if index > rf.machine.Index() && !rf.halted.Load() {
		rf.machine.Apply(index, &fsm.Entry{})
		rf.appliedIndex.Store(index)
	}
	rf.mu.Unlock()
	rf.opts.OnConfig(c)
}

// Snapshot implements raft.FSM. The state is already in the engine.
func (rf *State) Snapshot() (raft.FSMSnapshot, error) {
	if rf.halted.Load() {
		return nil, ErrHalted
	}
	return rf.states.Snapshot(), nil
}

// Restore replaces the state machine by the one in r, completely or not at all.
func (rf *State) Restore(r io.ReadCloser) error {
	defer r.Close()
	if rf.halted.Load() {
		return ErrHalted
	}
	err := rf.states.Install(r, rf.replaceStateMachine)
	if err != nil {
		return fmt.Errorf("snapshot refused: %w", err)
	}
	if halt := rf.opts.OnInstall(); halt != nil {
		rf.HaltOnce(halt)
		<-rf.opts.Closing // raft must not go on with this log
		return ErrHalted
	}
	rf.opts.OnMember()
	rf.waiters.wakeAll()
	return nil
}

// replaceStateMachine switches to another state machine.
func (rf *State) replaceStateMachine(m *fsm.Machine) {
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

// View returns a frozen view of the state, for long reads that Apply cannot wait
// for.
func (rf *State) View() *fsm.View {
	rf.mu.Lock()
	defer rf.mu.Unlock()
	return rf.machine.View()
}

// Read runs f under the read lock. Calls must not be nested: a writer that waits in between deadlocks them.
func (rf *State) Read(f func(m *fsm.Machine)) {
	rf.mu.RLock()
	defer rf.mu.RUnlock()
	f(rf.machine)
}

// Update runs f under the write lock. Only entries may change what replicas must agree on, so this is
// for what a node keeps beside that, such as the key filter.
func (rf *State) Update(f func(m *fsm.Machine)) {
	rf.mu.Lock()
	defer rf.mu.Unlock()
	f(rf.machine)
}

// Moment returns the log time and the lease time of the last entry. It takes the read lock.
func (rf *State) Moment() (t fsm.Moment) {
	rf.Read(func(m *fsm.Machine) { t = m.Moment() })
	return t
}

// MarkHalted makes the state refuse all further entries, for a node that has halted by itself.
func (rf *State) MarkHalted() { rf.halted.Store(true) }

// HaltOnce is MarkHalted, and calls Options.Halt unless the node has halted before.
func (rf *State) HaltOnce(e *storage.HaltError) {
	if !rf.halted.Swap(true) {
		rf.opts.Halt(e)
	}
}

// Index returns the machine's index without its lock, so that callers may hold that
// lock. Taking a read lock twice deadlocks if a writer waits in between.
func (rf *State) Index() uint64 { return rf.appliedIndex.Load() }

// WaitIndex returns true once index is applied, or false if done is closed first.
func (rf *State) WaitIndex(done <-chan struct{}, index uint64) bool {
	return rf.applied.wait(done, index)
}

// The methods below do not take the state's lock either.

// Level returns the active feature level, which is never 0.
func (rf *State) Level() uint32 { return rf.level.Load() }

// Credentials returns the credentials as of the last applied entry.
func (rf *State) Credentials() *fsm.Credentials { return rf.credentials.Load() }

// Generation returns a number that rises with each restore or recovery.
func (rf *State) Generation() uint64 { return rf.generation.Load() }

// EncryptionKey returns the id of the current encryption key, or 0.
func (rf *State) EncryptionKey() uint64 { return rf.encryptionKey.Load() }

// SweepTimePerRecord returns the time that the last sweep took for each record.
func (rf *State) SweepTimePerRecord() time.Duration {
	return time.Duration(rf.sweepTimePerRecord.Load())
}

// Busy reports whether callers change so many records that other work must leave them time.
func (rf *State) Busy() bool { return rf.load.isWriteRateHigh(time.Now()) }

// Events returns the log of recent events, to which each entry adds its own.
func (rf *State) Events() *events.Log { return rf.events }

// KeyWaiters returns the calls that wait for an entry to change a key.
func (rf *State) KeyWaiters() *KeyWaiters { return rf.waiters }

// MaxDecisionBytes limits the responses that an entry reads, and those in a reply between
// nodes; the rest are left out.
const MaxDecisionBytes = 4 << 20

// newUnsupportedEntryHalt returns the halt for an entry that this version cannot read or apply.
func newUnsupportedEntryHalt(index uint64, why error) *storage.HaltError {
	return storage.Haltf("log entry %d was written by a later version: start that version on this data (%w)", index, why)
}

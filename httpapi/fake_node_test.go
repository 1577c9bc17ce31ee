package httpapi

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

// fakeNode is a cluster of one node without a log: a state machine, a clock that the
// test moves, and faults that the test sets.
type fakeNode struct {
	mu              sync.Mutex // guards everything below
	machine         *fsm.Machine
	clock           fsm.Time
	changed         chan struct{} // closed each time something is applied
	err             error         // returned by Propose and Read instead of a result
	panics          bool
	leader          string
	checks          []idem.Check
	decided         []*fsm.Command
	waits           []time.Duration
	timesToDeadline []time.Duration // time until the deadline when Propose was called
	reads           []fsm.ReadOptions
	ctxErrs         []error       // errors of the contexts when Propose returned
	blockProposals  chan struct{} // Propose waits until it is closed, or until its context ends
	noWait          bool          // duplicates do not wait
	mutateDecision  func(*fsm.Decision)
	state           *viewCountingEngine
	upgrade         idem.Upgrade
	otherNodes      []idem.NodeStatus
	onApplied       func(*fsm.Machine, uint64, *fsm.Entry, []fsm.Result)
}

func (n *fakeNode) ID() string { return "n1" }

func (n *fakeNode) Generation() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Generation()
}

func (n *fakeNode) Leader() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leader
}

func (n *fakeNode) MembersTag() string { return "3f5a01bc" }

func (n *fakeNode) ProposeForCaller(ctx context.Context, _ fsm.Basis, cmds []*fsm.Command, o fsm.ProposeOptions) (*fsm.Decision, error) {
	return n.Propose(ctx, cmds, o.Wait)
}

func (n *fakeNode) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	waitTimer := time.NewTimer(wait)
	defer waitTimer.Stop()

	n.mu.Lock()
	n.waits = append(n.waits, wait)
	deadline, _ := ctx.Deadline()
	n.timesToDeadline = append(n.timesToDeadline, time.Until(deadline))
	hold := n.blockProposals
	if n.noWait {
		wait = 0
	}
	n.mu.Unlock()

	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
		}
	}

	for {
		d, changed, err := n.applyCommands(ctx, cmds)
		if err != nil || wait == 0 || d.Results[0].Code != idem.CodeInFlight {
			return d, err
		}
		select {
		case <-changed:
		case <-waitTimer.C:
			return d, nil
		case <-ctx.Done():
			return d, nil
		}
	}
}

func (n *fakeNode) applyCommands(ctx context.Context, cmds []*fsm.Command) (*fsm.Decision, chan struct{}, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ctxErrs = append(n.ctxErrs, ctx.Err())
	n.panicIfAsked()
	if n.err != nil {
		return nil, nil, n.err
	}
	n.decided = append(n.decided, cmds...)
	index := n.machine.Index() + 1
	entry := &fsm.Entry{TimeUs: int64(n.clock), LeaseTimeUs: int64(n.clock), Commands: cmds}
	results := n.machine.Apply(index, entry)
	if n.onApplied != nil {
		n.onApplied(n.machine, index, entry, results)
	}
	close(n.changed)
	n.changed = make(chan struct{})
	d := &fsm.Decision{Index: index, Time: n.machine.Now(), Lease: n.machine.Moment().Lease, Results: results}
	if n.mutateDecision != nil {
		n.mutateDecision(d)
	}
	return d, n.changed, nil
}

func (n *fakeNode) Read(_ context.Context, o fsm.ReadOptions, f func(*fsm.Machine, fsm.Moment)) (uint64, fsm.Time, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reads = append(n.reads, o)
	n.panicIfAsked()
	if n.err != nil {
		return 0, 0, n.err
	}
	f(n.machine, n.currentMoment())
	return n.machine.Index(), n.clock, nil
}

// currentMoment must be called with mu held.
func (n *fakeNode) currentMoment() fsm.Moment {
	return fsm.Moment{Time: n.clock, Lease: fsm.LeaseTime(n.clock)}
}

func (n *fakeNode) View() *fsm.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.View()
}

// panicIfAsked must be called with mu held.
func (n *fakeNode) panicIfAsked() {
	if n.panics {
		panic("a secret of the inside")
	}
}

func (n *fakeNode) MoveLeader(context.Context, fsm.Basis, string) error { return n.err }

func (n *fakeNode) ReplayEach([]*fsm.Command) (*fsm.Decision, []int) { return nil, nil }
func (n *fakeNode) ReadAhead(func(*fsm.Machine) []fsm.ColdRead)      {}
func (n *fakeNode) Current() bool                                    { return true }
func (n *fakeNode) Busy() bool                                       { return true }
func (n *fakeNode) BackupMustEnd() error                             { return nil }

func (n *fakeNode) Ready() []idem.Check {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.panicIfAsked()
	return slices.Clone(n.checks)
}

func (n *fakeNode) Status(context.Context) idem.ClusterStatus {
	n.withLock(n.panicIfAsked)
	leader := n.Leader()
	s := idem.ClusterStatus{
		ClusterID: "c1", Leader: &leader, Term: 2, Quorum: idem.Quorum{Voters: 1, Reachable: 1, Needed: 1},
		Upgrade: n.upgrade,
		Nodes:   []idem.NodeStatus{{ID: "n1", HTTPAddress: "http://127.0.0.1:4747", PeerAddress: "127.0.0.1:4748", Role: "leader", Voter: true}},
	}
	n.withLock(func() {
		if current := n.machine.CurrentEncryptionKey(); current != 0 {
			id := encryption.ID(current).String()
			s.Encryption = &idem.Encryption{CurrentKey: id, Keys: []idem.EncryptionKey{{ID: id}}}
		}
	})
	s.Nodes = append(s.Nodes, n.otherNodes...)
	if leader == "" {
		s.Leader, s.Nodes = nil, nil
	}
	return s
}

func (n *fakeNode) Sizes() (int64, int64) { return 4096, 1024 }

// advanceClock moves log time forward.
func (n *fakeNode) advanceClock(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.clock = n.clock.Add(d)
}

func (n *fakeNode) withLock(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// dumpNamespacesAndRecords covers everything that is stored except the index, because each decision,
// including a refusal, has its own index.
func (n *fakeNode) dumpNamespacesAndRecords() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var b strings.Builder
	view := n.machine.View()
	defer view.Release()
	namespaces, _ := view.Namespaces("", 100_000)
	for _, ns := range namespaces {
		b.WriteString(ns.Name + strconv.FormatUint(ns.Version, 10) + ";")
		recs, _ := view.Records(ns.Name, fsm.ListOptions{Limit: 100_000}, n.currentMoment())
		for _, r := range recs {
			b.WriteString(r.Key + r.Status.String() + strconv.FormatUint(r.Version, 10) + string(r.Response) + ";")
		}
	}
	return b.String()
}

var testStartTime = fsm.TimeOf(time.Date(2026, 11, 30, 10, 0, 0, 0, time.UTC))

// viewCountingEngine counts the views that have not been released. On a disk, such a view keeps all of its
// data from being deleted.
type viewCountingEngine struct {
	fsm.Engine
	openViews atomic.Int64
	scans     atomic.Int64 // scans of the live state instead of a view
}

func (e *viewCountingEngine) Scan(span fsm.Span, visit func(key, value []byte) bool) {
	e.scans.Add(1)
	e.Engine.Scan(span, visit)
}

func (e *viewCountingEngine) Freeze() fsm.Frozen {
	e.openViews.Add(1)
	return &countedView{e.Engine.Freeze(), e}
}

type countedView struct {
	fsm.Frozen
	engine *viewCountingEngine
}

func (v *countedView) Release() {
	v.engine.openViews.Add(-1)
	v.Frozen.Release()
}

func newFakeNode() *fakeNode {
	state := &viewCountingEngine{Engine: fsm.NewMemory()}
	return &fakeNode{
		upgrade: idem.Upgrade{Active: 1, Possible: 1},
		machine: fsm.New(state), state: state, clock: testStartTime, leader: "n1", changed: make(chan struct{}),
		checks: []idem.Check{{Name: "leader", OK: true, Detail: "n1"}, {Name: "caught-up", OK: true}},
	}
}

// localReplayNode replays settled keys from memory, as a real node does.
type localReplayNode struct{ *fakeNode }

func (n *localReplayNode) ProposeForCaller(ctx context.Context, basis fsm.Basis, cmds []*fsm.Command, o fsm.ProposeOptions) (*fsm.Decision, error) {
	if len(cmds) == 1 {
		n.mu.Lock()
		res, ok := n.machine.Replay(cmds[0], n.clock)
		index := n.machine.Index()
		n.mu.Unlock()
		if ok {
			return &fsm.Decision{Index: index, Time: n.clock, Results: []fsm.Result{res}, Local: true}, nil
		}
	}
	return n.fakeNode.ProposeForCaller(ctx, basis, cmds, o)
}

// fakeDiskBackedNode has its records on a disk.
type fakeDiskBackedNode struct {
	Node
	readsAhead atomic.Int32
	lowOnSpace atomic.Bool
	busy       bool
}

func (n *fakeDiskBackedNode) Busy() bool { return n.busy }

func (n *fakeDiskBackedNode) ReadAhead(func(*fsm.Machine) []fsm.ColdRead) { n.readsAhead.Add(1) }

func (n *fakeDiskBackedNode) BackupMustEnd() error {
	if n.lowOnSpace.Load() {
		return errLowOnSpace
	}
	return nil
}

var errLowOnSpace = errors.New("the disk is low on space")

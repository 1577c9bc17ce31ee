// Package memnode makes a node of the real state machine alone: it decides at once,
// without a log or a disk. It is the core of package oncedtest, and of the tests that
// need the real API with faults of their own.
package memnode

import (
	"context"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Node implements httpapi.Node.
type Node struct {
	mu      *sync.Mutex // guards all below
	machine *fsm.Machine
	moment  func() fsm.Moment
	fault   func([]*fsm.Command) error
	changed chan struct{} // closed and replaced after each decision
}

// New returns a node that holds mu while it uses the other arguments. now is its clock. fault gets
// the commands of each decision, or nil for a read; if it returns an error, the call fails with
// that.
func New(mu *sync.Mutex, m *fsm.Machine, now func() fsm.Moment, fault func([]*fsm.Command) error) *Node {
	return &Node{mu, m, now, fault, make(chan struct{})}
}

// At returns the moment at which log time and lease time both show t.
func At(t time.Time) fsm.Moment {
	return fsm.Moment{Time: fsm.TimeOf(t), Lease: fsm.LeaseTime(t.UnixMicro())}
}

// Wake wakes the calls that wait for an outcome. mu must be held.
func (n *Node) Wake() {
	close(n.changed)
	n.changed = make(chan struct{})
}
func (n *Node) ID() string     { return "n1" }
func (n *Node) Leader() string { return "n1" }

// ProposeForCaller ignores the basis: the state of the only node is never outdated.
func (n *Node) ProposeForCaller(ctx context.Context, _ fsm.Basis, cmds []*fsm.Command, o fsm.ProposeOptions) (*fsm.Decision, error) {
	return n.Propose(ctx, cmds, o.Wait)
}

func (n *Node) Propose(ctx context.Context, cmds []*fsm.Command, wait time.Duration) (*fsm.Decision, error) {
	over := time.NewTimer(wait)
	defer over.Stop()
	for {
		if wait > 0 && ctx.Err() != nil { // as in a real node, this checks the caller's connection
			return nil, Unavailable()
		}
		decision, changed, err := n.applyAndWakeWaiters(cmds)
		if err != nil || wait <= 0 || decision.Results[0].Code != idem.CodeInFlight {
			return decision, err
		}
		select {
		case <-changed:
		case <-over.C:
			return decision, nil
		case <-ctx.Done():
			return nil, Unavailable()
		}
	}
}

// applyAndWakeWaiters applies commands. The returned channel is closed when the result may have
// changed.
func (n *Node) applyAndWakeWaiters(cmds []*fsm.Command) (*fsm.Decision, <-chan struct{}, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.fault(cmds); err != nil {
		return nil, nil, err
	}
	decision := n.applyCommands(cmds)
	if decision.Results[0].Code != idem.CodeInFlight {
		n.Wake()
	}
	return decision, n.changed, nil
}

// Apply applies a command of the node's own, which no fault refuses. mu must be held.
func (n *Node) Apply(cmd *fsm.Command) fsm.Result {
	return n.applyCommands([]*fsm.Command{cmd}).Results[0]
}

func (n *Node) applyCommands(cmds []*fsm.Command) *fsm.Decision {
	now, index := n.moment(), n.machine.Index()+1
	results := n.machine.Apply(index, &fsm.Entry{TimeUs: int64(now.Time), LeaseTimeUs: int64(now.Lease), Commands: cmds})
	return &fsm.Decision{Index: index, Time: now.Time, Lease: now.Lease, Results: results}
}

// Unavailable returns the error of a node without a quorum.
func Unavailable() error { return &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} }

func (n *Node) Read(_ context.Context, _ fsm.ReadOptions, f func(*fsm.Machine, fsm.Moment)) (uint64, fsm.Time, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.fault(nil); err != nil {
		return 0, 0, err
	}
	f(n.machine, n.moment())
	return n.machine.Index(), n.moment().Time, nil
}

func (n *Node) View() *fsm.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.View()
}

func (n *Node) Generation() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Generation()
}

func (n *Node) MembersTag() string                                  { return "" }
func (n *Node) Ready() []idem.Check                                 { return nil }
func (n *Node) Sizes() (int64, int64)                               { return 0, 0 }
func (n *Node) MoveLeader(context.Context, fsm.Basis, string) error { return nil }
func (n *Node) ReplayEach([]*fsm.Command) (*fsm.Decision, []int)    { return nil, nil }
func (n *Node) ReadAhead(func(*fsm.Machine) []fsm.ColdRead)         {}
func (n *Node) Current() bool                                       { return true }
func (n *Node) Busy() bool                                          { return true }
func (n *Node) BackupMustEnd() error                                { return nil }
func (n *Node) Bootstrap(context.Context) (bool, error)             { return false, nil }
func (n *Node) FirstToken() []byte                                  { return nil }
func (n *Node) Status(context.Context) idem.ClusterStatus {
	return idem.ClusterStatus{ClusterID: "oncedtest"}
}

package httpapi

import (
	"context"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Node is all that the HTTP server needs of a node of the cluster. It is declared here so that this
// package does not depend on how the nodes agree. cluster.Node, memnode.Node and the tests' fakeNode implement it.
type Node interface {
	// ProposeForCaller has the commands decided together, in order, before the deadline of ctx. The
	// leader refuses those whose basis is outdated. An error is an *idem.Error: CodeUnavailable,
	// whose Applied says whether the commands may have been applied, or CodeOverloaded.
	ProposeForCaller(ctx context.Context, basis fsm.Basis, cmds []*fsm.Command, o fsm.ProposeOptions) (*fsm.Decision, error)
	// ReplayEach decides, without a quorum, those commands that are replays, and returns their positions.
	ReplayEach(cmds []*fsm.Command) (d *fsm.Decision, replays []int)

	// Read runs f on the state machine under its read lock, once the state is as fresh
	// as o asks. now is the time for derived statuses. f must not keep the machine, but
	// may keep records and namespaces. Errors are the same as those of ProposeForCaller.
	Read(ctx context.Context, o fsm.ReadOptions, f func(m *fsm.Machine, now fsm.Moment)) (index uint64, at fsm.Time, err error)
	// ReadAhead does the reads that plan returns without the state machine's lock. It must come before
	// each Read that looks at records. Otherwise all other calls wait for the disk with it.
	ReadAhead(plan func(*fsm.Machine) []fsm.ColdRead)
	// View returns a frozen view of the current state, for reads that take longer. The
	// caller must release it.
	View() *fsm.View
	// Current reports whether the node's own state is recent enough to be shown without asking the leader.
	Current() bool

	// ID returns the node's id.
	ID() string
	// Generation returns a number that rises with each restore or recovery; 0: none.
	Generation() uint64
	// Leader returns the id of the leader that this node knows of, or "".
	Leader() string
	// MembersTag returns a text that changes with the HTTP addresses of the nodes, or "".
	MembersTag() string
	// Ready returns all readiness checks, in a fixed order. The node is ready if all
	// are OK.
	Ready() []idem.Check
	// Status returns the state of the cluster as this node sees it, before the deadline
	// of ctx.
	Status(ctx context.Context) idem.ClusterStatus
	// Sizes returns how many bytes the log and the state take on disk.
	Sizes() (logBytes, stateBytes int64)
	// Busy reports whether callers need the node's processors, so that long work must rest.
	Busy() bool
	// BackupMustEnd returns why a running backup must be aborted, or nil. The disk may need the space
	// that a backup keeps from being freed.
	BackupMustEnd() error

	// MoveLeader makes the leader hand over to the node with the id to, or to the best
	// candidate if to is "". The leader refuses if basis is outdated. Errors are *idem.Error.
	MoveLeader(ctx context.Context, basis fsm.Basis, to string) error
	// Bootstrap founds the cluster, and returns false if it exists already. Errors are
	// *idem.Error.
	Bootstrap(context.Context) (founded bool, err error)
	// FirstToken returns the SHA-256 of the first admin's token, or nil.
	FirstToken() []byte
}

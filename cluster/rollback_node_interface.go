package cluster

import (
	"context"

	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Where a Node and its rollbackChecker meet.

// rollbackCheckerNode is what a rollbackChecker needs of its node.
type rollbackCheckerNode interface {
	startTask(func(context.Context)) // runs a goroutine until the node closes
	SetWarnings(source string, warnings ...idem.Warning)
	haltWith(*HaltError)
	isHalted() bool

	raftStarted() bool
	isCaughtUpWithLeader() bool // it knows a leader, and has caught up with one
	appliedIndex() uint64
	logTime() (now fsm.Time, known bool)

	network() *transport.Network // nil during checkStoredEvidence
}

// rollbackCheckerNodeAdapter implements rollbackCheckerNode.
type rollbackCheckerNodeAdapter struct{ *Node }

func (n rollbackCheckerNodeAdapter) haltWith(why *HaltError) { n.fsm.HaltOnce(why) }
func (n rollbackCheckerNodeAdapter) raftStarted() bool       { return n.raft.Load() != nil }
func (n rollbackCheckerNodeAdapter) isCaughtUpWithLeader() bool {
	return n.Leader() != "" && n.caughtUp.Load()
}
func (n rollbackCheckerNodeAdapter) appliedIndex() uint64 { return n.fsm.Index() }
func (n rollbackCheckerNodeAdapter) logTime() (fsm.Time, bool) {
	return n.clock.EstimateIfAnchored(n.fsm.Moment().Time)
}
func (n rollbackCheckerNodeAdapter) network() *transport.Network { return n.net }

// SaveWitness records beside the backups how much of the log this node has. From then on
// the node refuses to start on an older copy of its data.
func (n *Node) SaveWitness() error { return n.rollback.saveWitnessInBackupDir(n.ctx) }

// startRaftAfterWitnessWait waits until the node may take part, and then joins.
func (n *Node) startRaftAfterWitnessWait(ctx context.Context) {
	showWhy := func(why string) { n.startupWait.Store(why) }
	if !n.rollback.awaitWitnessOrLeaderApproval(ctx, showWhy) {
		return
	}
	n.startupWait.Store("")
	n.net.Serve(n.servePeerRequest)
	err := n.startRaftAfterRollbackCheck()
	if halt, ok := unwrapHaltError(err).(*HaltError); ok {
		n.halt(halt)
	} else if err != nil {
		n.halt(&HaltError{ExitCode: ExitStalled, Err: err})
	}
}

// startRaftAfterRollbackCheck joins with data that the checker has cleared.
func (n *Node) startRaftAfterRollbackCheck() error {
	if err := n.rollback.recordStartEndingWitnessWait(); err != nil {
		return err
	}
	return n.startRaft()
}

package cluster

import (
	"context"

	"github.com/onced/onced/cluster/internal/rollback"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/fsm"
)

// nodeAsRollbackHost implements rollback.Host.
type nodeAsRollbackHost struct{ *Node }

func (n nodeAsRollbackHost) StartTask(f func(context.Context)) { n.startTask(f) }
func (n nodeAsRollbackHost) IsHalted() bool                    { return n.isHalted() }
func (n nodeAsRollbackHost) HaltWith(why *HaltError)           { n.fsm.HaltOnce(why) }
func (n nodeAsRollbackHost) RaftStarted() bool                 { return n.raft.Load() != nil }
func (n nodeAsRollbackHost) IsCaughtUpWithLeader() bool {
	return n.Leader() != "" && n.caughtUp.Load()
}
func (n nodeAsRollbackHost) AppliedIndex() uint64 { return n.fsm.Index() }
func (n nodeAsRollbackHost) LogTime() (fsm.Time, bool) {
	return n.clock.EstimateIfAnchored(n.fsm.Moment().Time)
}
func (n nodeAsRollbackHost) Network() *transport.Network { return n.net }

// rollbackConfig returns the settings of the check for old data.
func (c Config) rollbackConfig() rollback.Config {
	r := rollback.Config{
		NodeID: c.NodeID, DataDir: c.DataDir, Members: c.Members, PeerAdvertise: c.PeerAdvertise, Wall: c.Wall,
		WitnessFile: c.WitnessFile, WitnessDisposable: c.WitnessDisposable, TrustedIndex: c.TrustedIndex,
		BackupDir: c.BackupDir, BackedUp: c.BackedUp, NewestBackup: c.NewestBackup,
		IgnoredSuccessors: c.IgnoredSuccessors,
	}
	if c.Archive != nil {
		r.Archive = c.Archive.Target
	}
	return r
}

// SaveWitness records beside the backups how much of the log this node has. From then on
// the node refuses to start on an older copy of its data.
func (n *Node) SaveWitness() error { return n.rollback.SaveWitnessInBackupDir(n.ctx) }

// startRaftAfterWitnessWait waits until the node may take part, and then joins.
func (n *Node) startRaftAfterWitnessWait(ctx context.Context) {
	showWhy := func(why string) { n.startupWait.Store(why) }
	if !n.rollback.AwaitWitnessOrLeaderApproval(ctx, showWhy) {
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
	if err := n.rollback.RecordStartEndingWitnessWait(); err != nil {
		return err
	}
	return n.startRaft()
}

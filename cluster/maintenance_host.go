package cluster

import (
	"context"

	"github.com/onced/onced/cluster/internal/maintenance"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// Where a Node and the jobs of package maintenance meet.

func (n *Node) newSweeper() *maintenance.Sweeper {
	return &maintenance.Sweeper{Host: nodeAsMaintenanceHost{n}, State: n.fsm, Clock: n.clock, Leases: n.leases}
}

func (n *Node) newDiskMaintenance() *maintenance.Disk {
	return &maintenance.Disk{Host: nodeAsMaintenanceHost{n}, State: n.fsm, Store: n.store, Log: n.log, MemoryLimit: n.cfg.MemoryLimit}
}

func (n *Node) newKeyFilter() *maintenance.KeyFilter {
	return &maintenance.KeyFilter{
		Host: nodeAsMaintenanceHost{n}, State: n.fsm, Store: n.store, Log: n.log,
		MemoryLimit: n.cfg.MemoryLimit, LittleMemory: n.cfg.littleMemory,
	}
}

// nodeAsMaintenanceHost implements the host of each job.
type nodeAsMaintenanceHost struct{ *Node }

func (n nodeAsMaintenanceHost) CheckIsEstablishedLeader() error { return n.checkIsEstablishedLeader() }
func (n nodeAsMaintenanceHost) IsCaughtUp() bool                { return n.isCaughtUp() }
func (n nodeAsMaintenanceHost) HasCaughtUpSinceStart() bool     { return n.caughtUp.Load() }
func (n nodeAsMaintenanceHost) Commands() uint64                { return n.commands.Load() }
func (n nodeAsMaintenanceHost) Writes() uint64                  { return n.writes.Load() }
func (n nodeAsMaintenanceHost) DiskSpace() storage.Space        { return n.diskSpace() }
func (n nodeAsMaintenanceHost) IsAnyDiskLowOnSpace() bool       { return n.isAnyDiskLowOnSpace() }
func (n nodeAsMaintenanceHost) RetainLog()                      { n.retainLogForPeersAndArchive() }

func (n nodeAsMaintenanceHost) ReadAheadFor(cmds []*fsm.Command) {
	n.prefetchRecordsForCommands(cmds, 0)
}

func (n nodeAsMaintenanceHost) ProposeOnce(ctx context.Context, cmds []*fsm.Command) proposal.Outcome {
	return n.proposeOnce(ctx, cmds)
}

func (n nodeAsMaintenanceHost) ProposeWithRetry(ctx context.Context, cmds []*fsm.Command) error {
	if _, err := n.proposeWithRetry(ctx, cmds); err != nil { // a nil *idem.Error would be a non-nil error
		return err
	}
	return nil
}

func (n nodeAsMaintenanceHost) Snapshot(ctx context.Context) error {
	return proposal.AwaitFuture(ctx, n.raft.Load().Snapshot())
}

// retainLogForPeersAndArchive keeps the entries that other members or the archive lack.
func (n *Node) retainLogForPeersAndArchive() {
	n.store.KeepLog(append(n.peerLogIndexes(), n.archiver.neededLogIndexes()...), n.fsm.Moment().Time, n.diskSpace())
}

// peerLogIndexes returns, for each other member, the index of an entry that it certainly has, or 0. The
// witness remembers that across a restart of this node.
func (n *Node) peerLogIndexes() (held []uint64) {
	instances := n.id.Get().Instances
	for _, s := range n.peers.otherServers() {
		id := string(s.ID)
		index := n.rollback.Witness().HighestIndexOfNode(id, instances[id])
		if h, known := n.peers.lastPong(id); known && h.pong.LogIndex > 0 {
			index = min(index, h.pong.LogIndex) // after a snapshot its state is ahead of its log
		}
		held = append(held, index)
	}
	return held
}

// whyWaitingForKeyFilter says why this node waits for its filter before it is ready, or returns "". It
// waits only while callers have another node: a leader that serves them, and never waits.
func (n *Node) whyWaitingForKeyFilter() string {
	var records int64
	n.fsm.Read(func(m *fsm.Machine) {
		if !m.HasFilter() {
			records = m.RecordCount()
		}
	})
	if n.keyFilter.HasMemoryForTableFilters(records) || n.isLeader() {
		return ""
	}
	leader, known := n.peers.lastPong(n.Leader())
	if known && (leader.missed || !leader.pong.Votes()) {
		return ""
	}
	return n.keyFilter.DescribeProgress(records)
}

const readyCheckFilter = "filter"

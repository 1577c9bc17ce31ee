package cluster

import (
	"errors"
	"slices"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// What happens when even the reserve is used up. A leader whose log refuses an entry steps
// down, and one whose followers refuse it waits for ever. So it proposes only what a full disk
// takes, and that goes past whatever waits.

// describeFullDisks says which full disks keep this node's entries from being committed, and what to
// do. It returns "" if none does.
func (n *Node) describeFullDisks() string {
	if n.nodesWithNearlyFullDisks() == "" {
		return ""
	}
	full := n.facts.blockingDisks.Get().Full
	if full == "" && n.isLeader() && !n.hasDiskSpace() { // it cannot wait for the next post: its log would refuse the entry
		return health.DescribeFullDisks(n.cfg.NodeID)
	}
	return full
}

// fullDiskErrorOr returns an error that names the full disks, or cause if there are none. Full disks also
// make elections fail, and then a missing leader is only their symptom.
func (n *Node) fullDiskErrorOr(cause error) error {
	if full := n.describeFullDisks(); full != "" {
		return errors.New(full)
	}
	return cause
}

// shouldBypassQueueOnFullDisk reports whether p gets an entry or a message of its own. The batches that are
// under way may be waiting for free space, and followers take them along with this one.
func (n *Node) shouldBypassQueueOnFullDisk(p *proposal.Proposal) bool {
	needsSpace := func(c *fsm.Command) bool { return !storage.PassesFullDisk(c) }
	return !slices.ContainsFunc(p.Commands, needsSpace) && n.describeFullDisks() != ""
}

// BackupMustEnd returns an error if a running backup keeps deleted data on a disk that is low on space.
func (n *Node) BackupMustEnd() error {
	space := n.diskSpace()
	if space.Tight() && n.store.States.HeldByViews() >= space.Reserve()/8 {
		return errors.New("the data disk is low on space, and the backup keeps deleted data on it: " +
			"free space there, or enlarge it")
	}
	return nil
}

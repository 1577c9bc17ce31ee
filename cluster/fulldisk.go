package cluster

import (
	"errors"
	"slices"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// What happens when even the reserve is used up. A leader whose log refuses an entry steps
// down, and one whose followers refuse it waits for ever. So it proposes only what a full disk
// takes, and that goes past whatever waits.

// fullDisks says which full disks keep this node's entries from being committed, and what to
// do. It returns "" if none does.
func (n *Node) fullDisks() string {
	if n.shortOfRoom() == "" {
		return ""
	}
	full := n.facts.disks.get().Full
	if full == "" && n.isLeader() && !n.diskRoom() { // it cannot wait for the next post: its log would refuse the entry
		return health.FullDisk(n.cfg.NodeID)
	}
	return full
}

// blameFullDisks returns the cause of a call that was not decided. Full disks also make
// elections fail, and then a missing leader is only their symptom.
func (n *Node) blameFullDisks(cause error) error {
	if full := n.fullDisks(); full != "" {
		return errors.New(full)
	}
	return cause
}

// overtakes reports whether p gets an entry or a message of its own. The batch that is under
// way may be waiting for room, and followers take it along with this one.
func (n *Node) overtakes(p *proposal) bool {
	needsRoom := func(c *fsm.Command) bool { return !storage.PassesFullDisk(c) }
	return !slices.ContainsFunc(p.cmds, needsRoom) && n.fullDisks() != ""
}

// sendAlone sends p as a batch of its own, beside the one that is under way.
func (b *batcher) sendAlone(p *proposal) outcome {
	if p.take() {
		batch := []*proposal{p}
		answer(batch, b.send(p.ctx, batch))
	}
	return p.out
}

// BackupMustEnd returns an error if a running backup keeps room from a tight disk.
func (n *Node) BackupMustEnd() error {
	space := n.space()
	if space.Tight() && n.store.States.HeldByViews() >= space.Reserve()/8 {
		return errors.New("the data disk is low on space, and the backup keeps deleted data on it: free space there, or enlarge it")
	}
	return nil
}

package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// What happens when even the reserve is used up. A leader whose log refuses an entry steps
// down, and one whose followers refuse it waits for ever. So it proposes only what a full disk
// takes, and that goes past whatever waits.

// fullDisks names the nodes whose full disks keep this node's entries from being committed,
// or returns "".
func (n *Node) fullDisks() string {
	if n.shortOfRoom() == "" {
		return ""
	}
	var full []string
	servers, able := n.servers(), 0
	for _, s := range servers {
		h, heard := n.peers.last(string(s.ID))
		isFull, answers := h.pong.GetRole() == "diskFull", heard && !h.missed
		if string(s.ID) == n.cfg.NodeID {
			isFull, answers = !n.diskRoom(), true
		}
		switch {
		case s.Suffrage != raft.Voter || !answers:
		case isFull:
			full = append(full, string(s.ID))
		default:
			able++
		}
	}
	if able > voters(servers)/2 && !slices.Contains(full, n.Leader()) {
		return ""
	}
	return strings.Join(full, ", ")
}

func fullDiskText(nodes string) string {
	return "the disk is full on " + nodes + ": free space there, or delete a namespace"
}

// blameFullDisks returns the cause of a call that was not decided. Full disks also make
// elections fail, and then a missing leader is only their symptom.
func (n *Node) blameFullDisks(cause error) error {
	if full := n.fullDisks(); full != "" {
		return errors.New(fullDiskText(full))
	}
	return cause
}

// yieldWhenFull hands over if a majority can store entries without this leader, whose disk is
// full. They may have too little room for new claims, but they can commit the open ones.
func (n *Node) yieldWhenFull(ctx context.Context) {
	servers := n.servers()
	able := n.responsive(servers)
	if len(able) <= voters(servers)/2 {
		return
	}
	if err := n.transferTo(ctx, n.staying(able)); err != nil {
		n.log.Warn("leadership could not be handed to a node whose disk is not full", "error", err)
	}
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

// refusedPause is the pause after a follower could not store entries.
const refusedPause = 500 * time.Millisecond

var errEntriesRefused = errors.New("the follower cannot store the entries")

// afterRefusal makes raft offer its newest entries to a follower that could not store some, for
// they may have a deletion that a full disk takes. After a refusal raft repeats the same entries
// for ever, and after an error it pauses for up to 10 s. So it gets each in turn: the error ends
// the repeats, and the refusal resets the pause.
func (t safeTransport) afterRefusal(id raft.ServerID, args *raft.AppendEntriesRequest, reply *raft.AppendEntriesResponse) error {
	if len(args.Entries) == 0 || reply.Term > args.Term || reply.NoRetryBackoff {
		return nil // it has another log, or another leader
	}
	sleep(t.n.ctx, refusedPause)
	if _, again := t.n.news.refused.LoadAndDelete(id); again {
		reply.NoRetryBackoff = true
		return nil
	}
	t.n.news.refused.Store(id, true)
	return errEntriesRefused
}

package cluster

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/latest"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/encryption"
)

// How facts get into a health.View. Those of other nodes come from their last pongs. Those of
// this node are posted by the goroutines that find them, so that a view waits for no disk and
// for no lock of the state.

// ownNodeHealthFacts is what the watchers of this node have posted.
type ownNodeHealthFacts struct {
	disk             latest.Value[diskSpaceFacts]       // by watchDiskSpace
	blockingDisks    latest.Value[health.BlockingDisks] // the same; proposals read it, and build no view
	keysNeeded       latest.Value[[]fsm.EncryptionKey]  // by watchEncryptionKeys
	findings         latest.Value[health.Findings]      // by watchWriteProgress
	outOfDescriptors atomic.Bool                        // by watchFileDescriptors
	snapshotRefused  atomic.Bool                        // a leader has offered a snapshot to this full disk
}

// diskSpaceFacts is about the data disk of this node.
type diskSpaceFacts struct {
	freeSpace                             health.FreeSpace
	almostNearlyFull, full, lacksSnapshot bool
}

// healthView returns what this node knows about all members. Nobody is Leaving in it.
func (n *Node) healthView() health.View {
	return n.healthViewFromPongs(n.raftServers(), nil)
}

// healthViewFromPongs is healthView for these servers. pongs may have a newer reply of each, or nil for none.
func (n *Node) healthViewFromPongs(servers []raft.Server, pongs []*peerpb.Pong) health.View {
	v := health.View{Self: n.cfg.NodeID, Leader: n.Leader(), Members: make([]health.Member, len(servers))}
	formerLeaders := n.leader.former.ids()
	for i, s := range servers {
		last, known := n.peers.lastPong(string(s.ID))
		m := &v.Members[i]
		switch {
		case pongs != nil && pongs[i] != nil:
			*m = n.peerHealthFromPong(pongs[i])
			m.Responds = true
		case string(s.ID) == v.Self:
			*m = n.ownHealth()
		case known:
			*m = n.peerHealthFromPong(last.pong)
			m.Responds = !last.missed && pongs == nil
		}
		m.ID, m.Voter = string(s.ID), s.Suffrage == raft.Voter
		if m.Responds { // the last pong of a node that is gone would count for ever
			formerLeaders = append(formerLeaders, last.pong.GetFormerLeaders()...)
		}
	}

	for i := range v.Members {
		v.Members[i].LedLately = slices.Contains(formerLeaders, v.Members[i].ID)
	}
	return v
}

// healthViewForTransfer is healthView with the members that are Leaving. It waits for the state, as a
// transfer does anyway.
func (n *Node) healthViewForTransfer() health.View {
	v := n.healthView()
	n.fsm.Read(func(m *fsm.Machine) {
		for i := range v.Members {
			x := m.Node(v.Members[i].ID)
			v.Members[i].Leaving = x.GetDraining() || x.GetWish() >= fsmpb.NodeWish_NODE_WISH_GONE
		}
	})
	return v
}

func (n *Node) ownHealth() health.Member {
	disk := n.facts.disk.Get()
	return health.Member{
		Responds: true, Halted: n.isHalted(), Index: n.fsm.Index(), AvoidsLeading: n.cfg.AvoidLeading,
		FreeSpace: disk.freeSpace, AlmostNearlyFull: disk.almostNearlyFull, Full: disk.full,
		LacksSnapshot: disk.lacksSnapshot, LogIndex: n.lastLogIndex(),
		Sync: n.syncs.median(), Waited: n.writeProgress.pendingDuration(),
		Stuck:            health.DescribeStall(n.syncs.elapsed(), n.applies.elapsed()),
		OutOfDescriptors: n.facts.outOfDescriptors.Load(),
		LacksCurrentKey:  n.lacksCurrentEncryptionKey(),
		MissingKeys:      n.missingOlderEncryptionKeys(func(id uint64) bool { return n.cfg.Keyring.Has(encryption.ID(id)) }),
	}
}

// peerHealthFromPong returns what a pong says about its sender.
func (n *Node) peerHealthFromPong(p *peerpb.Pong) health.Member {
	m := health.Member{
		Halted: p.Role == "halted", FreeSpace: freeSpaceFromProto[p.Room], Full: p.Role == "diskFull", LogIndex: p.LogIndex,
		Run: p.Run, Index: minOfAppliedAndLogIndex(p), AvoidsLeading: p.AvoidsLeading,
		LacksSnapshot: slices.ContainsFunc(p.Warnings, func(w *peerpb.Warning) bool {
			return w.Kind == snapshotSpaceWarningKind
		}),
		Sync: fsm.Duration(p.SyncUs), Waited: fsm.Duration(p.WaitedUs), Stuck: p.Stuck,
		LacksCurrentKey: p.LacksEncryptionKey,
		MissingKeys:     n.missingOlderEncryptionKeys(func(id uint64) bool { return slices.Contains(p.EncryptionKeys, id) }),
	}
	if p.Stuck == health.NoDescriptors {
		m.Stuck, m.OutOfDescriptors = "", true
	}
	return m
}

var freeSpaceFromProto = map[peerpb.Room]health.FreeSpace{
	peerpb.Room_ROOM_TIGHT: health.LowOnSpace,
	peerpb.Room_ROOM_SHORT: health.NearlyFull,
}

// missingOlderEncryptionKeys returns the older encryption keys that responses need, and that a node lacks.
func (n *Node) missingOlderEncryptionKeys(has func(id uint64) bool) (missing []uint64) {
	current := n.fsm.EncryptionKey()
	for _, k := range n.facts.keysNeeded.Get() {
		if k.ID != current && !has(k.ID) {
			missing = append(missing, k.ID)
		}
	}
	return missing
}

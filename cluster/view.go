package cluster

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/encryption"
)

// How facts get into a health.View. Those of other nodes come from their last pongs. Those of
// this node are posted by the goroutines that find them, so that a view waits for no disk and
// for no lock of the state.

// posted holds the latest value from one source. It is zero until the first post.
type posted[T any] struct{ last atomic.Pointer[T] }

func (p *posted[T]) post(value T) { p.last.Store(&value) }

func (p *posted[T]) get() (value T) {
	if last := p.last.Load(); last != nil {
		value = *last
	}
	return value
}

// facts is what the watchers of this node have posted.
type facts struct {
	disk             posted[diskFacts]           // by watchRoom
	disks            posted[health.Disks]        // the same; proposals read it, and build no view
	keysNeeded       posted[[]fsm.EncryptionKey] // by watchKeys
	findings         posted[health.Findings]     // by watchWrites
	outOfDescriptors atomic.Bool                 // by watchDescriptors
	snapshotRefused  atomic.Bool                 // a leader has offered a snapshot to this full disk
}

// diskFacts is about the data disk of this node.
type diskFacts struct {
	room                             health.Room
	almostShort, full, lacksSnapshot bool
}

// view returns what this node knows about all members. Nobody is Leaving in it.
func (n *Node) view() health.View {
	return n.viewOf(n.servers(), nil)
}

// viewOf is view for these servers. pongs may have a newer reply of each, or nil for none.
func (n *Node) viewOf(servers []raft.Server, pongs []*peerpb.Pong) health.View {
	v := health.View{Self: n.cfg.NodeID, Leader: n.Leader(), Members: make([]health.Member, len(servers))}
	for i, s := range servers {
		heard, known := n.peers.last(string(s.ID))
		m := &v.Members[i]
		switch {
		case pongs != nil && pongs[i] != nil:
			*m = n.factsIn(pongs[i])
			m.Answers = true
		case string(s.ID) == v.Self:
			*m = n.ownFacts()
		case known:
			*m = n.factsIn(heard.pong)
			m.Answers = !heard.missed && pongs == nil
		}
		m.ID, m.Voter = string(s.ID), s.Suffrage == raft.Voter
	}
	return v
}

// viewForTransfer is view with the members that are Leaving. It waits for the state, as a
// transfer does anyway.
func (n *Node) viewForTransfer() health.View {
	v := n.view()
	n.fsm.read(func(m *fsm.Machine) {
		for i := range v.Members {
			x := m.Node(v.Members[i].ID)
			v.Members[i].Leaving = x.GetDraining() || x.GetWish() >= fsmpb.NodeWish_NODE_WISH_GONE
		}
	})
	return v
}

func (n *Node) ownFacts() health.Member {
	disk := n.facts.disk.get()
	return health.Member{
		Answers: true, Halted: n.isHalted(),
		Room: disk.room, AlmostShort: disk.almostShort, Full: disk.full, LacksSnapshot: disk.lacksSnapshot, LogIndex: n.logIndex(),
		Sync: n.syncs.median(), Waited: n.progressWatch.waited(), Stuck: health.Stuck(n.syncs.running(), n.applies.running()),
		OutOfDescriptors: n.facts.outOfDescriptors.Load(),
		LacksCurrentKey:  n.lacksCurrentKey(),
		MissingKeys:      n.missingKeys(func(id uint64) bool { return n.cfg.Keyring.Has(encryption.ID(id)) }),
	}
}

// factsIn returns what a pong says about its sender.
func (n *Node) factsIn(p *peerpb.Pong) health.Member {
	m := health.Member{
		Halted: p.Role == "halted", Room: roomIn[p.Room], Full: p.Role == "diskFull", LogIndex: p.LogIndex,
		LacksSnapshot: slices.ContainsFunc(p.Warnings, func(w *peerpb.Warning) bool { return w.Kind == snapshotLacksRoom }),
		Sync:          fsm.Duration(p.SyncUs), Waited: fsm.Duration(p.WaitedUs), Stuck: p.Stuck,
		LacksCurrentKey: p.LacksEncryptionKey,
		MissingKeys:     n.missingKeys(func(id uint64) bool { return slices.Contains(p.EncryptionKeys, id) }),
	}
	if p.Stuck == health.NoDescriptors {
		m.Stuck, m.OutOfDescriptors = "", true
	}
	return m
}

var roomIn = map[peerpb.Room]health.Room{peerpb.Room_ROOM_TIGHT: health.Tight, peerpb.Room_ROOM_SHORT: health.Short}

// missingKeys returns the older encryption keys that responses need, and that a node lacks.
func (n *Node) missingKeys(has func(id uint64) bool) (missing []uint64) {
	current := n.fsm.encryptionKey.Load()
	for _, k := range n.facts.keysNeeded.get() {
		if k.ID != current && !has(k.ID) {
			missing = append(missing, k.ID)
		}
	}
	return missing
}

package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/rollback"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
)

// What the port between nodes knows of this node.

// handshakeHandler implements transport.Greeter with the identity and the rules of package identity.
type handshakeHandler struct {
	cfg      Config
	id       *identity.Store
	mustHalt atomic.Pointer[func(why string)] // nil until raft starts, or the node waits for its witness
	rollback *rollback.Checker                // nil in a Survey
	founding atomic.Bool                      // a call of Bootstrap is asking the members
}

func (h *handshakeHandler) Hello(addr string) *peerpb.Hello {
	hello := identity.NewHello(h.id.Get(), addr, h.cfg.Version)
	hello.Address, hello.Joining = h.cfg.PeerAdvertise, !hello.Initialised && h.cfg.JoinToken != ""
	if h.founding.Load() {
		hello.Founding = h.ownFounding()
	}
	return hello
}

func (h *handshakeHandler) RespondToHello(kind byte, hello *peerpb.Hello) *peerpb.HelloReply {
	self := h.id.Get()
	reply := identity.NewHelloReply(self, kind, hello, h.cfg.Wall(), h.cfg.Version)
	h.haltIfSuperseded(hello)
	// The caller may ask for a vote next, before this node has contacted it.
	if reply.Refused == "" && hello.KnownInstance == self.Instance && self.Progress < hello.KnownIndex {
		reply = &peerpb.HelloReply{Refused: rollback.NewOldCopyRefusal(self.NodeID, hello.KnownIndex, self.Progress).Message}
		h.haltNode(reply.Refused)
	}
	if reply.Refused == "" && kind == transport.ConnRaft && h.rollback.IsWaitingForWitness() {
		reply.Refused = self.NodeID + " waits for its witness"
	}
	if reply.Refused == "" {
		reply.Runs = h.rollback.UptimeForPeers()
	}
	if reply.Refused == "" && hello.Founding != nil && !self.Initialised {
		reply.Objection = h.objectionToFounding(context.Background(), hello.NodeId, hello.Founding)
	}
	return reply
}

func (h *handshakeHandler) ObserveHelloReply(reply *peerpb.HelloReply) {
	// Read this node's own progress only now, after the reply: more entries may
	// have been confirmed during the handshake.
	if self := h.id.Get(); self.Progress < reply.KnownIndex {
		r := rollback.NewOldCopyRefusal(self.NodeID, reply.KnownIndex, self.Progress)
		reply.Refused, reply.Fatal, reply.Halt = r.Message, r.Fatal, r.Halt
	}
	if reply.Halt {
		h.haltNode(reply.Refused)
	}
	h.haltIfSuperseded(reply)
}

func (h *handshakeHandler) Check(addr string, reply *peerpb.HelloReply) error {
	self := h.id.Get()
	if r := identity.CheckHelloReply(self, self.MemberIDAtAddress(addr), reply); r != nil {
		return r
	}
	return nil
}

// haltNode stops this node, unless why is empty.
func (h *handshakeHandler) haltNode(why string) {
	if halt := h.mustHalt.Load(); why != "" && halt != nil {
		(*halt)(why)
	}
}

// haltIfSuperseded stops this node if the other one's cluster was made from its own. It
// writes that down first: at the next start the other node may be away.
func (h *handshakeHandler) haltIfSuperseded(other identity.HelloOrReply) {
	why := identity.WhySupersededByRestore(h.id.Get(), other)
	if why == "" {
		return
	}
	if err := h.id.Update(func(id *identity.Identity) { id.Successor = other.GetClusterId() }); err != nil {
		why += ". Its next start will not remember this: " + err.Error()
	}
	h.haltNode(why)
}

// nodeAsTransportHost implements transport.Node.
type nodeAsTransportHost struct {
	*handshakeHandler
	node *Node
}

func (h nodeAsTransportHost) Refuses(id string) string {
	c := h.node.facts.findings.Get().Dropped
	if c == nil || c.Leader != id {
		return ""
	}
	return id + " was dropped as leader: " + c.Why
}

func (h nodeAsTransportHost) LeadsAt(term uint64, id raft.ServerID, address raft.ServerAddress) bool {
	r := h.node.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term &&
		slices.ContainsFunc(h.node.raftServers(), func(s raft.Server) bool { return s.ID == id && s.Address == address })
}

func (h nodeAsTransportHost) Term() uint64 {
	if r := h.node.raft.Load(); r != nil {
		return r.CurrentTerm()
	}
	return 0
}

func (h nodeAsTransportHost) DiskStalls() bool { return h.node.store.Stalls.Load() > 0 }

func (h nodeAsTransportHost) OverlapDistance() time.Duration { return entryOverlapDistance(h.node) }

func (h nodeAsTransportHost) AppendLatency(id raft.ServerID) time.Duration {
	last, _ := h.node.peers.lastPong(string(id))
	return h.node.peers.meter.latestRoundTripTo(id) + fsm.Duration(last.pong.GetSyncUs())
}

// transportConfig returns the settings of the port between nodes.
func (c Config) transportConfig() transport.Config {
	return transport.Config{
		NodeID: c.NodeID, Listener: c.Listener, PeerAdvertise: c.PeerAdvertise, TLS: c.TLS, PlaintextToo: c.PlaintextToo,
		Wall: c.Wall, Level: c.level, ElectionTimeout: c.electionTimeout(), Dial: c.dial,
	}
}

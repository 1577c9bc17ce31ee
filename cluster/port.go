package cluster

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
)

// What the port between nodes knows of this node.

// greeter implements transport.Greeter with the identity and the rules of handshake.go.
type greeter struct {
	cfg      Config
	id       *identityStore
	mustHalt atomic.Pointer[func(why string)] // nil until the node joins the others, or waits to
	runs     *runLog                          // nil without an archive
	waits    atomic.Bool                      // for its witness
}

func (g *greeter) Hello(addr string) *peerpb.Hello {
	hello := newHandshake(g.id.get(), addr, g.cfg.Version)
	hello.Address, hello.Joining = g.cfg.PeerAdvertise, !hello.Initialised && g.cfg.JoinToken != ""
	return hello
}

func (g *greeter) Answer(kind byte, hello *peerpb.Hello) *peerpb.HelloReply {
	self := g.id.get()
	reply := answerHandshake(self, kind, hello, g.cfg.Wall(), g.cfg.Version)
	g.heedSuccessor(hello)
	// The caller may ask for a vote next, before this node has contacted it.
	if reply.Refused == "" && hello.KnownInstance == self.Instance && self.Progress < hello.KnownIndex {
		reply = &peerpb.HelloReply{Refused: wentBack(self.NodeID, hello.KnownIndex, self.Progress).sentence}
		g.halt(reply.Refused)
	}
	if reply.Refused == "" && kind == transport.ConnRaft && g.waits.Load() {
		reply.Refused = self.NodeID + " waits for its witness"
	}
	if reply.Refused == "" && g.runs != nil {
		reply.Runs = runsPB(g.runs.get())
	}
	return reply
}

func (g *greeter) Heed(reply *peerpb.HelloReply) {
	// Read this node's own progress only now, after the reply: more entries may
	// have been confirmed during the handshake.
	if self := g.id.get(); self.Progress < reply.KnownIndex {
		r := wentBack(self.NodeID, reply.KnownIndex, self.Progress)
		reply.Refused, reply.Fatal, reply.Halt = r.sentence, r.fatal, r.halt
	}
	if reply.Halt {
		g.halt(reply.Refused)
	}
	g.heedSuccessor(reply)
}

func (g *greeter) Check(addr string, reply *peerpb.HelloReply) error {
	self := g.id.get()
	if r := checkReply(self, self.memberAt(addr), reply); r != nil {
		return r
	}
	return nil
}

// halt stops this node if why, from another node, is not empty.
func (g *greeter) halt(why string) {
	if halt := g.mustHalt.Load(); why != "" && halt != nil {
		(*halt)(why)
	}
}

// heedSuccessor stops this node if the other one's cluster was made from its own. It
// writes that down first: at the next start the other node may be away.
func (g *greeter) heedSuccessor(other speaker) {
	why := superseded(g.id.get(), other)
	if why == "" {
		return
	}
	if err := g.id.update(func(id *identity) { id.Successor = other.GetClusterId() }); err != nil {
		why += ". Its next start will not remember this: " + err.Error()
	}
	g.halt(why)
}

// portOwner implements transport.Node.
type portOwner struct {
	*greeter
	node *Node
}

func (o portOwner) Refuses(id string) string {
	c := o.node.facts.findings.get().Dropped
	if c == nil || c.Leader != id {
		return ""
	}
	return id + " was dropped as leader: " + c.Why
}

func (o portOwner) LeadsAt(term uint64, id raft.ServerID, address raft.ServerAddress) bool {
	r := o.node.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term &&
		slices.ContainsFunc(o.node.servers(), func(s raft.Server) bool { return s.ID == id && s.Address == address })
}

func (o portOwner) DiskStalls() bool { return o.node.store.Stalls.Load() > 0 }

// port returns the settings of the port between nodes.
func (c Config) port() transport.Config {
	return transport.Config{
		NodeID: c.NodeID, Listener: c.Listener, PeerAdvertise: c.PeerAdvertise, TLS: c.TLS, PlaintextToo: c.PlaintextToo,
		Wall: c.Wall, Level: c.level, ElectionTimeout: c.electionTimeout(), Dial: c.dial,
	}
}

package fsm

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// hashedNodeState is what the log says about a node. It is never changed, only replaced.
// Node has only an id until the node has announced itself.
type hashedNodeState struct {
	*fsmpb.NodeState
	hash uint64
}

// Nodes returns the nodes, by id. The messages are shared and must not be changed.
func (m *Machine) Nodes() []*fsmpb.NodeState {
	out := make([]*fsmpb.NodeState, 0, len(m.nodes))
	for _, n := range m.nodes {
		out = append(out, n.NodeState)
	}
	return out
}

// Node returns a node, or nil.
func (m *Machine) Node(id string) *fsmpb.NodeState {
	if i, ok := m.findNode(id); ok {
		return m.nodes[i].NodeState
	}
	return nil
}

// applyNodeAnnouncement records what a node announces about itself.
func (m *Machine) applyNodeAnnouncement(c *Command) Result {
	if c.Node.GetId() == "" {
		return refuse(idem.CodeInvalidRequest, "node: has no id")
	}
	n := m.cloneNodeState(c.Node.Id)
	switch {
	case n.Joined > 0 && n.Node.Instance != c.Node.Instance:
		return refuse(idem.CodeNodeConflict, "node: the cluster knows another disk as "+c.Node.Id)
	case proto.Equal(n.Node, c.Node):
		return Result{Outcome: OutcomeDone}
	}
	n.Node = c.Node
	m.putNode(n)
	return Result{Outcome: OutcomeDone, Changed: true}
}

// The log says what people want each node to be. The leader compares that with
// raft's configuration, and takes one step at a time. If a change of the
// configuration is lost with its leader, the next leader makes it again.

// setDesiredMembership records what a node should become.
func (m *Machine) setDesiredMembership(c *Command) Result {
	if c.Node.GetId() == "" {
		return refuse(idem.CodeInvalidRequest, "node: has no id")
	}
	n := m.cloneNodeState(c.Node.Id)
	switch c.Wish {
	case fsmpb.NodeWish_NODE_WISH_VOTER, fsmpb.NodeWish_NODE_WISH_LEARNER:
		return m.inviteNode(c, n)
	case fsmpb.NodeWish_NODE_WISH_GONE:
		if n.Wish >= fsmpb.NodeWish_NODE_WISH_GONE {
			return Result{Outcome: OutcomeDone}
		}
		m.addAuditEntry(c, "node.remove", n.Node.Id)
	case fsmpb.NodeWish_NODE_WISH_OUT: // the leader proposes it once the node is out
		if n.Wish != fsmpb.NodeWish_NODE_WISH_GONE {
			return Result{Outcome: OutcomeDone}
		}
	default:
		return refuse(idem.CodeInvalidRequest, "wish: unknown")
	}
	n.Wish, n.Join = c.Wish, nil
	m.putNode(n)
	return Result{Outcome: OutcomeDone, Changed: true}
}

// inviteNode allows a new node to join with a token. A node that was removed may
// come back under its id, with an empty disk.
func (m *Machine) inviteNode(c *Command, n *fsmpb.NodeState) Result {
	address := c.Node.PeerAddress
	switch {
	case address == "" || len(c.Join.GetSha256()) != sha256.Size || c.Join.EndsAtUs == 0:
		return refuse(idem.CodeInvalidRequest, "node: needs an address, and a token that ends")
	case bytes.Equal(n.Join.GetSha256(), c.Join.Sha256): // a repeat of this call
		return Result{Outcome: OutcomeDone}
	case n.Wish == fsmpb.NodeWish_NODE_WISH_GONE:
		return refuse(idem.CodeNodeConflict, n.Node.Id+" is being removed: add it once it is out")
	case n.Wish != fsmpb.NodeWish_NODE_WISH_OUT && n.Node.Instance != "" && (n.Join == nil || n.Joined > 0):
		return refuse(idem.CodeNodeConflict, n.Node.Id+" is a node of the cluster: remove it first, or take another id")
	}
	if other := m.otherNodeIDAtAddress(address, n.Node.Id); other != "" {
		return refuse(idem.CodeNodeConflict, address+" is the address of "+other+": remove that first, or take another")
	}

	// The old instance stays until the new one joins: a node with the removed disk must still
	// get the response that it was removed.
	was := n.Node
	n.Node = &fsmpb.Node{Id: was.Id, Instance: was.Instance, PeerAddress: address}
	n.Wish, n.Join, n.Joined, n.Draining = c.Wish, c.Join, 0, false
	m.putNode(n)

	detail := n.Node.Id + " at " + address
	if c.Wish == fsmpb.NodeWish_NODE_WISH_LEARNER {
		detail += ", without a vote"
	}
	m.addAuditEntry(c, "node.add", detail)
	return Result{Outcome: OutcomeDone, Changed: true}
}

// otherNodeIDAtAddress returns the id of another node with this address, or "". raft does not
// allow two nodes with one address.
func (m *Machine) otherNodeIDAtAddress(address, not string) string {
	for _, n := range m.nodes {
		if n.Node.Id != not && n.Node.PeerAddress == address && n.Wish < fsmpb.NodeWish_NODE_WISH_GONE {
			return n.Node.Id
		}
	}
	return ""
}

// applyNodeJoin admits a node with the token of an invitation. The token is valid for
// one disk, which may ask again.
func (m *Machine) applyNodeJoin(c *Command) Result {
	n := m.cloneNodeState(c.Node.GetId())
	again := "make a new one with: onced node add"
	switch {
	case c.Node.GetInstance() == "":
		return refuse(idem.CodeInvalidRequest, "node: has no instance")
	case len(c.Join.GetSha256()) == 0 || !bytes.Equal(n.Join.GetSha256(), c.Join.Sha256):
		return refuse(idem.CodeForbidden, "the join token is not the one that "+c.Node.Id+" was given: "+again)
	case n.Joined > 0 && n.Node.Instance == c.Node.Instance:
		return Result{Outcome: OutcomeDone}
	case n.Joined > 0:
		return refuse(idem.CodeForbidden, "the join token was used by another disk: remove "+c.Node.Id+" and "+again)
	case int64(m.now) > n.Join.EndsAtUs:
		return refuse(idem.CodeForbidden, "the join token ended at "+idem.Timestamp(Time(n.Join.EndsAtUs).Std())+": "+again)
	}
	if other := m.otherNodeIDAtAddress(c.Node.PeerAddress, c.Node.Id); other != "" {
		return refuse(idem.CodeNodeConflict,
			c.Node.PeerAddress+" is the address of "+other+": start this node with its own --peer-advertise")
	}
	n.Node, n.Joined, n.ReplaySequence = c.Node, m.index, 0
	m.putNode(n)
	return Result{Outcome: OutcomeDone, Changed: true}
}

// applyNodeDrain starts or ends the drain of a node, which then does not lead and is not
// ready.
func (m *Machine) applyNodeDrain(c *Command) Result {
	if c.Node.GetId() == "" {
		return refuse(idem.CodeInvalidRequest, "node: has no id")
	}
	n := m.cloneNodeState(c.Node.Id)
	if n.Draining == c.Hold {
		return Result{Outcome: OutcomeDone}
	}
	n.Draining = c.Hold
	m.putNode(n)
	action := "node.drain"
	if !c.Hold {
		action = "node.undrain"
	}
	m.addAuditEntry(c, action, n.Node.Id)
	return Result{Outcome: OutcomeDone, Changed: true}
}

func (m *Machine) findNode(id string) (int, bool) {
	return slices.BinarySearchFunc(m.nodes, id, func(n *hashedNodeState, id string) int {
		return strings.Compare(n.Node.Id, id)
	})
}

// cloneNodeState returns a copy of a node's state, to change it and put it back.
func (m *Machine) cloneNodeState(id string) *fsmpb.NodeState {
	if i, ok := m.findNode(id); ok {
		return proto.CloneOf(m.nodes[i].NodeState)
	}
	return &fsmpb.NodeState{Node: &fsmpb.Node{Id: id}}
}

// putNode replaces the whole list, because views share it.
func (m *Machine) putNode(p *fsmpb.NodeState) {
	m.scratch = appendNodeHashInput(m.scratch[:0], p)
	n := &hashedNodeState{p, xxh64(m.scratch)}
	m.sum += n.hash
	i, ok := m.findNode(p.Node.Id)
	list := slices.Clone(m.nodes)
	if ok {
		m.sum -= list[i].hash
		list[i] = n
	} else {
		list = slices.Insert(list, i, n)
	}
	m.nodes = list
	m.store.bufferEngineChange(append([]byte{kindNode}, p.Node.Id...), mustMarshal(p))
}

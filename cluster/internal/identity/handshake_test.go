package identity

import (
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm/fsmpb"
)

// A killed node starts with a state from any earlier moment.
func TestStaleMemberStateDoesNotReadmitAPeersReplacedDisk(t *testing.T) {
	t.Parallel()
	var history []*fsmpb.NodeState
	for i, instance := range []string{"first", "second"} {
		node, joined := &fsmpb.Node{Id: "n2", Instance: instance}, uint64(100*i)
		history = append(history,
			&fsmpb.NodeState{Node: node, Joined: joined},
			&fsmpb.NodeState{Node: node, Joined: joined, Wish: fsmpb.NodeWish_NODE_WISH_OUT},
			&fsmpb.NodeState{Node: node, Join: &fsmpb.Secret{}})
	}
	history = append(history, &fsmpb.NodeState{Node: &fsmpb.Node{Id: "n2", Instance: "third"}, Joined: 200})
	for _, older := range history {
		id := Identity{NodeID: "n1", Initialised: true}.Clone()
		id.UpdatePeerDisksFromLog(history)
		id.UpdatePeerDisksFromLog([]*fsmpb.NodeState{older})
		if r := checkPeerDiskIdentity(id, "n2", "third", 200); r != nil {
			t.Errorf("after %v the present disk is refused: %v", older, r)
		}
		for instance, joined := range map[string]uint64{"first": 0, "second": 100, "wiped": 0} {
			if checkPeerDiskIdentity(id, "n2", instance, joined) == nil {
				t.Errorf("after %v the %s disk is accepted", older, instance)
			}
		}
	}
}

func TestAReplacementDiskIsAcceptedDespiteTheOldDisksID(t *testing.T) {
	t.Parallel()
	id := Identity{NodeID: "n1", Initialised: true, Instances: map[string]string{"n2": "first"}, Came: map[string]uint64{"n2": 100}}
	if r := checkPeerDiskIdentity(id, "n2", "second", 100); r != nil {
		t.Errorf("a disk that has joined is refused while its predecessor's id is still stored: %v", r)
	}
	if checkPeerDiskIdentity(id, "n2", "wiped", 0) == nil {
		t.Error("a wiped disk is accepted")
	}
}

// After the first start, handshakes are still checked: who accepts whom.
func TestHandshakeRefusesForeignWipedAndRemovedNodes(t *testing.T) {
	t.Parallel()
	self := Identity{
		NodeID: "n1", Instance: "i1", ClusterID: "c1", Initialised: true, Members: threeMembers,
		Instances: map[string]string{"n1": "i1", "n2": "i2", "n3": "i3", "n4": "i4"},
		Removed:   map[string]bool{"n4": true},
		Witness:   witnessedIndexes{{"n3", "i3"}: 7},
	}

	for name, c := range map[string]struct {
		change func(*peerpb.Hello)
		want   string
		fatal  bool
	}{
		"member":               {change: func(*peerpb.Hello) {}},
		"cluster not known":    {change: func(h *peerpb.Hello) { h.ClusterId = "" }},
		"list of a later time": {change: func(h *peerpb.Hello) { h.Members = h.Members[:2] }},
		"to":                   {change: func(h *peerpb.Hello) { h.To = "n1" }},
		"other cluster":        {func(h *peerpb.Hello) { h.ClusterId = "c2" }, "belongs to cluster c2", true},
		"other instance":       {func(h *peerpb.Hello) { h.Instance = "new" }, "n2 was a member of this cluster with other data", true},
		"no instance":          {func(h *peerpb.Hello) { h.Instance = "" }, "names no node", false},
		"no node":              {func(h *peerpb.Hello) { h.NodeId = "\n" }, "names no node", false},
		"stranger":             {func(h *peerpb.Hello) { h.NodeId, h.Instance, h.Initialised = "n9", "i9", false }, "n9 is not a member", true},
		"not heard of yet":     {change: func(h *peerpb.Hello) { h.NodeId, h.Instance = "n9", "i9" }},
		"new disk, later":      {change: func(h *peerpb.Hello) { h.Instance, h.Joined = "new", 9 }},
		"removed":              {func(h *peerpb.Hello) { h.NodeId, h.Instance = "n4", "i4" }, "n4 was removed", true},
		"removed, and wiped":   {func(h *peerpb.Hello) { h.NodeId, h.Instance = "n4", "new" }, "n4 was removed", true},
		"itself":               {func(h *peerpb.Hello) { h.NodeId, h.Instance = "n1", "i1" }, "reached itself", false},
		"our id":               {func(h *peerpb.Hello) { h.NodeId, h.Instance = "n1", "new" }, "another node has the id n1", true},
		"for another":          {func(h *peerpb.Hello) { h.To = "n3" }, "this is n1, not n3", false},
		"fresh, other list": {
			func(h *peerpb.Hello) { h.Initialised, h.Members = false, h.Members[:2] }, "lists differ", true,
		},
	} {
		h := &peerpb.Hello{NodeId: "n2", Instance: "i2", ClusterId: "c1", Initialised: true, Members: MembersToProto(threeMembers)}
		c.change(h)
		got := checkHello(self, h)
		if (got == nil) != (c.want == "") || (got != nil && (!strings.Contains(got.Message, c.want) || got.Fatal != c.fatal)) {
			t.Errorf("hello %q: refusal = %+v, want %q (empty: none), fatal %t", name, got, c.want, c.fatal)
		}
		if r := NewHelloReply(self, transport.ConnPeer, h, time.Now(), "v"); (r.Refused == "") != (got == nil) {
			t.Errorf("hello %q: the reply's refusal is %q, want it to agree with the check's, %+v",
				name, r.Refused, got)
		}
	}

	// Only the node itself can judge how far its disk has got: it may have got
	// further since the hello.
	r := NewHelloReply(self, transport.ConnPeer, &peerpb.Hello{NodeId: "n3", Instance: "i3", Initialised: true}, time.Now(), "v")
	if r.KnownIndex != 7 || r.Refused != "" {
		t.Errorf("reply to a member's hello: witnessed index %d, refusal %q; want 7 and no refusal",
			r.KnownIndex, r.Refused)
	}

	// A removed disk that still runs must stop. A new one under its id only waits.
	for instance, halt := range map[string]bool{"i4": true, "new": false} {
		r := NewHelloReply(self, transport.ConnPeer,
			&peerpb.Hello{NodeId: "n4", Instance: instance, Initialised: true}, time.Now(), "v")
		if r.Refused == "" || r.Halt != halt {
			t.Errorf("hello of a removed node with disk %q: refusal %q, halt %v; want a refusal and halt %v",
				instance, r.Refused, r.Halt, halt)
		}
	}
}

// witnessedIndexes is a Witness. Its keys are a node's id and its instance.
type witnessedIndexes map[[2]string]uint64

func (w witnessedIndexes) HighestIndexOfNode(id, instance string) uint64 {
	return w[[2]string{id, instance}]
}

// A node must also check for itself: a peer of another version may miss a reason to
// refuse.
func TestFirstStartValidatesHandshakeReplies(t *testing.T) {
	t.Parallel()
	self := Identity{NodeID: "n2", Instance: "i2", Members: threeMembers}
	good := func() *peerpb.HelloReply {
		return &peerpb.HelloReply{NodeId: "n1", Instance: "i1", Members: MembersToProto(threeMembers)}
	}

	for name, c := range map[string]struct {
		change func(*peerpb.HelloReply)
		want   string
		fatal  bool
	}{
		"good":        {change: func(*peerpb.HelloReply) {}},
		"crash":       {change: func(r *peerpb.HelloReply) { r.Initialised, r.KnownInstance = true, "i2" }},
		"wiped":       {func(r *peerpb.HelloReply) { r.Initialised, r.KnownInstance = true, "i0" }, "n2 was a member", true},
		"not known":   {func(r *peerpb.HelloReply) { r.Initialised = true }, "does not know n2", true},
		"list":        {func(r *peerpb.HelloReply) { r.Members[2].Address = "x:1" }, "lists differ", true},
		"not listed":  {func(r *peerpb.HelloReply) { r.Members = r.Members[:1] }, "does not name n2", true},
		"nil member":  {func(r *peerpb.HelloReply) { r.Members[0] = nil }, "lists differ", true},
		"other node":  {func(r *peerpb.HelloReply) { r.NodeId = "n3" }, "this is n3, not n1", false},
		"nobody":      {func(r *peerpb.HelloReply) { r.NodeId = "" }, "names no node", false},
		"no instance": {func(r *peerpb.HelloReply) { r.Instance = "" }, "names no node", false},
		"refused":     {func(r *peerpb.HelloReply) { r.Refused = "not today" }, "not today", false},
	} {
		r := good()
		c.change(r)
		got := CheckHelloReplyBeforeBootstrap(self, Member{ID: "n1", Address: "h1:1"}, r)
		if (got == nil) != (c.want == "") || (got != nil && (!strings.Contains(got.Message, c.want) || got.Fatal != c.fatal)) {
			t.Errorf("hello reply %q before the bootstrap: refusal = %+v, want %q (empty: none), fatal %t",
				name, got, c.want, c.fatal)
		}
	}
}

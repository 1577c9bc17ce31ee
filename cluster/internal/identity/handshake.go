package identity

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/history"
)

// NewHello returns the hello of this node to the node at addr.
func NewHello(self Identity, addr, version string) *peerpb.Hello {
	to := self.MemberIDAtAddress(addr)
	disk := self.Instances[to]
	return &peerpb.Hello{
		ClusterId: self.ClusterID, NodeId: self.NodeID, Instance: self.Instance, Version: version,
		Initialised: self.Initialised, Members: MembersToProto(self.Members), To: to,
		Level: self.Knows, HighestLevel: self.Knows,
		Joined: self.Joined, RestoredFrom: self.RestoredFrom,
		KnownInstance: disk, KnownIndex: self.witnessedIndex(to, disk),
	}
}

// MemberIDAtAddress returns the id of the member at addr, or "".
func (id Identity) MemberIDAtAddress(addr string) string {
	for _, m := range id.Members {
		if m.Address == addr {
			return m.ID
		}
	}
	return ""
}

// Refusal says why a hello or its reply was not accepted.
type Refusal struct {
	Message string
	Fatal   bool // waiting will not help
	Halt    bool // the refused node must stop, even if it runs already
}

func (r *Refusal) Error() string { return r.Message }

func newRefusal(format string, args ...any) *Refusal {
	return &Refusal{Message: fmt.Sprintf(format, args...)}
}

// NewFatalRefusal returns a refusal for which waiting will not help.
func NewFatalRefusal(format string, args ...any) *Refusal {
	return &Refusal{Message: fmt.Sprintf(format, args...), Fatal: true}
}

// newWrongDiskRefusal refuses a wiped or foreign disk under a known node id: it has forgotten
// the votes and entries that this id acknowledged, so it must not vote again.
func newWrongDiskRefusal(id string) *Refusal {
	return NewFatalRefusal("%s was a member of this cluster with other data. Put the old disk back. "+
		"If it is lost: onced node remove %[1]s, empty its data directory, onced node add %[1]s=HOST", id)
}

func newWrongClusterRefusal(id, cluster, other, otherCluster string) *Refusal {
	return NewFatalRefusal("%s belongs to cluster %s, %s to cluster %s: "+
		"an address leads to the wrong node, or a disk is in the wrong machine", id, cluster, other, otherCluster)
}

// checkPeerDiskIdentity compares the disk of another node with the one that is known for its
// id. A disk that joined later than the known one is accepted: this node may not
// have applied the log entry about it yet. So is one that joined at the known index: an
// entry admits one disk, and versions before 0.1.0 could store its predecessor with it.
func checkPeerDiskIdentity(self Identity, id, instance string, joined uint64) *Refusal {
	known := self.Instances[id]
	switch {
	case !self.Initialised || known == "" || known != instance && joined >= max(1, self.Came[id]):
		return nil
	case self.Removed[id]:
		r := NewFatalRefusal("%s was removed from the cluster. "+
			"To bring it back: empty its data directory, and onced node add %[1]s=HOST", id)
		r.Halt = known == instance
		return r
	case known != instance:
		return newWrongDiskRefusal(id)
	}
	return nil
}

// checkHello checks the hello of a caller. It returns nil to accept it.
func checkHello(self Identity, h *peerpb.Hello) *Refusal {
	switch {
	case !NodeIDPattern.MatchString(h.NodeId) || h.Instance == "":
		return newRefusal("the hello names no node")
	case h.To != "" && h.To != self.NodeID:
		return newRefusal("this is %s, not %s", self.NodeID, h.To)
	case h.ClusterId != "" && self.ClusterID != "" && h.ClusterId != self.ClusterID:
		return newWrongClusterRefusal(h.NodeId, h.ClusterId, self.NodeID, self.ClusterID)
	case h.NodeId == self.NodeID && h.Instance == self.Instance:
		return newRefusal("%s has reached itself", self.NodeID)
	case h.NodeId == self.NodeID:
		return NewFatalRefusal("another node has the id %s: give each its own --node-id", self.NodeID)
	}
	if r := checkPeerFeatureLevel(self, h.NodeId, max(h.Level, h.HighestLevel)); r != nil {
		return r
	}

	if self.Initialised && h.Joining {
		return nil // the log checks its token
	}
	if h.Joining { // its list was written at another time, so a difference means nothing
		return newRefusal("%s has not started yet", self.NodeID)
	}
	if r := checkPeerDiskIdentity(self, h.NodeId, h.Instance, h.Joined); r != nil {
		return r
	}

	// After its first start a node no longer uses the list. The log has the
	// members, and either of the two nodes may have applied more of it.
	if self.Initialised && h.Initialised {
		return nil
	}
	switch {
	case self.IsMember(h.NodeId):
	case !self.Initialised:
		return NewFatalRefusal("%s has not started yet, and its --cluster does not name %s: "+
			"make --cluster the same on all nodes", self.NodeID, h.NodeId)
	default:
		return NewFatalRefusal("%s is not a member of the cluster that %s is in: "+
			"run onced node add %[1]s=HOST, which creates its join token", h.NodeId, self.NodeID)
	}
	if !h.Initialised {
		return checkMemberListsMatch(self, h.NodeId, h.Members)
	}
	return nil
}

func checkMemberListsMatch(self Identity, id string, theirs []*peerpb.Member) *Refusal {
	if list := MembersFromProto(theirs); !slices.Equal(list, self.Members) {
		return NewFatalRefusal("the cluster lists differ: %s has %s, %s has %s: make --cluster the same on all nodes",
			self.NodeID, FormatMembers(self.Members), id, FormatMembers(list))
	}
	return nil
}

// checkHelloForRaftConn checks the hello of a caller that wants to speak raft. Both
// nodes must have started before.
func checkHelloForRaftConn(self Identity, h *peerpb.Hello) *Refusal {
	if r := checkHello(self, h); r != nil {
		return r
	}
	if !self.Initialised {
		return newRefusal("%s has not started yet", self.NodeID)
	}
	if !h.Initialised {
		return newRefusal("%s has not started yet", h.NodeId)
	}
	return nil
}

// NewHelloReply returns the reply to the hello of a connection of this kind.
func NewHelloReply(self Identity, kind byte, h *peerpb.Hello, now time.Time, version string) *peerpb.HelloReply {
	reply := &peerpb.HelloReply{
		ClusterId: self.ClusterID, NodeId: self.NodeID, Instance: self.Instance, Initialised: self.Initialised,
		Members: MembersToProto(self.Members), WallUs: now.UnixMicro(), Version: version, Level: self.Knows,
		Joined: self.Joined, RestoredFrom: self.RestoredFrom, Progress: self.Progress,
	}
	if self.Initialised {
		reply.KnownInstance = self.Instances[h.NodeId]
		reply.KnownIndex = self.witnessedIndex(h.NodeId, h.Instance)
	}
	check := checkHello
	if kind == transport.ConnRaft {
		check = checkHelloForRaftConn
	}
	if r := check(self, h); r != nil {
		reply.Refused, reply.Fatal, reply.Halt = r.Message, r.Fatal, r.Halt
	}
	return reply
}

// CheckHelloReply checks the reply of the node that this one has reached. want is the
// expected node id, or empty if any will do. It returns nil to accept the reply.
func CheckHelloReply(self Identity, want string, r *peerpb.HelloReply) *Refusal {
	switch {
	case r.Refused != "":
		return &Refusal{r.Refused, r.Fatal, r.Halt}
	case r.NodeId == "" || r.Instance == "":
		return newRefusal("the reply names no node")
	case want != "" && r.NodeId != want:
		return newRefusal("this is %s, not %s", r.NodeId, want)
	case r.ClusterId != "" && self.ClusterID != "" && r.ClusterId != self.ClusterID:
		return newWrongClusterRefusal(r.NodeId, r.ClusterId, self.NodeID, self.ClusterID)
	}
	if r := checkPeerDiskIdentity(self, r.NodeId, r.Instance, r.Joined); r != nil {
		return r
	}
	return checkPeerFeatureLevel(self, r.NodeId, r.Level)
}

// HelloOrReply is a Hello or a HelloReply.
type HelloOrReply interface {
	GetNodeId() string
	GetClusterId() string
	GetRestoredFrom() string
}

// WhySupersededByRestore returns why this node must stop, or "". It must stop if the other
// node's cluster was made from this node's cluster, by a restore or a recovery. The
// new cluster and what is left of the old one would both grant the same keys.
func WhySupersededByRestore(self Identity, hello HelloOrReply) (why string) {
	if self.ClusterID == "" || !slices.Contains(strings.Fields(hello.GetRestoredFrom()), self.ClusterID) {
		return ""
	}
	return fmt.Sprintf("%s is in cluster %s, which was restored or recovered from that of this node, %s: "+
		"both would run the same keys. Do not start %s again. %s",
		hello.GetNodeId(), hello.GetClusterId(), self.ClusterID, self.NodeID, history.HowToRejoin(self.NodeID))
}

// CheckHelloReplyBeforeBootstrap checks the reply of member m to a node that has not started. It
// returns nil if m does not object. The other side checks too, but a start must not
// depend on the opinion of another version.
func CheckHelloReplyBeforeBootstrap(self Identity, m Member, r *peerpb.HelloReply) *Refusal {
	if why := CheckHelloReply(self, m.ID, r); why != nil {
		return why
	}
	if r.Initialised {
		if r.KnownInstance == "" {
			return NewFatalRefusal("%s is in a cluster that does not know %s: "+
				"run onced node add %[2]s=HOST, which creates its join token", m.ID, self.NodeID)
		}
		if r.KnownInstance != self.Instance {
			return newWrongDiskRefusal(self.NodeID)
		}
	}
	if !slices.ContainsFunc(r.Members, func(p *peerpb.Member) bool { return p.GetId() == self.NodeID }) {
		return NewFatalRefusal("the cluster list of %s does not name %s: "+
			"make --cluster the same on all nodes", m.ID, self.NodeID)
	}
	return checkMemberListsMatch(self, m.ID, r.Members)
}

// CheckClusterNotSuperseded refuses data whose cluster was replaced, as a handshake has shown: see
// handshakeHandler.haltIfSuperseded.
func CheckClusterNotSuperseded(id Identity) error {
	if id.Successor == "" {
		return nil
	}
	return storage.Refusef("cluster %s was restored or recovered from that of this node, %s: "+
		"both would run the same keys. %s. "+
		"If the new cluster was a mistake, stop it permanently, and run onced recover on this data",
		id.Successor, id.ClusterID, history.HowToRejoin(id.NodeID))
}

package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/identity"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/sleep"
)

const (
	memberCheckEvery  = time.Second
	memberStepTimeout = 10 * time.Second // limit for one change of raft's configuration
)

// reconcileMembership runs on the leader. It compares the nodes that people want, which
// the log says, with raft's configuration, and takes one step at a time towards the
// former. It keeps no list of steps under way: if a step is lost with its leader,
// the next leader finds that it is missing, and takes it again. A node is removed
// only if a person has asked for it.
func (n *Node) reconcileMembership(ctx context.Context) {
	for {
		for n.checkIsEstablishedLeader() == nil && ctx.Err() == nil {
			step, cancel := context.WithTimeout(ctx, memberStepTimeout)
			did, err := n.takeNextMembershipStep(step)
			cancel()
			if err != nil && ctx.Err() == nil {
				n.log.Warn("membership change failed, retrying", "error", err)
			}
			if !did || err != nil {
				break
			}
		}
		select {
		case <-n.wakeMembership:
		case <-time.After(sleep.TimeToBoundary(memberCheckEvery)):
		case <-ctx.Done():
			return
		}
	}
}

// takeNextMembershipStep takes the next step, if one can be taken now. Removals come first: a
// new voter beside a dead one does not help.
func (n *Node) takeNextMembershipStep(ctx context.Context) (did bool, err error) {
	var nodes []*fsmpb.NodeState
	n.fsm.Read(func(m *fsm.Machine) { nodes = m.Nodes() })
	servers := n.raftServers()

	for _, x := range nodes {
		if x.Wish < fsmpb.NodeWish_NODE_WISH_GONE {
			continue
		}
		if did, err = n.removeMember(ctx, x, servers); did || err != nil {
			return did, err
		}
	}

	for _, x := range nodes {
		if x.Draining && x.Node.Id == n.cfg.NodeID {
			// A transfer that fails must not keep a new node from joining.
			to := newNextLeaderChooser(func(m health.Member) bool { return m.CanStoreEntries() && !m.Leaving })
			if len(to(n.healthViewForTransfer())) > 0 {
				if err := n.transferLeadership(ctx, to); err != nil {
					n.log.Warn("this node is drained, but still leads", "error", err)
				}
			}
			if !n.isLeader() {
				return true, nil
			}
		}
	}

	for _, x := range nodes {
		if x.Joined == 0 || x.Wish >= fsmpb.NodeWish_NODE_WISH_GONE {
			continue
		}
		if did, err = n.addOrPromoteMember(ctx, x, servers); did || err != nil {
			return did, err
		}
	}

	if did, err = n.commitReaddressedMembers(ctx, servers); did || err != nil {
		return did, err
	}
	return n.updateMovedMemberAddress(ctx, servers)
}

// removeMember removes a node from raft's configuration, and then records in the
// log that it is out. From then on its id is free for a new disk. Only a leader
// whose configuration no longer has the node may record that. Otherwise the removal
// could be lost with this leader, and an empty disk would get the old node's vote.
func (n *Node) removeMember(ctx context.Context, x *fsmpb.NodeState, servers []raft.Server) (did bool, err error) {
	id := x.Node.Id
	i := positionOfRaftServer(servers, id)
	if i < 0 {
		if x.Wish == fsmpb.NodeWish_NODE_WISH_OUT {
			return false, nil
		}
		return true, n.entryBatcher.Submit(ctx, proposal.New(ctx, []*fsm.Command{{
			Op: fsmpb.Op_OP_NODE_WISH, Node: &fsmpb.Node{Id: id}, Wish: fsmpb.NodeWish_NODE_WISH_OUT,
		}})).Err
	}
	rest := slices.Delete(slices.Clone(servers), i, i+1)
	if !n.probeVotersForQuorum(ctx, rest) {
		return false, nil
	}
	if id == n.cfg.NodeID {
		if to := newNextLeaderChooser(health.Member.CanStoreEntries); len(to(n.healthView())) > 0 {
			return true, n.transferLeadership(ctx, to)
		}
		return false, nil
	}
	return true, proposal.AwaitFuture(ctx, n.raft.Load().RemoveServer(raft.ServerID(id), 0, memberStepTimeout))
}

// addOrPromoteMember adds a node that has joined to raft's configuration. It starts as a
// learner, so that nothing waits for it, and becomes a voter when it has caught up.
func (n *Node) addOrPromoteMember(ctx context.Context, x *fsmpb.NodeState, servers []raft.Server) (did bool, err error) {
	i := positionOfRaftServer(servers, x.Node.Id)
	if i < 0 {
		return true, proposal.AwaitFuture(ctx, n.raft.Load().AddNonvoter(
			raft.ServerID(x.Node.Id), raft.ServerAddress(x.Node.PeerAddress), 0, memberStepTimeout))
	}
	s := servers[i]
	if x.Wish != fsmpb.NodeWish_NODE_WISH_VOTER || s.Suffrage == raft.Voter {
		return false, nil
	}
	pong, ok := n.peers.waitForPeerIndex(ctx, s, n.fsm.Index())
	if !ok || pong.Joining || pong.Level < n.fsm.Level() {
		return false, nil
	}
	with := slices.Clone(servers)
	with[i].Suffrage = raft.Voter
	if !n.probeVotersForQuorum(ctx, with) {
		return false, nil
	}
	return true, proposal.AwaitFuture(ctx, n.raft.Load().AddVoter(s.ID, s.Address, 0, memberStepTimeout))
}

// updateMovedMemberAddress updates the address of a node that has come back at another one.
func (n *Node) updateMovedMemberAddress(ctx context.Context, servers []raft.Server) (did bool, err error) {
	for _, s := range servers {
		at := n.net.AddressOf(string(s.ID))
		if string(s.ID) == n.cfg.NodeID {
			at = n.cfg.PeerAdvertise
		}
		if at == "" || at == string(s.Address) ||
			slices.ContainsFunc(servers, func(o raft.Server) bool { return string(o.Address) == at }) {
			continue
		}
		if string(s.ID) != n.cfg.NodeID {
			if reply, err := n.net.Handshake(ctx, at); err != nil || identity.CheckHelloReply(n.id.Get(), string(s.ID), reply) != nil {
				continue
			}
		}
		n.log.Info("a node has another address", "id", s.ID, "from", s.Address, "to", at)
		// For a voter, this changes only the address.
		return true, proposal.AwaitFuture(ctx, n.raft.Load().AddNonvoter(s.ID, raft.ServerAddress(at), 0, memberStepTimeout))
	}
	return false, nil
}

func positionOfRaftServer(servers []raft.Server, id string) int {
	return slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
}

// probeVotersForQuorum reports whether a majority of the voters among servers can confirm now. It asks
// them, because a node that responded a second ago may be dead, and the step cannot
// be taken back.
func (n *Node) probeVotersForQuorum(ctx context.Context, servers []raft.Server) bool {
	voters := 0
	var alive atomic.Int32
	var asked sync.WaitGroup
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		asked.Go(func() {
			if string(s.ID) != n.cfg.NodeID {
				if pong, ok := n.peers.waitForPeerIndex(ctx, s, n.fsm.Index()); !ok || !pong.Votes() {
					return
				}
			}
			alive.Add(1)
		})
	}
	asked.Wait()
	return int(alive.Load()) >= health.Majority(voters)
}

// joinTimeout limits how long a new node waits for the reply of one member.
const joinTimeout = defaultCallTimeout

// askMembersToJoinCluster asks the members, one after the other, to admit this node. Once one
// has, raft starts without data. The leader gives the node a vote when it has
// caught up.
func (n *Node) askMembersToJoinCluster(ctx context.Context) (done bool, waiting []string, err error) {
	req := &peerpb.Request{Body: &peerpb.Request_Join{Join: &peerpb.Join{Node: n.ownNodeInfo(), Token: n.cfg.JoinToken}}}
	for _, m := range n.cfg.Members {
		if m.ID == n.cfg.NodeID {
			continue
		}
		call, cancel := context.WithTimeout(ctx, joinTimeout)
		resp, err := n.net.Call(call, m.Address, req)
		cancel()
		var refused *identity.Refusal
		switch in := resp.GetJoined(); {
		case errors.As(err, &refused) && refused.Fatal:
			return false, nil, storage.Refusef("%s", refused.Message)
		case err != nil:
			waiting = append(waiting, m.ID+" does not let it in: "+
				strings.TrimPrefix(err.Error(), "cluster: "+transport.ErrNotSent.Error()+": "))
		case in == nil:
			waiting = append(waiting, m.ID+" does not let it in yet: "+
				resp.GetRefusal().GetDetail()+resp.GetUnknown().GetDetail())
		case in.Refused != "":
			return false, nil, storage.Refusef("%s", in.Refused)
		default:
			return true, nil, n.persistOwnAdmission(in)
		}
	}
	return false, waiting, nil
}

// persistOwnAdmission saves that this node was admitted.
func (n *Node) persistOwnAdmission(in *peerpb.Joined) error {
	return n.id.Update(func(id *identity.Identity) {
		id.ClusterID, id.Joined = in.ClusterId, in.Index
		id.Initialised, id.Joining = true, true
		id.Members = identity.MembersFromProto(in.Members)
		id.RaiseFeatureLevel(in.Level, n.cfg.Version)
	})
}

// serveJoin proposes to admit a new node. Any member can do this.
func (n *Node) serveJoin(ctx context.Context, from string, req *peerpb.Join) *peerpb.Response {
	if req.GetNode().GetId() != from {
		return newJoinRefusedResponse("the certificate or the hello is that of " + from)
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout-time.Second)
	defer cancel()
	d, err := n.Propose(ctx, []*fsm.Command{{
		Op: fsmpb.Op_OP_NODE_JOIN, Node: req.Node, Join: &fsmpb.Secret{Sha256: fsm.HashSecret(req.Token)},
	}}, 0)
	if err != nil {
		return transport.NewUnknownResultResponse(err.Error())
	}
	if r := d.Results[0]; r.Code != "" {
		return newJoinRefusedResponse(r.Detail)
	}
	if !n.waitForApplied(ctx, d.Index) {
		return transport.NewUnknownResultResponse("this node has not applied the entry yet")
	}
	in := &peerpb.Joined{}
	n.fsm.Read(func(m *fsm.Machine) {
		in.ClusterId, in.Index, in.Level = m.ClusterID(), m.Node(from).GetJoined(), m.Level()
	})
	in.Members = identity.MembersToProto(n.members())
	return &peerpb.Response{Body: &peerpb.Response_Joined{Joined: in}}
}

func newJoinRefusedResponse(why string) *peerpb.Response {
	return &peerpb.Response{Body: &peerpb.Response_Joined{Joined: &peerpb.Joined{Refused: why}}}
}

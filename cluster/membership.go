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
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

const (
	memberEvery = time.Second
	memberStep  = 10 * time.Second // limit for one change of raft's configuration
)

// changeMembers runs on the leader. It compares the nodes that people want, which
// the log says, with raft's configuration, and takes one step at a time towards the
// former. It keeps no list of steps under way: if a step is lost with its leader,
// the next leader finds that it is missing, and takes it again. A node is removed
// only if a person has asked for it.
func (n *Node) changeMembers(ctx context.Context) {
	for {
		for n.leads() == nil && ctx.Err() == nil {
			step, cancel := context.WithTimeout(ctx, memberStep)
			did, err := n.changeMember(step)
			cancel()
			if err != nil && ctx.Err() == nil {
				n.log.Warn("membership change failed, retrying", "error", err)
			}
			if !did || err != nil {
				break
			}
		}
		select {
		case <-n.wished:
		case <-time.After(untilBeat(memberEvery)):
		case <-ctx.Done():
			return
		}
	}
}

// changeMember takes the next step, if one can be taken now. Removals come first: a
// new voter beside a dead one does not help.
func (n *Node) changeMember(ctx context.Context) (did bool, err error) {
	var nodes []*fsmpb.NodeState
	n.fsm.read(func(m *fsm.Machine) { nodes = m.Nodes() })
	servers := n.servers()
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
			to := among(func(m health.Member) bool { return m.Stores() && !m.Leaving })
			if len(to(n.viewForTransfer())) > 0 {
				if err := n.transferTo(ctx, to); err != nil {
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
		if did, err = n.addMember(ctx, x, servers); did || err != nil {
			return did, err
		}
	}
	if did, err = n.logAddresses(ctx, servers); did || err != nil {
		return did, err
	}
	return n.moveMember(ctx, servers)
}

// removeMember removes a node from raft's configuration, and then records in the
// log that it is out. From then on its id is free for a new disk. Only a leader
// whose configuration no longer has the node may record that. Otherwise the removal
// could be lost with this leader, and an empty disk would get the old node's vote.
func (n *Node) removeMember(ctx context.Context, x *fsmpb.NodeState, servers []raft.Server) (did bool, err error) {
	id := x.Node.Id
	i := serverIndex(servers, id)
	if i < 0 {
		if x.Wish == fsmpb.NodeWish_NODE_WISH_OUT {
			return false, nil
		}
		return true, n.batch.submit(ctx, newProposal(ctx, []*fsm.Command{{
			Op: fsmpb.Op_OP_NODE_WISH, Node: &fsmpb.Node{Id: id}, Wish: fsmpb.NodeWish_NODE_WISH_OUT,
		}})).err
	}
	rest := slices.Delete(slices.Clone(servers), i, i+1)
	if !n.holds(ctx, rest) {
		return false, nil
	}
	if id == n.cfg.NodeID {
		if to := among(health.Member.Stores); len(to(n.view())) > 0 {
			return true, n.transferTo(ctx, to)
		}
		return false, nil
	}
	return true, await(ctx, n.raft.Load().RemoveServer(raft.ServerID(id), 0, memberStep))
}

// addMember adds a node that has joined to raft's configuration. It starts as a
// learner, so that nothing waits for it, and becomes a voter when it has caught up.
func (n *Node) addMember(ctx context.Context, x *fsmpb.NodeState, servers []raft.Server) (did bool, err error) {
	i := serverIndex(servers, x.Node.Id)
	if i < 0 {
		return true, await(ctx, n.raft.Load().AddNonvoter(raft.ServerID(x.Node.Id), raft.ServerAddress(x.Node.PeerAddress), 0, memberStep))
	}
	s := servers[i]
	if x.Wish != fsmpb.NodeWish_NODE_WISH_VOTER || s.Suffrage == raft.Voter {
		return false, nil
	}
	pong, ok := n.peers.reaches(ctx, s, n.fsm.index())
	if !ok || pong.Joining || pong.Level < n.fsm.level.Load() {
		return false, nil
	}
	with := slices.Clone(servers)
	with[i].Suffrage = raft.Voter
	if !n.holds(ctx, with) {
		return false, nil
	}
	return true, await(ctx, n.raft.Load().AddVoter(s.ID, s.Address, 0, memberStep))
}

// moveMember updates the address of a node that has come back at another one.
func (n *Node) moveMember(ctx context.Context, servers []raft.Server) (did bool, err error) {
	for _, s := range servers {
		at := n.net.AddressOf(string(s.ID))
		if string(s.ID) == n.cfg.NodeID {
			at = n.cfg.PeerAdvertise
		}
		if at == "" || at == string(s.Address) || slices.ContainsFunc(servers, func(o raft.Server) bool { return string(o.Address) == at }) {
			continue
		}
		if string(s.ID) != n.cfg.NodeID {
			if reply, err := n.net.Handshake(ctx, at); err != nil || checkReply(n.id.get(), string(s.ID), reply) != nil {
				continue
			}
		}
		n.log.Info("a node has another address", "id", s.ID, "from", s.Address, "to", at)
		// For a voter, this changes only the address.
		return true, await(ctx, n.raft.Load().AddNonvoter(s.ID, raft.ServerAddress(at), 0, memberStep))
	}
	return false, nil
}

func serverIndex(servers []raft.Server, id string) int {
	return slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
}

// holds reports whether a majority of the voters among servers can confirm now. It asks
// them, because a node that answered a second ago may be dead, and the step cannot
// be taken back.
func (n *Node) holds(ctx context.Context, servers []raft.Server) bool {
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
				if pong, ok := n.peers.reaches(ctx, s, n.fsm.index()); !ok || !pong.Votes() {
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
const joinTimeout = defaultBudget

// askToJoin asks the members, one after the other, to admit this node. Once one
// has, raft starts without data. The leader gives the node a vote when it has
// caught up.
func (n *Node) askToJoin(ctx context.Context) (done bool, waiting []string, err error) {
	req := &peerpb.Request{Body: &peerpb.Request_Join{Join: &peerpb.Join{Node: n.info(), Token: n.cfg.JoinToken}}}
	for _, m := range n.cfg.Members {
		if m.ID == n.cfg.NodeID {
			continue
		}
		call, cancel := context.WithTimeout(ctx, joinTimeout)
		resp, err := n.net.Call(call, m.Address, req)
		cancel()
		var refused *handshakeRefusal
		switch in := resp.GetJoined(); {
		case errors.As(err, &refused) && refused.fatal:
			return false, nil, storage.Refusef("%s", refused.sentence)
		case err != nil:
			waiting = append(waiting, m.ID+" does not let it in: "+strings.TrimPrefix(err.Error(), "cluster: "+transport.ErrNotSent.Error()+": "))
		case in == nil:
			waiting = append(waiting, m.ID+" does not let it in yet: "+resp.GetRefusal().GetDetail()+resp.GetUnknown().GetDetail())
		case in.Refused != "":
			return false, nil, storage.Refusef("%s", in.Refused)
		default:
			return true, nil, n.joined(in)
		}
	}
	return false, waiting, nil
}

// joined saves that this node was admitted.
func (n *Node) joined(in *peerpb.Joined) error {
	return n.id.update(func(id *identity) {
		id.ClusterID, id.Joined = in.ClusterId, in.Index
		id.Initialised, id.Joining = true, true
		id.Members = members(in.Members)
		id.rise(in.Level, n.cfg.Version)
	})
}

// serveJoin proposes to admit a new node. Any member can do this.
func (n *Node) serveJoin(ctx context.Context, from string, req *peerpb.Join) *peerpb.Response {
	if req.GetNode().GetId() != from {
		return joinRefused("the certificate or the hello is that of " + from)
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout-time.Second)
	defer cancel()
	d, err := n.Propose(ctx, []*fsm.Command{{
		Op: fsmpb.Op_OP_NODE_JOIN, Node: req.Node, Join: &fsmpb.Secret{Sha256: fsm.HashSecret(req.Token)},
	}}, 0)
	if err != nil {
		return transport.UnknownOf(err.Error())
	}
	if r := d.Results[0]; r.Code != "" {
		return joinRefused(r.Detail)
	}
	if !n.applied(ctx, d.Index) {
		return transport.UnknownOf("this node has not applied the entry yet")
	}
	in := &peerpb.Joined{}
	n.fsm.read(func(m *fsm.Machine) {
		in.ClusterId, in.Index, in.Level = m.ClusterID(), m.Node(from).GetJoined(), m.Level()
	})
	in.Members = memberPBs(n.members())
	return &peerpb.Response{Body: &peerpb.Response_Joined{Joined: in}}
}

func joinRefused(why string) *peerpb.Response {
	return &peerpb.Response{Body: &peerpb.Response_Joined{Joined: &peerpb.Joined{Refused: why}}}
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// Every transfer of leadership goes through transferTo: a move by an operator, a drain, a
// removal, a disk that runs short, and a stop.
//
// raft rejects all writes during a transfer, and cannot cancel one. A transfer to a node
// that takes no entries leaves a request in that node's replication queue. The next one
// blocks on the full queue, and if the term ends meanwhile, it blocks for good
// (hashicorp/raft#696). So a transfer starts only after its target has applied an entry
// that was made for it. If raft gets stuck all the same, watchWrites ends the node.

// confirmWithin is how long a node has to confirm that entry.
const confirmWithin = 2 * time.Second

var errNoSuccessor = errors.New("no other node can lead: each is unreachable, drained, out of disk space or without a vote")

// transferTo transfers leadership to the first of the candidates that confirms a new entry.
func (n *Node) transferTo(ctx context.Context, candidates []raft.Server) error {
	if len(candidates) == 0 {
		return errNoSuccessor
	}
	select {
	case n.transferring <- struct{}{}:
		defer func() { <-n.transferring }()
	case <-ctx.Done():
		return errors.New("another leadership transfer is in progress")
	}
	to, err := n.firstToConfirm(ctx, candidates)
	if err != nil {
		return err
	}
	if err := await(ctx, n.raft.Load().LeadershipTransferToServer(to.ID, to.Address)); err != nil {
		n.progressWatch.expect() // raft may still reject writes
		return fmt.Errorf("the leadership transfer to %s failed: %w", to.ID, err)
	}
	return nil
}

// firstToConfirm commits an entry, and returns the first candidate that has applied it.
func (n *Node) firstToConfirm(ctx context.Context, candidates []raft.Server) (raft.Server, error) {
	index, err := n.newIndex(ctx)
	if err != nil {
		return raft.Server{}, fmt.Errorf("leadership was not transferred, because the leader cannot commit an entry: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	confirmed := make(chan raft.Server, len(candidates))
	reasons := make([]string, len(candidates))
	var asked sync.WaitGroup
	for i, s := range candidates {
		asked.Go(func() {
			if why := n.unfitToLead(ctx, s, index); why != "" {
				reasons[i] = string(s.ID) + " " + why
				return
			}
			confirmed <- s
			cancel()
		})
	}
	asked.Wait()
	if len(confirmed) == 0 {
		return raft.Server{}, fmt.Errorf("leadership stays with %s: %s", n.cfg.NodeID, strings.Join(reasons, ", "))
	}
	return <-confirmed, nil
}

// newIndex commits an entry on this leader, and returns its index.
func (n *Node) newIndex(ctx context.Context) (uint64, error) {
	for {
		n.untilReady(ctx)
		o := n.batch.submit(ctx, newProposal(ctx, nil))
		if o.fate == committed {
			return o.decision.Index, nil
		}
		if !errors.Is(o.err, errOverloaded) || sleep(ctx, time.Millisecond) {
			return 0, o.err
		}
	}
}

// unfitToLead waits until s has applied index, and returns "". Otherwise it returns why s
// cannot lead.
func (n *Node) unfitToLead(ctx context.Context, s raft.Server, index uint64) string {
	for why := "does not respond"; ; {
		pong, reached := n.peers.reaches(ctx, s, index)
		switch {
		case pong == nil:
		case pong.Role == "diskFull":
			return "has a full disk"
		case !votes(pong):
			return "is " + pong.Role
		case pong.LacksEncryptionKey && !n.lacksCurrentKey():
			return "lacks the current encryption key"
		case reached:
			return ""
		default:
			why = "is behind the leader"
		}
		if sleep(ctx, pingSoon) {
			return why
		}
	}
}

// otherVoters returns the voters among servers, without this node.
func (n *Node) otherVoters(servers []raft.Server) []raft.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool {
		return s.Suffrage != raft.Voter || string(s.ID) == n.cfg.NodeID
	})
}

// staying returns the servers that are neither drained nor being removed.
func (n *Node) staying(servers []raft.Server) (stay []raft.Server) {
	n.fsm.read(func(m *fsm.Machine) {
		stay = slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool {
			x := m.Node(string(s.ID))
			return x.GetDraining() || x.GetWish() >= fsmpb.NodeWish_NODE_WISH_GONE
		})
	})
	return stay
}

// responsive returns the other voters that could store entries at their last ping. Periodic
// work uses it, so that it commits no entry for a transfer that cannot succeed.
func (n *Node) responsive(servers []raft.Server) []raft.Server {
	return slices.DeleteFunc(n.otherVoters(servers), func(s raft.Server) bool {
		h, ok := n.peers.last(string(s.ID))
		return !ok || h.missed || !votes(h.pong)
	})
}

// handOver transfers leadership before a stop, so that nobody waits for an election. It
// gives up when ctx ends, when no node can take over, or after three tries.
func (n *Node) handOver(ctx context.Context) {
	others := n.otherVoters(n.servers())
	candidates := n.staying(others)
	if len(n.responsive(candidates)) == 0 {
		candidates = others // a drained node is better than none
	}
	for range 3 {
		if len(candidates) == 0 || !n.isLeader() || ctx.Err() != nil {
			return
		}
		err := n.transferTo(ctx, candidates)
		if err == nil {
			return
		}
		n.log.Warn("leadership could not be handed over", "error", err)
		sleep(ctx, 50*time.Millisecond)
	}
}

// MoveLeader makes the leader hand over to the node to, or to the best one if to is
// empty. It returns once this node knows the new leader.
func (n *Node) MoveLeader(ctx context.Context, to string) error {
	was := n.Leader()
	refused := func(why string) error {
		return &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo, Detail: why}
	}
	if n.isLeader() {
		if err := n.handOverTo(ctx, to, basisIn(ctx)); err != nil {
			return refused(err.Error())
		}
		n.awaitLeader(ctx, was, to)
		return nil
	}
	_, addr, _ := n.leader.current()
	if addr == "" || addr == n.cfg.PeerAdvertise {
		return refused(n.whyNot().Error())
	}
	lead := &peerpb.Lead{To: to, Basis: basisProto(basisIn(ctx), 0)}
	resp, err := n.net.call(ctx, addr, &peerpb.Request{Body: &peerpb.Request_Lead{Lead: lead}})
	switch {
	case err != nil:
		return refused(err.Error())
	case resp.GetPong() == nil:
		return refused(resp.GetRefusal().GetDetail() + resp.GetUnknown().GetDetail())
	}
	n.awaitLeader(ctx, was, to)
	return nil
}

// awaitLeader waits until this node knows a leader other than was, or until to
// leads.
func (n *Node) awaitLeader(ctx context.Context, was, to string) {
	for {
		id, _, changed := n.leader.current()
		if id != "" && (id != was || id == to) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// handOverTo is MoveLeader on the leader, for a call that was admitted on a basis.
func (n *Node) handOverTo(ctx context.Context, to string, basis fsm.Basis) error {
	ctx, cancel := context.WithTimeout(ctx, memberStep) // another node's request has no deadline
	defer cancel()
	n.untilReady(ctx) // a new leader may not have applied a revocation yet
	if err := n.checkMover(basis); err != nil {
		return err
	}
	others := n.otherVoters(n.servers())
	switch i := serverIndex(others, to); {
	case !n.isLeader():
		return errors.New("another node leads by now: ask again")
	case to == n.cfg.NodeID:
		return nil
	case to == "":
		return n.transferTo(ctx, n.staying(others))
	case i < 0:
		return errors.New(to + " is not a voting node")
	default:
		return n.transferTo(ctx, others[i:i+1])
	}
}

// TimeoutNow implements raft.Transport. It tells the target of a transfer to start an
// election. raft rejects writes until the call returns, so it waits no longer than an
// election would: a node that has just been paused accepts the request and never replies.
func (t safeTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	var reply raft.TimeoutNowResponse
	done := make(chan error, 1)
	if !t.n.start(func() {
		done <- pastStale(func() error { return t.NetworkTransport.TimeoutNow(id, target, args, &reply) })
	}) {
		return errClosing
	}
	select {
	case err := <-done:
		*resp = reply
		return err
	case <-time.After(t.n.cfg.electionTimeout()):
		return errNoAnswer
	}
}

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/events"
	"github.com/onced/onced/internal/sleep"
)

// Every transfer of leadership goes through transferLeadership: a move by an operator, a drain, a
// removal, a leader that is less healthy than another, and a stop.
//
// raft rejects all writes during a transfer, and cannot cancel one. A transfer to a node
// that takes no entries leaves a request in that node's replication queue. The next one
// blocks on the full queue, and if the term ends meanwhile, it blocks for good
// (hashicorp/raft#696). So a transfer starts only after its target has applied an entry
// that was made for it. If raft gets stuck all the same, watchWriteProgress ends the node.

// transferConfirmTimeout is how long a node has to confirm that entry.
const transferConfirmTimeout = 2 * time.Second

var errNoSuccessor = errors.New("no other node can lead: each is unreachable, drained, out of disk space or without a vote")

// startedTransferError is the failure of a transfer that raft has begun. Its target may lead all the same.
type startedTransferError struct{ error }

func (e startedTransferError) Unwrap() error { return e.error }

// nextLeaderChooser returns the nodes that may take over, as of a view.
type nextLeaderChooser func(health.View) health.SuccessorRanking

// newNextLeaderChooser returns a chooser of all voters that match, for a leader that must go.
func newNextLeaderChooser(match func(health.Member) bool) nextLeaderChooser {
	return func(v health.View) health.SuccessorRanking { return v.Successors(match) }
}

// serversInHandoverRanking returns the servers that a ranking of successors names.
func (n *Node) serversInHandoverRanking(succession health.SuccessorRanking) []raft.Server {
	all := slices.Concat(succession...)
	return slices.DeleteFunc(slices.Clone(n.raftServers()), func(s raft.Server) bool {
		return !slices.ContainsFunc(all, func(x health.Successor) bool { return x.ID == string(s.ID) })
	})
}

// transferLeadership transfers leadership to the best successor that confirms a new entry.
func (n *Node) transferLeadership(ctx context.Context, choose nextLeaderChooser) error {
	candidates := n.serversInHandoverRanking(choose(n.healthViewForTransfer()))
	if len(candidates) == 0 {
		return errNoSuccessor
	}
	select {
	case n.transferring <- struct{}{}:
		defer func() { <-n.transferring }()
	case <-ctx.Done():
		return errors.New("another leadership transfer is in progress")
	}
	to, why, err := n.pickTransferTarget(ctx, candidates, choose)
	if err != nil {
		return err
	}
	if why != "" {
		n.log.Warn("this node hands over leadership", "reason", why, "to", to.ID)
		n.recordEvent(events.LeaderDropped, n.cfg.NodeID+" hands over leadership: "+why)
	}
	n.leader.former.add(string(to.ID)) // it may fail before any node has heard from it
	if err := proposal.AwaitFuture(ctx, n.raft.Load().LeadershipTransferToServer(to.ID, to.Address)); err != nil {
		n.writeProgress.markWritePending() // raft may still reject writes
		return startedTransferError{fmt.Errorf("the leadership transfer to %s was not confirmed, and may still happen: %w", to.ID, err)}
	}
	return nil
}

// pickTransferTarget commits an entry, and returns the best candidate that has applied it, with the
// Why of that successor. It chooses again after each reply, since a reply brings new facts.
func (n *Node) pickTransferTarget(
	ctx context.Context, candidates []raft.Server, choose nextLeaderChooser,
) (to raft.Server, why string, err error) {
	index, err := n.commitEmptyEntry(ctx)
	if err != nil {
		return to, "", fmt.Errorf("leadership was not transferred, because the leader cannot commit an entry: %w", err)
	}

	var asked sync.WaitGroup
	defer asked.Wait()
	ctx, cancel := context.WithTimeout(ctx, transferConfirmTimeout)
	defer cancel()

	type reply struct{ id, unfit string }
	replies := make(chan reply, len(candidates))
	awaited, confirmed := map[string]bool{}, map[string]bool{}
	for _, s := range candidates {
		awaited[string(s.ID)] = true
		asked.Go(func() { replies <- reply{string(s.ID), n.whyPeerCannotLead(ctx, s, index)} })
	}

	var reasons []string
	for range candidates {
		r := <-replies
		awaited[r.id], confirmed[r.id] = false, r.unfit == ""
		if best, ok := choose(n.healthViewForTransfer()).Best(confirmed, awaited); ok {
			return candidates[positionOfRaftServer(candidates, best.ID)], best.Why, nil
		}
		reasons = append(reasons, r.id+" "+cmp.Or(r.unfit, n.whyTransferCandidateWasSkipped(r.id)))
	}

	slices.Sort(reasons)
	return to, "", fmt.Errorf("leadership stays with %s: %s", n.cfg.NodeID, strings.Join(reasons, ", "))
}

// whyTransferCandidateWasSkipped says why a node that has confirmed is not chosen after all.
func (n *Node) whyTransferCandidateWasSkipped(id string) string {
	if n.healthView().Member(id).LacksCurrentKey {
		return "lacks the current encryption key"
	}
	return "is no longer fit to take over"
}

// commitEmptyEntry commits an entry on this leader, and returns its index.
func (n *Node) commitEmptyEntry(ctx context.Context) (uint64, error) {
	for {
		n.waitUntilLeaderReady(ctx)
		o := n.entryBatcher.Submit(ctx, proposal.New(ctx, nil))
		if o.Fate == proposal.Committed {
			return o.Decision.Index, nil
		}
		if !errors.Is(o.Err, proposal.ErrOverloaded) || sleep.For(ctx, time.Millisecond) != nil {
			return 0, o.Err
		}
	}
}

// whyPeerCannotLead waits until s has applied index, and returns "". Otherwise it returns why s
// cannot lead.
func (n *Node) whyPeerCannotLead(ctx context.Context, s raft.Server, index uint64) string {
	for why := "does not respond"; ; {
		pong, reached := n.peers.waitForPeerIndex(ctx, s, index)
		switch {
		case pong == nil:
		case pong.Role == "diskFull":
			return "has a full disk"
		case !pong.Votes():
			return "is " + pong.Role
		case reached:
			return ""
		default:
			why = "is behind the leader"
		}
		if sleep.For(ctx, fastPingEvery) != nil {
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

// MoveLeader makes the leader hand over to the node to, or to the best one if to is
// empty. It succeeds once this node knows that such a node leads.
func (n *Node) MoveLeader(ctx context.Context, basis fsm.Basis, to string) error {
	if wait := n.logTimeWatcher.DescribeLeadersWait(); wait != "" { // a transfer needs an entry
		return leaderMoveError(idem.AppliedNo, wait)
	}
	if n.isLeader() {
		switch err := n.serveMoveLeader(ctx, to, basis); {
		case hasTransferStarted(err):
			return leaderMoveError(idem.AppliedUnknown, err.Error())
		case err != nil:
			return leaderMoveError(idem.AppliedNo, err.Error())
		}
		return n.awaitNewLeader(ctx, n.cfg.NodeID, to)
	}

	formerLeader, addr, _ := n.leader.current()
	if addr == "" || addr == n.cfg.PeerAdvertise {
		return leaderMoveError(idem.AppliedNo, n.whyUnavailable().Error())
	}
	lead := &peerpb.Lead{To: to, Basis: proposal.BasisToProto(basis, 0)}
	resp, err := n.net.Call(ctx, addr, &peerpb.Request{Body: &peerpb.Request_Lead{Lead: lead}})
	switch {
	case errors.Is(err, transport.ErrNotSent):
		return leaderMoveError(idem.AppliedNo, err.Error())
	case err != nil:
		return leaderMoveError(idem.AppliedUnknown, "the leader has not responded, and leadership may still move: "+err.Error())
	case resp.GetRefusal() != nil:
		return leaderMoveError(idem.AppliedNo, resp.GetRefusal().GetDetail())
	case resp.GetPong() == nil:
		return leaderMoveError(idem.AppliedUnknown, resp.GetUnknown().GetDetail())
	}

	return n.awaitNewLeader(ctx, formerLeader, to)
}

func leaderMoveError(applied idem.Applied, why string) error {
	return &idem.Error{Code: idem.CodeUnavailable, Applied: applied, Detail: why}
}

func hasTransferStarted(err error) bool {
	return errors.As(err, new(startedTransferError))
}

// awaitNewLeader waits until this node knows that to leads or, if to is empty, that a node other than was leads.
// raft reports a transfer as done whenever the leader's term ends, also if the target then loses the election.
func (n *Node) awaitNewLeader(ctx context.Context, was, to string) error {
	for {
		id, _, changed := n.leader.current()
		if id != "" && (id == to || to == "" && id != was) {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			target := ""
			if to != "" {
				target = " to " + to
			}
			return leaderMoveError(idem.AppliedUnknown,
				fmt.Sprintf("leadership has not moved%s in time: %s leads; try again", target, cmp.Or(id, "no node")))
		}
	}
}

// serveMoveLeader is MoveLeader on the leader, for a call that was admitted on a basis.
func (n *Node) serveMoveLeader(ctx context.Context, to string, basis fsm.Basis) error {
	ctx, cancel := context.WithTimeout(ctx, memberStepTimeout) // another node's request has no deadline
	defer cancel()
	n.waitUntilLeaderReady(ctx) // a new leader may not have applied a revocation yet
	if err := n.checkLeaderTransferCredential(basis); err != nil {
		return err
	}
	others := n.otherVoters(n.raftServers())
	switch i := positionOfRaftServer(others, to); {
	case !n.isLeader():
		return errors.New("another node leads by now: ask again")
	case to == n.cfg.NodeID:
		return nil
	case to == "":
		return n.transferLeadership(ctx, newNextLeaderChooser(func(m health.Member) bool { return !m.Leaving }))
	case i < 0:
		return errors.New(to + " is not a voting node")
	default:
		return n.transferLeadershipToNode(ctx, others[i])
	}
}

// transferLeadershipToNode transfers leadership to the node that an operator has named, whatever its rank.
// The exception is a node without the current encryption key: it would refuse every new claim.
func (n *Node) transferLeadershipToNode(ctx context.Context, to raft.Server) error {
	named := newNextLeaderChooser(func(m health.Member) bool {
		return m.ID == string(to.ID) && (!m.LacksCurrentKey || n.lacksCurrentEncryptionKey())
	})
	if len(named(n.healthView())) == 0 {
		n.peers.ping(ctx, to) // it may have got the key since the last ping
	}
	if len(named(n.healthView())) == 0 {
		return fmt.Errorf("leadership stays with %s: %s %s", n.cfg.NodeID, to.ID, n.whyTransferCandidateWasSkipped(string(to.ID)))
	}
	return n.transferLeadership(ctx, named)
}

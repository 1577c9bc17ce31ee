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
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/events"
)

// Every transfer of leadership goes through transferTo: a move by an operator, a drain, a
// removal, a leader that is less healthy than another, and a stop.
//
// raft rejects all writes during a transfer, and cannot cancel one. A transfer to a node
// that takes no entries leaves a request in that node's replication queue. The next one
// blocks on the full queue, and if the term ends meanwhile, it blocks for good
// (hashicorp/raft#696). So a transfer starts only after its target has applied an entry
// that was made for it. If raft gets stuck all the same, watchWrites ends the node.

// confirmWithin is how long a node has to confirm that entry.
const confirmWithin = 2 * time.Second

var errNoSuccessor = errors.New("no other node can lead: each is unreachable, drained, out of disk space or without a vote")

// chooser returns the nodes that may take over, as of a view.
type chooser func(health.View) health.Succession

// among chooses all voters that match, for a leader that must go.
func among(match func(health.Member) bool) chooser {
	return func(v health.View) health.Succession { return v.Successors(match) }
}

// serversIn returns the servers of a succession.
func (n *Node) serversIn(succession health.Succession) []raft.Server {
	all := slices.Concat(succession...)
	return slices.DeleteFunc(slices.Clone(n.servers()), func(s raft.Server) bool {
		return !slices.ContainsFunc(all, func(x health.Successor) bool { return x.ID == string(s.ID) })
	})
}

// transferTo transfers leadership to the best successor that confirms a new entry.
func (n *Node) transferTo(ctx context.Context, choose chooser) error {
	candidates := n.serversIn(choose(n.viewForTransfer()))
	if len(candidates) == 0 {
		return errNoSuccessor
	}
	select {
	case n.transferring <- struct{}{}:
		defer func() { <-n.transferring }()
	case <-ctx.Done():
		return errors.New("another leadership transfer is in progress")
	}
	to, why, err := n.bestToConfirm(ctx, candidates, choose)
	if err != nil {
		return err
	}
	if why != "" {
		n.log.Warn("this node hands over leadership", "reason", why, "to", to.ID)
		n.see(events.LeaderDropped, n.cfg.NodeID+" hands over leadership: "+why)
	}
	if err := await(ctx, n.raft.Load().LeadershipTransferToServer(to.ID, to.Address)); err != nil {
		n.progressWatch.expect() // raft may still reject writes
		return fmt.Errorf("the leadership transfer to %s failed: %w", to.ID, err)
	}
	return nil
}

// bestToConfirm commits an entry, and returns the best candidate that has applied it, with the
// Why of that successor. It chooses again after each reply, since a reply brings new facts.
func (n *Node) bestToConfirm(ctx context.Context, candidates []raft.Server, choose chooser) (to raft.Server, why string, err error) {
	index, err := n.newIndex(ctx)
	if err != nil {
		return to, "", fmt.Errorf("leadership was not transferred, because the leader cannot commit an entry: %w", err)
	}
	var asked sync.WaitGroup
	defer asked.Wait()
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	type reply struct{ id, unfit string }
	replies := make(chan reply, len(candidates))
	awaited, confirmed := map[string]bool{}, map[string]bool{}
	for _, s := range candidates {
		awaited[string(s.ID)] = true
		asked.Go(func() { replies <- reply{string(s.ID), n.unfitToLead(ctx, s, index)} })
	}
	var reasons []string
	for range candidates {
		r := <-replies
		awaited[r.id], confirmed[r.id] = false, r.unfit == ""
		if best, ok := choose(n.viewForTransfer()).Best(confirmed, awaited); ok {
			return candidates[serverIndex(candidates, best.ID)], best.Why, nil
		}
		reasons = append(reasons, r.id+" "+cmp.Or(r.unfit, n.whyPassedOver(r.id)))
	}
	slices.Sort(reasons)
	return to, "", fmt.Errorf("leadership stays with %s: %s", n.cfg.NodeID, strings.Join(reasons, ", "))
}

// whyPassedOver says why a node that has confirmed is not chosen after all.
func (n *Node) whyPassedOver(id string) string {
	if n.view().Member(id).LacksCurrentKey {
		return "lacks the current encryption key"
	}
	return "is no longer fit to take over"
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
		case !pong.Votes():
			return "is " + pong.Role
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
	resp, err := n.net.Call(ctx, addr, &peerpb.Request{Body: &peerpb.Request_Lead{Lead: lead}})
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
		return n.transferTo(ctx, among(func(m health.Member) bool { return !m.Leaving }))
	case i < 0:
		return errors.New(to + " is not a voting node")
	default:
		return n.transferToNamed(ctx, others[i])
	}
}

// transferToNamed transfers leadership to the node that an operator has named, whatever its rank.
// The exception is a node without the current encryption key: it would refuse every new claim.
func (n *Node) transferToNamed(ctx context.Context, to raft.Server) error {
	named := among(func(m health.Member) bool {
		return m.ID == string(to.ID) && (!m.LacksCurrentKey || n.lacksCurrentKey())
	})
	if len(named(n.view())) == 0 {
		n.peers.ping(ctx, to) // it may have got the key since the last ping
	}
	if len(named(n.view())) == 0 {
		return fmt.Errorf("leadership stays with %s: %s %s", n.cfg.NodeID, to.ID, n.whyPassedOver(string(to.ID)))
	}
	return n.transferTo(ctx, named)
}

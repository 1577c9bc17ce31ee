package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/events"
)

// A node gives its health.LeaderJudge the facts, and takes the steps that the judge asks for.

// followedLeader returns the leader that this node follows. Its Leader is "" if there is none.
func (n *Node) followedLeader() health.LeaderTerm {
	r := n.raft.Load()
	if r == nil {
		return health.LeaderTerm{}
	}
	_, id := r.LeaderWithID()
	if string(id) == n.cfg.NodeID {
		return health.LeaderTerm{}
	}
	return health.LeaderTerm{Leader: string(id), Term: r.CurrentTerm()}
}

// classifyLeaderProbeFailure says how a probe of the leader has failed.
func classifyLeaderProbeFailure(cause error) health.ProbeFailure {
	switch {
	case errors.Is(cause, transport.ErrNotSent):
		return health.NoConnection
	case errors.Is(cause, proposal.ErrOverloaded):
		return health.Overloaded
	case errors.Is(cause, errNotReady), errors.Is(cause, errNotLeader):
		return health.Refused
	}
	return health.NoResponse
}

// dropLeaderIfUnhealthy drops a leader that serves no majority, and ends a drop that is of no more use.
func (n *Node) dropLeaderIfUnhealthy(ctx context.Context, j *health.LeaderJudge, passed time.Duration) {
	now, proof := n.followedLeader(), n.writeProgress.lastDecidedIndex.Load()
	last, _ := n.peers.lastPong(now.Leader)
	step, why := j.NextStep(health.Facts{
		Now: time.Now(), Passed: passed, FollowedLeader: now, Leads: n.isLeader(), LastDecidedIndex: proof,
		Busy: max(n.syncs.elapsed(), n.applies.elapsed()), ElectionTimeout: n.cfg.electionTimeout(),
		LeaderIndex: last.pong.GetAppliedIndex(), SharesBacklog: n.sharesLeadersApplyBacklog(last.pong),
		WaitsForClocks: n.logTimeWatcher.WaitLeft() > 0,
	})
	n.facts.findings.Set(j.Findings)
	switch {
	case step == health.AskVoters && n.canElectNewLeader():
		agreed, majority := n.pollVotersAboutLeader(ctx, now, func(v *peerpb.Verdict) bool { return v.Complains })
		if majority && j.Complaint != nil && n.writeProgress.lastDecidedIndex.Load() == proof && n.followedLeader() == now {
			n.dropLeader(j, agreed)
		}
	case step == health.ReviewDrop:
		_, majority := n.pollVotersAboutLeader(ctx, j.Dropped.LeaderTerm, func(v *peerpb.Verdict) bool { return v.DoesWithout })
		if !majority || !n.canElectNewLeader() {
			n.acceptDroppedLeaderAgain(j, "there is no majority without it")
		}
	case step == health.DropEnded:
		n.acceptDroppedLeaderAgain(j, why)
	}
}

// sharesLeadersApplyBacklog reports whether a leader that has sent p must still apply earlier entries
// before it may decide, and this node would have to as well.
func (n *Node) sharesLeadersApplyBacklog(p *peerpb.Pong) bool {
	return p.GetLogTimeUs() == 0 && n.fsm.Index() < n.raft.Load().CommitIndex()
}

// canElectNewLeader reports whether this node could be part of a majority without its leader.
func (n *Node) canElectNewLeader() bool { return !n.leaving.Load() && n.healthView().CanElect() }

// pollVotersAboutLeader asks the other voters, except the accused leader, about that leader. It returns
// those that agree, with this node, and whether they are a majority of all voters. A node of a release
// that does not know the question refuses it, and so does not agree.
func (n *Node) pollVotersAboutLeader(
	ctx context.Context, accused health.LeaderTerm, agrees func(*peerpb.Verdict) bool,
) (agreed []string, majority bool) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()

	servers := n.raftServers()
	asked := slices.DeleteFunc(n.otherVoters(servers), func(s raft.Server) bool { return string(s.ID) == accused.Leader })
	request := &peerpb.Request{Body: &peerpb.Request_Accuse{Accuse: &peerpb.Accuse{Leader: accused.Leader, Term: accused.Term}}}
	replies := make(chan string, len(asked))
	for _, s := range asked {
		go func() {
			resp, _ := n.net.Call(ctx, string(s.Address), request)
			id := ""
			if v := resp.GetVerdict(); v != nil && agrees(v) {
				id = string(s.ID)
			}
			replies <- id
		}()
	}

	agreed = []string{n.cfg.NodeID}
	for range asked {
		if id := <-replies; id != "" {
			agreed = append(agreed, id)
		}
		if len(agreed) >= health.Majority(countVoters(servers)) {
			majority = true
			cancel()
		}
	}
	slices.Sort(agreed)
	return agreed, majority
}

// serveLeaderAccusation responds to a voter that asks about a leader.
func (n *Node) serveLeaderAccusation(a *peerpb.Accuse) *peerpb.Response {
	accused, v := health.LeaderTerm{Leader: a.Leader, Term: a.Term}, &peerpb.Verdict{}
	follows := n.followedLeader() == accused
	if follows {
		n.writeProgress.requestLeaderProbe()
	}
	if n.canElectNewLeader() {
		v.Complains = n.facts.findings.Get().HasComplaintAgainst(accused)
		v.DoesWithout = v.Complains || !follows
	}
	return &peerpb.Response{Body: &peerpb.Response_Verdict{Verdict: v}}
}

// dropLeader closes and refuses the leader's connections, so that raft elects another.
func (n *Node) dropLeader(j *health.LeaderJudge, agreed []string) {
	j.DropLeader()
	n.facts.findings.Set(j.Findings)
	c := j.Dropped
	n.net.CloseConnsFrom(c.Leader)
	by := strings.Join(agreed, ", ")
	n.log.Warn("dropping the leader, so that another is elected",
		"leader", c.Leader, "term", c.Term, "reason", c.Why, "agreed", by,
		"error", cmp.Or(j.LastProbeError(), proposal.ErrNoResponse))
	n.recordEvent(events.LeaderDropped, c.Leader+" is dropped as leader by "+by+": "+c.Why)
}

// acceptDroppedLeaderAgain undoes dropLeader.
func (n *Node) acceptDroppedLeaderAgain(j *health.LeaderJudge, why string) {
	n.log.Info("listening to the dropped leader again", "leader", j.Dropped.Leader, "reason", why)
	j.EndDrop()
	n.facts.findings.Set(j.Findings)
}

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
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/events"
)

// A node gives its health.Judge the facts, and takes the steps that the judge asks for.

// reign returns the leader that this node follows. Its Leader is "" if there is none.
func (n *Node) reign() health.Reign {
	r := n.raft.Load()
	if r == nil {
		return health.Reign{}
	}
	_, id := r.LeaderWithID()
	if string(id) == n.cfg.NodeID {
		return health.Reign{}
	}
	return health.Reign{Leader: string(id), Term: r.CurrentTerm()}
}

// failureOf says how a probe has failed.
func failureOf(cause error) health.Failure {
	switch {
	case errors.Is(cause, transport.ErrNotSent):
		return health.NoConnection
	case errors.Is(cause, errOverloaded):
		return health.Overloaded
	case errors.Is(cause, errNotReady), errors.Is(cause, errNotLeader):
		return health.Refused
	}
	return health.NoResponse
}

// judgeLeader drops a leader that serves no majority, and ends a drop that is of no more use.
func (n *Node) judgeLeader(ctx context.Context, j *health.Judge, passed time.Duration) {
	now, proof := n.reign(), n.progressWatch.proof.Load()
	heard, _ := n.peers.last(now.Leader)
	step, why := j.Weigh(health.Look{
		Now: time.Now(), Passed: passed, Follows: now, Leads: n.isLeader(), Proof: proof,
		Busy: max(n.syncs.running(), n.applies.running()), ElectionTimeout: n.cfg.electionTimeout(),
		LeaderIndex: heard.pong.GetAppliedIndex(), SharesBacklog: n.sharesBacklog(heard.pong),
	})
	n.facts.findings.post(j.Findings)
	switch {
	case step == health.Ask && n.canElect():
		agreed, majority := n.askVoters(ctx, now, func(v *peerpb.Verdict) bool { return v.Complains })
		if majority && j.Complaint != nil && n.progressWatch.proof.Load() == proof && n.reign() == now {
			n.drop(j, agreed)
		}
	case step == health.Review:
		_, majority := n.askVoters(ctx, j.Dropped.Reign, func(v *peerpb.Verdict) bool { return v.DoesWithout })
		if !majority || !n.canElect() {
			n.listenAgain(j, "there is no majority without it")
		}
	case step == health.ListenAgain:
		n.listenAgain(j, why)
	}
}

// sharesBacklog reports whether a leader that has sent p must still apply earlier entries
// before it may decide, and this node would have to as well.
func (n *Node) sharesBacklog(p *peerpb.Pong) bool {
	return p.GetLogTimeUs() == 0 && n.fsm.index() < n.raft.Load().CommitIndex()
}

// canElect reports whether this node could be part of a majority without its leader.
func (n *Node) canElect() bool { return !n.leaving.Load() && n.view().CanElect() }

// askVoters asks the voters beside the accused leader about it. It returns those that agree,
// with this node, and whether they are a majority of all voters. A node of a release that does
// not know the question refuses it, and so does not agree.
func (n *Node) askVoters(ctx context.Context, accused health.Reign, agrees func(*peerpb.Verdict) bool) (agreed []string, majority bool) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	servers := n.servers()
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
		if len(agreed) >= health.Majority(voters(servers)) {
			majority = true
			cancel()
		}
	}
	slices.Sort(agreed)
	return agreed, majority
}

// verdict answers a voter that asks about a leader.
func (n *Node) verdict(a *peerpb.Accuse) *peerpb.Response {
	accused, v := health.Reign{Leader: a.Leader, Term: a.Term}, &peerpb.Verdict{}
	follows := n.reign() == accused
	if follows {
		n.progressWatch.doubt()
	}
	if n.canElect() {
		v.Complains = n.facts.findings.get().Accuses(accused)
		v.DoesWithout = v.Complains || !follows
	}
	return &peerpb.Response{Body: &peerpb.Response_Verdict{Verdict: v}}
}

// drop stops listening to a leader.
func (n *Node) drop(j *health.Judge, agreed []string) {
	j.Drop()
	n.facts.findings.post(j.Findings)
	c := j.Dropped
	n.net.HangUp(c.Leader)
	by := strings.Join(agreed, ", ")
	n.log.Warn("dropping the leader, so that another is elected", "leader", c.Leader, "term", c.Term, "reason", c.Why, "agreed", by, "error", cmp.Or(j.Cause(), errNoAnswer))
	n.see(events.LeaderDropped, c.Leader+" is dropped as leader by "+by+": "+c.Why)
}

// listenAgain ends the drop.
func (n *Node) listenAgain(j *health.Judge, why string) {
	n.log.Info("listening to the dropped leader again", "leader", j.Dropped.Leader, "reason", why)
	j.Listen()
	n.facts.findings.post(j.Findings)
}

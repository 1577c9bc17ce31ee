package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/events"
)

// The followers judge the leader, because a sick node cannot be trusted to notice its own
// sickness. A follower whose probes keep failing has a complaint, and asks the other voters
// for theirs. If a majority has one, each of them drops the leader: it refuses that node's
// raft connections for a while. To raft this is a partition, so it is safe.

const (
	// basePatience and two election timeouts are how long probes fail before a complaint.
	basePatience = 2 * time.Second
	// busyPatience is the same for a leader that goes on applying entries.
	busyPatience = 2 * defaultBudget
	// Each drop that has not helped doubles the patience, so many times at most.
	maxDoublings = 5
	forgetDrops  = 10 * time.Minute
	// slowHere is how long a sync or an entry takes on a node that is no better than its leader.
	slowHere = time.Second
	// dropFor is how long a drop lasts at most. It allows for an election on slow disks.
	dropFor = 15 * time.Second
)

// reign is a leader in one term.
type reign struct {
	leader string
	term   uint64
}

// complaint says what a follower has against a leader.
type complaint struct {
	reign
	why string
	at  time.Time
}

// judge holds what this node has found about its leader. Only watchWrites changes it.
type judge struct {
	complaint atomic.Pointer[complaint] // against the present leader; nil: none
	dropped   atomic.Pointer[complaint] // the drop that is in force; nil: none
	lastDrop  atomic.Pointer[complaint]

	evidence
	proof     uint64 // progressWatch.proof at the last look
	led       bool   // this node led at the last look
	doublings int    // drops since another leader last decided a call
}

// evidence is about the probes that were sent to a leader since the last decided call.
type evidence struct {
	reign
	probed  bool
	refused bool          // it has refused a probe
	cause   error         // of the last probe that failed
	index   uint64        // the leader's applied index
	failing time.Duration // since the first probe
	still   time.Duration // since index last rose
}

// reign returns the leader that this node follows. Its leader is "" if there is none.
func (n *Node) reign() reign {
	r := n.raft.Load()
	if r == nil {
		return reign{}
	}
	_, id := r.LeaderWithID()
	if string(id) == n.cfg.NodeID {
		return reign{}
	}
	return reign{string(id), r.CurrentTerm()}
}

// probing notes that a probe is being sent to a leader.
func (j *judge) probing(to reign) {
	if to.leader != "" && to == j.reign {
		j.probed = true
	}
}

// failed notes why a probe has failed.
func (j *judge) failed(to reign, cause error) {
	if to != j.reign || !j.probed {
		return
	}
	j.cause = cause
	j.refused = j.refused || errors.Is(cause, errOverloaded)
}

// weigh brings the evidence up to date after some time has passed. index is the leader's
// applied index. It returns why the leader should be dropped, or "".
func (e *evidence) weigh(passed time.Duration, index uint64, patience time.Duration) string {
	rose := index > e.index
	e.index = index
	if !e.probed {
		return ""
	}
	e.failing += passed
	e.still += passed
	if rose {
		e.still = 0
	}
	if rose && e.refused {
		e.failing, e.refused = 0, false
	}
	if e.still < patience && e.failing < max(busyPatience, patience) {
		return ""
	}
	how := "does not respond"
	switch {
	case errors.Is(e.cause, errNotSent):
		how = "accepts no connection"
	case errors.Is(e.cause, errOverloaded), errors.Is(e.cause, errNotReady), errors.Is(e.cause, errNotLeader):
		how = "refuses calls"
	}
	return fmt.Sprintf("it %s, and has decided no call for %v", how, e.failing.Round(time.Second))
}

// judgeLeader drops a leader that serves no majority, and ends a drop that is of no more use.
func (n *Node) judgeLeader(ctx context.Context, passed time.Duration) {
	j := &n.judge
	now, proof := n.reign(), n.progressWatch.proof.Load()
	served := proof != j.proof
	j.proof = proof
	// A leader's own entries do not show that it serves the others.
	leads, last := n.isLeader(), j.lastDrop.Load()
	if served && !leads && !j.led || last != nil && time.Since(last.at) > forgetDrops {
		j.doublings = 0
	}
	j.led = leads
	slow := max(n.syncs.running(), n.applies.running()) > slowHere
	if served || slow || now != j.reign {
		j.evidence = evidence{reign: now}
	}
	heard, _ := n.peers.last(now.leader)
	if heard.pong.GetAppliedIndex() > j.index && n.sharesBacklog(heard.pong) {
		j.failing = 0
	}
	patience := (basePatience + 2*n.cfg.electionTimeout()) << j.doublings
	why := j.weigh(passed, heard.pong.GetAppliedIndex(), patience)
	var own *complaint
	if why != "" {
		own = &complaint{now, why, time.Now()}
	}
	j.complaint.Store(own)

	switch dropped := j.dropped.Load(); {
	case dropped != nil:
		n.reviewDrop(ctx, dropped, served && now != dropped.reign)
	case j.failing >= overdueAfter && n.canElect():
		// Asking makes the others probe, so that their complaints are ready with this one.
		agreed, majority := n.askVoters(ctx, now, func(v *peerpb.Verdict) bool { return v.Complains })
		if majority && own != nil && n.progressWatch.proof.Load() == proof && n.reign() == now {
			n.drop(own, agreed)
		}
	}
}

// sharesBacklog reports whether a leader that has sent p must still apply earlier entries
// before it may decide, and this node would have to as well.
func (n *Node) sharesBacklog(p *peerpb.Pong) bool {
	return p.GetLogTimeUs() == 0 && n.fsm.index() < n.raft.Load().CommitIndex()
}

// canElect reports whether this node could be part of a majority without its leader.
func (n *Node) canElect() bool {
	servers := n.servers()
	i := serverIndex(servers, n.cfg.NodeID)
	return i >= 0 && servers[i].Suffrage == raft.Voter && !n.isHalted() && !n.leaving.Load() && n.diskRoom()
}

// askVoters asks the voters beside the accused leader about it. It returns those that agree,
// with this node, and whether they are a majority of all voters. A node of a release that does
// not know the question refuses it, and so does not agree.
func (n *Node) askVoters(ctx context.Context, accused reign, agrees func(*peerpb.Verdict) bool) (agreed []string, majority bool) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	servers := n.servers()
	asked := slices.DeleteFunc(n.otherVoters(servers), func(s raft.Server) bool { return string(s.ID) == accused.leader })
	request := &peerpb.Request{Body: &peerpb.Request_Accuse{Accuse: &peerpb.Accuse{Leader: accused.leader, Term: accused.term}}}
	replies := make(chan string, len(asked))
	for _, s := range asked {
		go func() {
			resp, _ := n.net.call(ctx, string(s.Address), request)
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
		if len(agreed) > voters(servers)/2 {
			majority = true
			cancel()
		}
	}
	slices.Sort(agreed)
	return agreed, majority
}

// verdict answers a voter that asks about a leader.
func (n *Node) verdict(a *peerpb.Accuse) *peerpb.Response {
	accused, v := reign{a.Leader, a.Term}, &peerpb.Verdict{}
	follows := n.reign() == accused
	if follows {
		n.progressWatch.doubt()
	}
	if n.canElect() {
		for _, c := range []*complaint{n.judge.complaint.Load(), n.judge.dropped.Load()} {
			v.Complains = v.Complains || c != nil && c.reign == accused
		}
		v.DoesWithout = v.Complains || !follows
	}
	return &peerpb.Response{Body: &peerpb.Response_Verdict{Verdict: v}}
}

// drop stops listening to a leader.
func (n *Node) drop(c *complaint, agreed []string) {
	j := &n.judge
	j.dropped.Store(c)
	j.lastDrop.Store(c)
	j.doublings = min(j.doublings+1, maxDoublings)
	n.net.hangUp(c.leader)
	by := strings.Join(agreed, ", ")
	n.log.Warn("dropping the leader, so that another is elected", "leader", c.leader, "term", c.term, "reason", c.why, "agreed", by, "error", cmp.Or(j.cause, errNoAnswer))
	n.see(events.LeaderDropped, c.leader+" is dropped as leader by "+by+": "+c.why)
}

// reviewDrop listens to the dropped node again if another leader serves, if the time is over,
// or if no majority is left without it.
func (n *Node) reviewDrop(ctx context.Context, c *complaint, replaced bool) {
	var why string
	switch {
	case replaced:
		why = "another leader decides calls"
	case time.Since(c.at) > dropFor:
		why = "no other leader has decided a call in time"
	default:
		_, majority := n.askVoters(ctx, c.reign, func(v *peerpb.Verdict) bool { return v.DoesWithout })
		if majority && n.canElect() {
			return
		}
		why = "there is no majority without it"
	}
	n.judge.dropped.Store(nil)
	n.log.Info("listening to the dropped leader again", "leader", c.leader, "reason", why)
}

// refuses returns why this node accepts no raft connection of the node id, or "".
func (j *judge) refuses(id string) string {
	if j == nil {
		return ""
	}
	c := j.dropped.Load()
	if c == nil || c.leader != id {
		return ""
	}
	return id + " was dropped as leader: " + c.why
}

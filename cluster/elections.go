package cluster

import (
	"context"
	"time"
)

// raft starts an election's timer before it stores term and vote, which takes up to twelve
// syncs in a row. So disks that are fast enough to serve can be too slow to elect. Each failed
// election doubles the election timeout, and a stable leader halves it again.
//
// Only a term without a leader counts as a failed election. A node that is cut off loses its
// pre-votes, begins no term, and so keeps the usual timeout. The heartbeat timeout and the
// leader's lease never change, and lease time depends on none of them (leaseClock).

const (
	maxElectionSteps = 3 // enough for the slowest syncs under which a leader keeps its lease
	stableFor        = 10 * time.Second
)

// electionPace says how often the election timeout is doubled.
type electionPace struct {
	steps int
	term  uint64
	open  bool      // term is an election that has neither succeeded nor been counted as failed
	since time.Time // the start of the term, or of the time under a leader that counts next
}

// observe takes the present term, and whether it has a leader. usual is the configured timeout.
func (p *electionPace) observe(now time.Time, term uint64, led bool, usual time.Duration) {
	newTerm := term != p.term
	failed := p.open && !led && (newTerm || now.Sub(p.since) >= usual<<p.steps)
	if failed {
		p.steps = min(p.steps+1, maxElectionSteps)
	}
	p.term, p.open = term, !led && (newTerm || p.open && !failed)
	switch {
	case newTerm || !led && !p.open:
		p.since = now
	case led && now.Sub(p.since) >= stableFor:
		p.steps, p.since = max(p.steps-1, 0), now
	}
}

// paceElections keeps raft's election timeout at what the disks need.
func (n *Node) paceElections(ctx context.Context) {
	r, usual := n.raft.Load(), n.cfg.electionTimeout()
	pace := electionPace{term: r.CurrentTerm()}
	for {
		leader, _, changed := n.leader.current()
		steps := pace.steps
		pace.observe(time.Now(), r.CurrentTerm(), leader != "", usual)
		if pace.steps != steps {
			n.setElectionTimeout(usual << pace.steps)
		}
		every := time.Second
		if leader == "" {
			every = pulseEvery
		}
		if !n.pause(ctx, untilBeat(every), changed) {
			return
		}
	}
}

func (n *Node) setElectionTimeout(timeout time.Duration) {
	r := n.raft.Load()
	c := r.ReloadableConfig()
	was := c.ElectionTimeout
	c.ElectionTimeout = timeout
	switch err := r.ReloadConfig(c); {
	case err != nil:
		n.log.Error("the election timeout cannot be changed", "error", err)
	case timeout > was:
		n.log.Warn("an election has failed: raising the election timeout", "timeout", timeout)
	default:
		n.log.Info("the leader is stable: lowering the election timeout", "timeout", timeout)
	}
}

// electionTimeout returns the election timeout that is in force.
func (n *Node) electionTimeout() time.Duration {
	return n.raft.Load().ReloadableConfig().ElectionTimeout
}

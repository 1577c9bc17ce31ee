package cluster

import (
	"context"
	"time"

	"github.com/onced/onced/internal/sleep"
)

// raft starts an election's timer before it stores term and vote, which takes up to twelve
// syncs in a row. So disks that are fast enough to serve can be too slow to elect. Each failed
// election doubles the election timeout, and a stable leader halves it again.
//
// Only a term without a leader counts as a failed election. A node that is cut off loses its
// pre-votes, begins no term, and so keeps the usual timeout. The heartbeat timeout and the
// leader's lease never change, and lease time depends on none of them (clock.Lease).

const (
	maxElectionDoublings = 3 // enough for the slowest syncs under which a leader keeps its lease
	leaderStableAfter    = 10 * time.Second
)

// electionTimeoutBackoff counts how many times the election timeout is doubled.
type electionTimeoutBackoff struct {
	doublings int
	term      uint64
	undecided bool      // term is an election that has neither succeeded nor been counted as failed
	since     time.Time // the start of the term, or of the time under a leader that counts next
}

// observeTerm takes the present term, and whether it has a leader. usual is the configured timeout.
func (b *electionTimeoutBackoff) observeTerm(now time.Time, term uint64, led bool, usual time.Duration) {
	newTerm := term != b.term
	failed := b.undecided && !led && (newTerm || now.Sub(b.since) >= usual<<b.doublings)
	if failed {
		b.doublings = min(b.doublings+1, maxElectionDoublings)
	}
	b.term, b.undecided = term, !led && (newTerm || b.undecided && !failed)
	switch {
	case newTerm || !led && !b.undecided:
		b.since = now
	case led && now.Sub(b.since) >= leaderStableAfter:
		b.doublings, b.since = max(b.doublings-1, 0), now
	}
}

// adaptElectionTimeout keeps raft's election timeout at what the disks need.
func (n *Node) adaptElectionTimeout(ctx context.Context) {
	r, usual := n.raft.Load(), n.cfg.electionTimeout()
	backoff := electionTimeoutBackoff{term: r.CurrentTerm()}
	for {
		leader, _, changed := n.leader.current()
		doublings := backoff.doublings
		backoff.observeTerm(time.Now(), r.CurrentTerm(), leader != "", usual)
		if backoff.doublings != doublings {
			n.setElectionTimeout(usual << backoff.doublings)
		}
		every := time.Second
		if leader == "" {
			every = sleep.FastTick
		}
		if !n.sleepOrUntilLeaderChange(ctx, sleep.TimeToBoundary(every), changed) {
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

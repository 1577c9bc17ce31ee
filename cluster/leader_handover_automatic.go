package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/internal/sleep"
)

const handoverCheckEvery = 500 * time.Millisecond

// runHealthBasedHandover hands over leadership when another node has a better rank. Nowhere else does a
// leader hand over because of its health.
func (n *Node) runHealthBasedHandover(ctx context.Context) {
	var fitness health.HandoverTracker
	for !sleep.UntilBoundary(ctx, handoverCheckEvery) {
		if fitness.Observe(n.healthView(), n.checkIsEstablishedLeader() == nil, handoverCheckEvery) &&
			n.hasHandoverCandidate(ctx, fitness.BetterSuccessors) {
			n.handOverToHealthierNode(ctx, fitness.BetterSuccessors)
			fitness.RecordHandoverAttempt()
		}
	}
}

// hasHandoverCandidate reports whether choose finds a successor, also after the successors were pinged
// again. Their last pongs may be two seconds old.
func (n *Node) hasHandoverCandidate(ctx context.Context, choose nextLeaderChooser) bool {
	var asked sync.WaitGroup
	for _, s := range n.serversInHandoverRanking(choose(n.healthViewForTransfer())) {
		asked.Go(func() { n.peers.ping(ctx, s) })
	}
	asked.Wait()
	return len(choose(n.healthViewForTransfer())) > 0
}

func (n *Node) handOverToHealthierNode(ctx context.Context, choose nextLeaderChooser) {
	step, cancel := context.WithTimeout(ctx, memberStepTimeout)
	defer cancel()
	if err := n.transferLeadership(step, choose); err != nil && ctx.Err() == nil {
		n.log.Warn("leadership could not be handed to a healthier node", "error", err)
	}
}

// handOverBeforeShutdown transfers leadership before a stop, so that nobody waits for an election. It
// gives up when ctx ends, when no node can take over, or after three tries.
func (n *Node) handOverBeforeShutdown(ctx context.Context) {
	anyVoter := newNextLeaderChooser(func(health.Member) bool { return true }) // a drained node is better than none
	for range 3 {
		if len(anyVoter(n.healthView())) == 0 || !n.isLeader() || ctx.Err() != nil {
			return
		}
		err := n.transferLeadership(ctx, anyVoter)
		if err == nil {
			return
		}
		n.log.Warn("leadership could not be handed over", "error", err)
		_ = sleep.For(ctx, 50*time.Millisecond)
	}
}

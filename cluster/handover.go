package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/onced/onced/cluster/internal/health"
)

const fitnessEvery = 500 * time.Millisecond

// watchFitness hands over leadership when another node has a better rank. It is the only place
// where a leader gives way because of its health.
func (n *Node) watchFitness(ctx context.Context) {
	var fitness health.Fitness
	for !beat(ctx, fitnessEvery) {
		if fitness.Observe(n.view(), n.leads() == nil, fitnessEvery) && n.hasSuccessor(ctx, fitness.Better) {
			n.giveWay(ctx, fitness.Better)
			fitness.Tried()
		}
	}
}

// hasSuccessor reports whether choose finds a successor, also after the successors were pinged
// again. Their last pongs may be two seconds old.
func (n *Node) hasSuccessor(ctx context.Context, choose chooser) bool {
	var asked sync.WaitGroup
	for _, s := range n.serversIn(choose(n.viewForTransfer())) {
		asked.Go(func() { n.peers.ping(ctx, s) })
	}
	asked.Wait()
	return len(choose(n.viewForTransfer())) > 0
}

func (n *Node) giveWay(ctx context.Context, choose chooser) {
	step, cancel := context.WithTimeout(ctx, memberStep)
	defer cancel()
	if err := n.transferTo(step, choose); err != nil && ctx.Err() == nil {
		n.log.Warn("leadership could not be handed to a healthier node", "error", err)
	}
}

// handOver transfers leadership before a stop, so that nobody waits for an election. It
// gives up when ctx ends, when no node can take over, or after three tries.
func (n *Node) handOver(ctx context.Context) {
	anyVoter := among(func(health.Member) bool { return true }) // a drained node is better than none
	for range 3 {
		if len(anyVoter(n.view())) == 0 || !n.isLeader() || ctx.Err() != nil {
			return
		}
		err := n.transferTo(ctx, anyVoter)
		if err == nil {
			return
		}
		n.log.Warn("leadership could not be handed over", "error", err)
		sleep(ctx, 50*time.Millisecond)
	}
}

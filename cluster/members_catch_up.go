package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/sleep"
)

// Whether a node can confirm a write. A number of entries is no measure of that: forty large
// ones may take longer than a million small ones. So a node has caught up if it gets
// what the leader has within a short time.

const (
	catchUpWithin = time.Second
	behindAfter   = 5 * time.Second // a node that was ready and needs longer is no longer ready
)

// minOfAppliedAndLogIndex returns up to which index the node that sent p has both state and log. After a
// snapshot the state is ahead, and the node confirms nothing until its log is there, too.
func minOfAppliedAndLogIndex(p *peerpb.Pong) uint64 {
	if p.LogIndex == 0 {
		return p.AppliedIndex
	}
	return min(p.AppliedIndex, p.LogIndex)
}

// updateOwnCatchUpState updates whether this node has caught up or fallen behind. index is what the leader
// has just applied.
func (p *peerMonitor) updateOwnCatchUpState(index uint64) {
	n := p.node
	r := n.raft.Load()
	if r == nil {
		return
	}
	held := min(n.fsm.Index(), r.LastIndex())
	p.mu.Lock()
	defer p.mu.Unlock()
	target, took := n.catchUpTarget.Load(), time.Since(p.targetAt)
	if held < target {
		if took > behindAfter {
			n.behind.Store(true)
		}
		return
	}
	if held >= index || target > 0 && took <= catchUpWithin {
		n.caughtUp.Store(true)
		n.behind.Store(false)
	}
	n.catchUpTarget.Store(index)
	p.targetAt = time.Now()
}

// isCaughtUp reports whether this node has caught up, and has not fallen behind since.
func (n *Node) isCaughtUp() bool { return n.caughtUp.Load() && !n.behind.Load() }

// waitForPeerIndex reports whether a node has index, or gets it within a short time. It returns
// the node's last reply, or nil.
func (p *peerMonitor) waitForPeerIndex(ctx context.Context, s raft.Server, index uint64) (pong *peerpb.Pong, ok bool) {
	began := time.Now()
	for pause := time.Millisecond; ; pause = min(2*pause, fastPingEvery) {
		last := time.Since(began) > catchUpWithin
		if string(s.ID) == p.node.cfg.NodeID {
			pong = p.node.newPong()
		} else if pong, ok = p.ping(ctx, s); !ok {
			return nil, false
		}
		if ok = minOfAppliedAndLogIndex(pong) >= index; ok || last || sleep.For(ctx, pause) != nil {
			return pong, ok
		}
	}
}

// findLaggingNodes reports for each server whether it runs and has sent a pong, but does not reach
// the index newest within a short time.
func (p *peerMonitor) findLaggingNodes(ctx context.Context, servers []raft.Server, pongs []*peerpb.Pong, newest uint64) []bool {
	late := make([]bool, len(servers))
	var asked sync.WaitGroup
	for i, s := range servers {
		if pong := pongs[i]; pong != nil && pong.Votes() && minOfAppliedAndLogIndex(pong) < newest {
			asked.Go(func() {
				_, ok := p.waitForPeerIndex(ctx, s, newest)
				late[i] = !ok
			})
		}
	}
	asked.Wait()
	return late
}

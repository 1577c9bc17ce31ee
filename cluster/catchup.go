package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
)

// Whether a node can confirm a write. A number of entries does not tell: forty large
// ones may take longer than a million small ones. So a node has caught up if it gets
// what the leader has within a short time.

const (
	catchUpWithin = time.Second
	behindAfter   = 5 * time.Second // a node that was ready and needs longer is no longer ready
)

// heldBy returns up to which index the node that sent p has both state and log. After a
// snapshot the state is ahead, and the node confirms nothing until its log is there, too.
func heldBy(p *peerpb.Pong) uint64 {
	if p.LogIndex == 0 {
		return p.AppliedIndex
	}
	return min(p.AppliedIndex, p.LogIndex)
}

// chase compares this node with a leader that has just applied index.
func (p *peerMonitor) chase(index uint64) {
	n := p.node
	r := n.raft.Load()
	if r == nil {
		return
	}
	held := min(n.fsm.index(), r.LastIndex())
	p.mu.Lock()
	defer p.mu.Unlock()
	target, took := n.target.Load(), time.Since(p.targetAt)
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
	n.target.Store(index)
	p.targetAt = time.Now()
}

// keepsUp reports whether this node has caught up, and has not fallen behind since.
func (n *Node) keepsUp() bool { return n.caughtUp.Load() && !n.behind.Load() }

// reaches reports whether a node has index, or gets it within a short time. It returns
// the node's last reply, or nil.
func (p *peerMonitor) reaches(ctx context.Context, s raft.Server, index uint64) (pong *peerpb.Pong, ok bool) {
	began := time.Now()
	for pause := time.Millisecond; ; pause = min(2*pause, pingSoon) {
		last := time.Since(began) > catchUpWithin
		if string(s.ID) == p.node.cfg.NodeID {
			pong = p.node.pong()
		} else if pong, ok = p.ping(ctx, s); !ok {
			return nil, false
		}
		if ok = heldBy(pong) >= index; ok || last || sleep(ctx, pause) {
			return pong, ok
		}
	}
}

// catchingUp reports for each server whether it is a voter that has answered with its pong,
// and does not reach newest.
func (p *peerMonitor) catchingUp(ctx context.Context, servers []raft.Server, pongs []*peerpb.Pong, newest uint64) []bool {
	late := make([]bool, len(servers))
	var asked sync.WaitGroup
	for i, s := range servers {
		if pong := pongs[i]; pong != nil && s.Suffrage == raft.Voter && pong.Votes() && heldBy(pong) < newest {
			asked.Go(func() {
				_, ok := p.reaches(ctx, s, newest)
				late[i] = !ok
			})
		}
	}
	asked.Wait()
	return late
}

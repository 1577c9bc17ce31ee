package cluster

import (
	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/events"
)

// What a node says about its own health.

// checkResponsive is the check that fails while a node is stuck in its disk or its state.
const checkResponsive = "responsive"

// stuck says what this node is stuck in, or returns "". It takes no lock that a disk can hold.
func (n *Node) stuck() string {
	stuck := health.Stuck(n.syncs.running(), n.applies.running())
	if stuck == "" && n.facts.outOfDescriptors.Load() {
		return health.NoDescriptors
	}
	return stuck
}

// whyDropped returns why this node has dropped the node id as leader, if it has not heard of it since.
func (n *Node) whyDropped(id string) string {
	dropped := n.facts.findings.get().LastDrop
	heard, _ := n.peers.last(id)
	if dropped == nil || dropped.Leader != id || !heard.at.Before(dropped.At) {
		return ""
	}
	return dropped.Why
}

// explainDeposal says why this node has lost its leadership, if its own disk is the reason.
func (n *Node) explainDeposal() {
	if !n.net.SilentWithin(n.cfg.electionTimeout()) {
		return
	}
	const why = "its disk did not respond in time"
	n.log.Warn("this node has given up leadership", "reason", why)
	n.see(events.LeaderDropped, n.cfg.NodeID+" has given up leadership: "+why)
}

// stateMark is a state's hash at an index.
type stateMark struct{ index, hash uint64 }

// describeState adds the state and the node's health to a reply. A node that is stuck may hold
// the state's lock, so it repeats what it said last.
func (n *Node) describeState(p *peerpb.Pong) {
	p.Stuck, p.WaitedUs, p.SyncUs = n.stuck(), fsm.Micros(n.progressWatch.waited()), fsm.Micros(n.syncs.median())
	if p.Stuck == "" {
		n.fsm.read(func(m *fsm.Machine) {
			n.lastMark.Store(&stateMark{m.Index(), m.StateHash()})
			if n.leads() == nil {
				p.LogTimeUs = int64(n.clock.estimate(m.Now()))
			}
		})
	}
	if mark := n.lastMark.Load(); mark != nil {
		p.AppliedIndex, p.StateHash = mark.index, mark.hash
	}
}

package cluster

import (
	"github.com/onced/onced/cluster/internal/health"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/events"
)

// What a node says about its own health.

// readyCheckResponsive is the check that fails while a node is stuck in its disk or its state.
const readyCheckResponsive = "responsive"

// describeOwnStall says what this node is stuck in, or returns "". It takes no lock that a disk can hold.
func (n *Node) describeOwnStall() string {
	stuck := health.DescribeStall(n.syncs.elapsed(), n.applies.elapsed())
	if stuck == "" && n.facts.outOfDescriptors.Load() {
		return health.NoDescriptors
	}
	return stuck
}

// whyLeaderWasDropped returns why this node has dropped the node id as leader, if no pong has come from it since.
func (n *Node) whyLeaderWasDropped(id string) string {
	dropped := n.facts.findings.Get().LastDrop
	last, _ := n.peers.lastPong(id)
	if dropped == nil || dropped.Leader != id || !last.at.Before(dropped.At) {
		return ""
	}
	return dropped.Why
}

// reportStepDownIfDiskStalled says why this node has lost its leadership, if its own disk is the reason.
func (n *Node) reportStepDownIfDiskStalled() {
	if !n.net.WasSilencedByDiskWithin(n.cfg.electionTimeout()) {
		return
	}
	const why = "its disk did not respond in time"
	n.log.Warn("this node has given up leadership", "reason", why)
	n.recordEvent(events.LeaderDropped, n.cfg.NodeID+" has given up leadership: "+why)
}

// stateHashAtIndex is a state's hash at an index.
type stateHashAtIndex struct{ index, hash uint64 }

// addHashAndHealthToPong adds the state and the node's health to a reply. A node that is stuck may hold
// the state's lock, so it repeats what it said last.
func (n *Node) addHashAndHealthToPong(p *peerpb.Pong) {
	p.Stuck = n.describeOwnStall()
	p.WaitedUs, p.SyncUs = fsm.Micros(n.writeProgress.pendingDuration()), fsm.Micros(n.syncs.median())
	if p.Stuck == "" {
		n.fsm.Read(func(m *fsm.Machine) {
			n.lastStateHash.Store(&stateHashAtIndex{m.Index(), m.StateHash()})
			if n.checkIsEstablishedLeader() == nil {
				p.LogTimeUs = int64(n.clock.EstimateNow(m.Now()))
			}
		})
	}
	if mark := n.lastStateHash.Load(); mark != nil {
		p.AppliedIndex, p.StateHash = mark.index, mark.hash
	}
}

package cluster

import (
	"fmt"
	"time"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/events"
)

// What is wrong with a node that runs, as far as that is known. Each description follows the
// node's id in a sentence.

// checkResponsive is the check that fails while a node is stuck in its disk or its state.
const checkResponsive = "responsive"

// sickSync is the sync time at which a node can no longer be relied on for a majority: it
// answers heartbeats only between its syncs.
const sickSync = 200 * time.Millisecond

// stuck says what this node is stuck in, or returns "". It takes no lock that a disk can hold.
func (n *Node) stuck() string {
	syncing, applying := n.syncs.running(), n.applies.running()
	switch {
	case syncing >= stalledAfter:
		return fmt.Sprintf("has waited %v for its disk to store a log entry", syncing.Round(time.Second))
	case applying >= stalledAfter:
		return fmt.Sprintf("has been applying one log entry for %v: its disk may not respond", applying.Round(time.Second))
	case n.outOfDescriptors.Load():
		return noDescriptors
	}
	return ""
}

// sicknessOf says what is wrong with the node id, or returns "". p is its reply to a ping, or
// nil. A voter with a sickness cannot make up for the loss of another.
func (n *Node) sicknessOf(id string, p *peerpb.Pong) string {
	if p == nil {
		dropped := n.judge.lastDrop.Load()
		heard, _ := n.peers.last(id)
		if dropped != nil && dropped.leader == id && heard.at.Before(dropped.at) {
			return "was dropped as leader: " + dropped.why
		}
		return heard.pong.GetStuck() // the last that was heard of it
	}
	waited, sync := fsm.Duration(p.WaitedUs), fsm.Duration(p.SyncUs)
	switch {
	case p.Stuck != "":
		return p.Stuck
	case waited >= stalledAfter && n.Leader() != "" && n.progressWatch.waited() < overdueAfter:
		return fmt.Sprintf("has had none of its calls decided for %v: it may not reach the leader", waited.Round(time.Second))
	case sync >= sickSync && n.fasterMajority(sync) != nil:
		return fmt.Sprintf("has a slow disk: a sync takes %v", sync.Round(10*time.Millisecond))
	}
	return ""
}

// explainDeposal says why this node has lost its leadership, if its own disk is the reason.
func (n *Node) explainDeposal() {
	silenced := n.net.silencedAt.Load()
	if silenced == nil || time.Since(*silenced) > n.cfg.electionTimeout() {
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

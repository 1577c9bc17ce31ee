package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/events"
)

// Every write waits for the leader's disk, but only for the faster half of the followers'.
// So a leader whose syncs stay slow hands over, if a majority is clearly faster.

const (
	slowSync      = 100 * time.Millisecond
	clearlyFaster = 4 // times
	slowFor       = 5 * time.Second
)

// fasterMajority returns the voters whose syncs are clearly faster than sync, if they are a
// majority. Otherwise writes would wait for a slow disk under any leader, and it returns nil.
func (n *Node) fasterMajority(sync time.Duration) (faster []raft.Server) {
	servers := n.servers()
	for _, s := range servers {
		theirs := n.syncs.median()
		if string(s.ID) != n.cfg.NodeID {
			h, _ := n.peers.last(string(s.ID))
			if h.pong == nil || h.missed || !votes(h.pong) || h.pong.Stuck != "" {
				continue
			}
			theirs = fsm.Duration(h.pong.SyncUs)
		}
		if s.Suffrage == raft.Voter && theirs > 0 && theirs*clearlyFaster <= sync {
			faster = append(faster, s)
		}
	}
	if len(faster) <= voters(servers)/2 {
		return nil
	}
	return faster
}

// outpacedBy returns the majority that is clearly faster than this node, if its syncs are slow.
func (n *Node) outpacedBy() []raft.Server {
	sync := n.syncs.median()
	if sync < slowSync {
		return nil
	}
	return n.fasterMajority(sync)
}

// watchSyncs hands over leadership when this node has been outpaced for a while.
func (n *Node) watchSyncs(ctx context.Context) {
	var slow time.Duration
	for !beat(ctx, progressEvery) {
		faster := n.outpacedBy()
		slow += progressEvery
		if faster == nil || n.leads() != nil {
			slow = 0
		}
		if slow >= slowFor {
			n.yieldToFaster(ctx, faster)
			slow = 0
		}
	}
}

func (n *Node) yieldToFaster(ctx context.Context, faster []raft.Server) {
	// A node with less room would hand leadership back.
	to := slices.DeleteFunc(n.staying(faster), func(s raft.Server) bool {
		h, _ := n.peers.last(string(s.ID))
		return h.pong.GetRoom() > n.room()
	})
	if len(to) == 0 {
		return
	}
	why := fmt.Sprintf("a sync takes %v on its disk, and a majority is clearly faster", n.syncs.median().Round(10*time.Millisecond))
	n.log.Warn("this node hands over leadership", "reason", why)
	n.see(events.LeaderDropped, n.cfg.NodeID+" hands over leadership: "+why)
	ctx, cancel := context.WithTimeout(ctx, memberStep)
	defer cancel()
	if err := n.transferTo(ctx, to); err != nil {
		n.log.Warn("leadership could not be handed to a node with a faster disk", "error", err)
	}
}

package cluster

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/events"
)

// A node without file descriptors goes on working over the connections that it has, so nobody
// complains. But a node that restarts can never reach it. So it reports that, and does not lead.

const (
	descriptorsEvery = time.Second
	// descriptorLooks is how many looks in a row must find no descriptor.
	descriptorLooks = 3
	noDescriptors   = "has no file descriptors left, and can open no connection"
)

func (n *Node) hasDescriptor() bool {
	if n.cfg.hasDescriptor != nil {
		return n.cfg.hasDescriptor()
	}
	f, err := os.Open(os.DevNull)
	if err == nil {
		_ = f.Close()
	}
	return !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE)
}

// watchDescriptors notes whether this node is out of file descriptors, and then hands over.
func (n *Node) watchDescriptors(ctx context.Context) {
	failed := 0
	for !beat(ctx, descriptorsEvery) {
		failed++
		if n.hasDescriptor() {
			failed = 0
		}
		exhausted := failed >= descriptorLooks
		n.outOfDescriptors.Store(exhausted)
		if failed == descriptorLooks {
			n.log.Error("this node has no file descriptors left: raise its limit of open files, or restart it")
		}
		if exhausted && n.leads() == nil {
			n.yieldForDescriptors(ctx)
		}
	}
}

func (n *Node) yieldForDescriptors(ctx context.Context) {
	var to []raft.Server
	for _, s := range n.responsive(n.staying(n.servers())) {
		h, _ := n.peers.last(string(s.ID))
		if h.pong.GetStuck() == "" && h.pong.GetRoom() <= n.room() { // others would hand it back
			to = append(to, s)
		}
	}
	if len(to) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, memberStep)
	defer cancel()
	if err := n.transferTo(ctx, to); err != nil {
		n.log.Warn("leadership could not be handed to a node with file descriptors", "error", err)
		return
	}
	n.see(events.LeaderDropped, n.cfg.NodeID+" has handed over leadership: it "+noDescriptors)
}

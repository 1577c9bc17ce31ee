package cluster

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"
)

// A node without file descriptors goes on working over the connections that it has, so nobody
// complains. But a node that restarts can never reach it. So it reports that, and does not lead.

const (
	descriptorsEvery = time.Second
	// descriptorLooks is how many looks in a row must find no descriptor.
	descriptorLooks = 3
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

// watchDescriptors notes whether this node is out of file descriptors.
func (n *Node) watchDescriptors(ctx context.Context) {
	failed := 0
	for !beat(ctx, descriptorsEvery) {
		failed++
		if n.hasDescriptor() {
			failed = 0
		}
		n.facts.outOfDescriptors.Store(failed >= descriptorLooks)
		if failed == descriptorLooks {
			n.log.Error("this node has no file descriptors left: raise its limit of open files, or restart it")
		}
	}
}

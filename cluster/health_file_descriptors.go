package cluster

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"

	"github.com/onced/onced/internal/sleep"
)

// A node without file descriptors goes on working over the connections that it has, so nobody
// complains. But a node that restarts can never reach it. So it reports that, and does not lead.

const (
	descriptorsEvery = time.Second
	// descriptorFailuresInARow is how many checks in a row must find no descriptor.
	descriptorFailuresInARow = 3
)

func (n *Node) hasFreeFileDescriptor() bool {
	if n.cfg.hasDescriptor != nil {
		return n.cfg.hasDescriptor()
	}
	f, err := os.Open(os.DevNull)
	if err == nil {
		_ = f.Close()
	}
	return !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE)
}

// watchFileDescriptors records whether this node is out of file descriptors.
func (n *Node) watchFileDescriptors(ctx context.Context) {
	failed := 0
	for !sleep.UntilBoundary(ctx, descriptorsEvery) {
		failed++
		if n.hasFreeFileDescriptor() {
			failed = 0
		}
		n.facts.outOfDescriptors.Store(failed >= descriptorFailuresInARow)
		if failed == descriptorFailuresInARow {
			n.log.Error("this node has no file descriptors left: raise its limit of open files, or restart it")
		}
	}
}

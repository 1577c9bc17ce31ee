package server

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/draining"
)

// The time limits of a stop. First the node announces it, and serves on for the drain
// delay. Then calls in progress get drainTimeout to end by themselves. After that they are
// cancelled, and get cancelTimeout to respond with 503. Handing over leadership gets
// handOverTimeout. With the usual delay a stop takes well under 10 s, which is how long
// process managers commonly wait.
const (
	drainTimeout    = 3 * time.Second
	cancelTimeout   = time.Second
	handOverTimeout = 3 * time.Second
	// stopTimeout ends a stop that hangs, as in a disk. The data is safe, as after a crash.
	stopTimeout = time.Minute
)

var errStopHangs = &cluster.HaltError{ExitCode: cluster.ExitStalled, Err: fmt.Errorf(
	"the node has not stopped within %v, and its disk may not respond; nothing that it has confirmed is lost", stopTimeout)}

// stop shuts the instance down gracefully.
func (i *Instance) stop(delay time.Duration, halted <-chan *cluster.HaltError, logger *slog.Logger) error {
	logger.Info("stopping: not ready from now on, serving for the drain delay", "delay", delay)
	hangs := time.After(delay + stopTimeout)
	drained := make(chan struct{})
	go func() { defer close(drained); i.announceShutdownAndWait(delay) }()
	select {
	case <-drained:
	case <-hangs:
		return errStopHangs
	case e := <-halted:
		return e
	}

	logger.Info("stopping: no new calls, handing over")
	closed := make(chan error, 1)
	go func() { closed <- i.Close(handOverTimeout) }()
	select {
	case err := <-closed:
		if err != nil {
			return fmt.Errorf("stopped, but not cleanly: %v", err)
		}
	case <-hangs:
		return errStopHangs
	case e := <-halted: // for example, the state cannot be written: then Close never returns
		return e
	}

	logger.Info("stopped")
	return nil
}

// announceShutdownAndWait announces that the node will stop, and serves on for delay. It does not wait if
// the node was not ready, because then nobody uses it. It returns early if the API
// fails.
func (i *Instance) announceShutdownAndWait(delay time.Duration) {
	ready := i.whyNotReady() == ""
	i.drainable.beginDrain(delay)
	if !ready || delay <= 0 {
		return
	}
	t := time.NewTimer(delay)
	defer t.Stop()
	select {
	case <-t.C:
	case <-i.serveErr:
	}
}

// Close stops accepting calls, lets those in progress end, hands over leadership for at
// most handOver, and closes the node.
func (i *Instance) Close(handOver time.Duration) error {
	drain, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if i.server.Shutdown(drain) != nil {
		i.cancelCalls()
		cutOff, cancel := context.WithTimeout(context.Background(), cancelTimeout)
		defer cancel()
		if i.server.Shutdown(cutOff) != nil {
			_ = i.server.Close()
		}
	}
	i.cancelCalls()
	return closeNode(i.node, handOver)
}

func closeNode(node *cluster.Node, handOver time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), handOver)
	defer cancel()
	return node.Close(ctx)
}

// drainableNode lets a node announce that it will stop. After beginDrain, /readyz returns 503 and
// responses close their connections, but calls are served as before. When the node
// stops accepting, load balancers and clients that check /readyz already use other
// nodes, so nobody meets a closed port.
type drainableNode struct {
	*cluster.Node
	connections draining.Connections
}

func (d *drainableNode) beginDrain(delay time.Duration) {
	d.connections.Begin(delay)
	d.Node.Drain()
}

package server

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/draining"
	"github.com/onced/onced/httpapi"
)

// The time limits of a stop. First the node announces it, and serves on for the drain
// delay. Then calls in progress get drainTime to end by themselves. After that they are
// cancelled, and get cutTime to be answered with 503. Handing over leadership gets
// handOverTime. With the usual delay a stop takes well under 10 s, which is how long
// process managers commonly wait.
const (
	drainTime    = 3 * time.Second
	cutTime      = time.Second
	handOverTime = 3 * time.Second
	// stopTime ends a stop that hangs, as in a disk. The data is safe, as after a crash.
	stopTime = time.Minute
)

var errStopHangs = &cluster.HaltError{ExitCode: cluster.ExitStalled, Err: fmt.Errorf(
	"the node has not stopped within %v, and its disk may not respond; nothing that it has confirmed is lost", stopTime)}

// stop is the graceful stop of a server: leave, then Close.
func (i *Instance) stop(delay time.Duration, halted <-chan *cluster.HaltError, logger *slog.Logger) error {
	logger.Info("stopping: not ready from now on, serving for the drain delay", "delay", delay)
	hangs := time.After(delay + stopTime)
	left := make(chan struct{})
	go func() { defer close(left); i.leave(delay) }()
	select {
	case <-left:
	case <-hangs:
		return errStopHangs
	case e := <-halted:
		return e
	}
	logger.Info("stopping: no new calls, handing over")
	closed := make(chan error, 1)
	go func() { closed <- i.Close(handOverTime) }()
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

// leave announces that the node will stop, and serves on for delay. It does not wait if
// the node was not ready, because then nobody uses it. It returns early if the API
// fails.
func (i *Instance) leave(delay time.Duration) {
	ready := i.notReady() == ""
	i.drain.begin(delay)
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
	drain, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	if i.server.Shutdown(drain) != nil {
		i.cut()
		cutOff, cancel := context.WithTimeout(context.Background(), cutTime)
		defer cancel()
		if i.server.Shutdown(cutOff) != nil {
			_ = i.server.Close()
		}
	}
	i.cut()
	return closeNode(i.node, handOver)
}

func closeNode(node *cluster.Node, handOver time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), handOver)
	defer cancel()
	return node.Close(ctx)
}

// drain lets a node announce that it will stop. After begin, /readyz answers 503 and
// responses close their connections, but calls are served as before. When the node
// stops accepting, load balancers and clients that check /readyz already use other
// nodes, so nobody meets a closed port.
type drain struct {
	*cluster.Node
	connections draining.Connections
}

var _ httpapi.CompleteNode = (*drain)(nil)

func (d *drain) begin(delay time.Duration) {
	d.connections.Begin(delay)
	d.Node.Drain()
}

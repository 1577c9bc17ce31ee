package scenes

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/onced/onced/internal/lab/linkdelay"
	"github.com/onced/onced/internal/localcluster"
)

const (
	roundTrip = 120 * time.Millisecond
	syncDelay = 110 * time.Millisecond
)

// delayCallerTraffic puts a round trip between the callers and each node.
func (tb *testbed) delayCallerTraffic(ctx context.Context) error {
	return tb.delayPort(ctx, "--http-addr", func(m *localcluster.Member) string { return m.HTTP })
}

// delayPeerTraffic puts a round trip between any two nodes.
func (tb *testbed) delayPeerTraffic(ctx context.Context) error {
	return tb.delayPort(ctx, "--peer-addr", func(m *localcluster.Member) string { return m.Peer })
}

// delayPort restarts the nodes so that they listen elsewhere. A slow link takes the address that
// they advertise, so nobody gets around it.
func (tb *testbed) delayPort(ctx context.Context, flag string, advertised func(*localcluster.Member) string) error {
	port, err := localcluster.FreePorts(len(tb.nodes.Members))
	if err != nil {
		return err
	}
	tb.nodes.Kill()
	for i, m := range tb.nodes.Members {
		listener, err := net.Listen("tcp", advertised(m))
		if err != nil {
			return err
		}
		tb.listeners = append(tb.listeners, listener)
		hidden := localcluster.Address(port + i)
		m.Arguments = append(m.Arguments, flag, hidden)
		go serveDelayedLink(listener, hidden, roundTrip)
	}
	return tb.nodes.Start(ctx, tb.nodes.Members...)
}

// slowDisks restarts the nodes under strace, which delays each sync and stops no other call.
func (tb *testbed) slowDisks(ctx context.Context) error {
	strace, err := exec.LookPath("strace")
	if err != nil {
		return fmt.Errorf("slow disks need strace: %w", err)
	}
	const calls = "fsync,fdatasync"
	tracer := []string{
		strace, "--daemonize", "--follow-forks", "--seccomp-bpf", "--output", os.DevNull,
		"--trace", calls, "--inject", fmt.Sprintf("%s:delay_enter=%v", calls, syncDelay),
	}
	tb.nodes.Kill()
	for _, m := range tb.nodes.Members {
		m.Program = slices.Concat(tracer, m.Program)
	}
	return tb.nodes.Start(ctx, tb.nodes.Members...)
}

// serveDelayedLink carries each connection to target, with half a round trip in each direction, until
// the listener is closed.
func serveDelayedLink(listener net.Listener, target string, roundTrip time.Duration) {
	for {
		near, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			time.Sleep(roundTrip) // the handshake of TCP
			far, err := net.Dial("tcp", target)
			if err != nil {
				near.Close()
				return
			}
			go copyWithDelay(near, far, roundTrip/2)
			copyWithDelay(far, near, roundTrip/2)
		}()
	}
}

// copyWithDelay copies bytes, each a delay after it has arrived. At their end it closes to.
func copyWithDelay(to, from net.Conn, delay time.Duration) {
	linkdelay.Copy(to, from, delay)
	to.Close()
}

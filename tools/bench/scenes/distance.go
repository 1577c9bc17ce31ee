package scenes

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

const (
	roundTrip = 120 * time.Millisecond
	syncTakes = 110 * time.Millisecond
)

// moveCallersAway puts a round trip between the callers and each node.
func (s *stage) moveCallersAway(ctx context.Context) error {
	return s.delayPort(ctx, "--http-addr", func(m *localcluster.Member) string { return m.HTTP })
}

// moveNodesApart puts a round trip between any two nodes.
func (s *stage) moveNodesApart(ctx context.Context) error {
	return s.delayPort(ctx, "--peer-addr", func(m *localcluster.Member) string { return m.Peer })
}

// delayPort restarts the nodes so that they listen elsewhere. A slow link takes the address that
// they advertise, so nobody gets around it.
func (s *stage) delayPort(ctx context.Context, flag string, advertised func(*localcluster.Member) string) error {
	port, err := localcluster.FreePorts(len(s.nodes.Members))
	if err != nil {
		return err
	}
	s.nodes.Kill()
	for i, m := range s.nodes.Members {
		listener, err := net.Listen("tcp", advertised(m))
		if err != nil {
			return err
		}
		s.listeners = append(s.listeners, listener)
		hidden := localcluster.Address(port + i)
		m.Arguments = append(m.Arguments, flag, hidden)
		go serveLink(listener, hidden, roundTrip)
	}
	return s.nodes.Start(ctx, s.nodes.Members...)
}

// slowDisks restarts the nodes under strace, which delays each sync and stops no other call.
func (s *stage) slowDisks(ctx context.Context) error {
	strace, err := exec.LookPath("strace")
	if err != nil {
		return fmt.Errorf("slow disks need strace: %w", err)
	}
	const calls = "fsync,fdatasync"
	tracer := []string{
		strace, "--daemonize", "--follow-forks", "--seccomp-bpf", "--output", os.DevNull,
		"--trace", calls, "--inject", fmt.Sprintf("%s:delay_enter=%v", calls, syncTakes),
	}
	s.nodes.Kill()
	for _, m := range s.nodes.Members {
		m.Program = slices.Concat(tracer, m.Program)
	}
	return s.nodes.Start(ctx, s.nodes.Members...)
}

// serveLink carries each connection to target, with half a round trip in each direction, until
// the listener is closed.
func serveLink(listener net.Listener, target string, roundTrip time.Duration) {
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
			go carry(near, far, roundTrip/2)
			carry(far, near, roundTrip/2)
		}()
	}
}

// carry copies bytes, each a delay after it has arrived. At their end it closes to.
func carry(to, from net.Conn, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, 4096)
	go func() {
		defer close(packets)
		buffer := make([]byte, 32<<10)
		for {
			n, err := from.Read(buffer)
			packets <- packet{slices.Clone(buffer[:n]), time.Now().Add(delay)}
			if err != nil {
				return
			}
		}
	}()
	for p := range packets {
		time.Sleep(time.Until(p.due))
		_, _ = to.Write(p.data) // if it fails, the other direction ends too, and closes from
	}
	to.Close()
}

package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/onced/onced/internal/lab/linkdelay"
	"github.com/onced/onced/internal/lab/testio"
)

// pipeLink joins the leader n1 and the follower n2 by pipes, in virtual time.
type pipeLink struct {
	t                *testing.T
	leader, follower *testNode
	unreachable      atomic.Bool // dials fail
}

// withPipeLink runs test in virtual time. The follower responds to raft's calls only once the test lets it.
func withPipeLink(t *testing.T, test func(*testing.T, *pipeLink)) {
	synctest.Test(t, func(t *testing.T) { test(t, newPipeLink(t)) })
}

// acceptRaftCalls lets the follower grant every vote and accept every entry from now on.
func (l *pipeLink) acceptRaftCalls() {
	go acceptAllRaftRPCs(l.follower.net.RaftTransport(), l.t.Context().Done())
}

func newPipeLink(t *testing.T) *pipeLink {
	port := testio.NewPipeListener()
	leader, follower := newNodeOnListener(testio.NewPipeListener(), "n1"), newNodeOnListener(port, "n2")
	l := &pipeLink{t: t, leader: leader, follower: follower}

	leader.cfg.PeerAdvertise, follower.cfg.PeerAdvertise = "n1:1", "n2:1"
	follower.cfg.Dial = func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	leader.cfg.Dial = func(_ context.Context, addr string) (net.Conn, error) {
		if l.unreachable.Load() || addr != follower.addr() {
			return nil, syscall.ECONNREFUSED
		}
		near, far := net.Pipe()
		port.Connect(far)
		return bufferWrites(near), nil
	}

	follower.openNetwork()
	t.Cleanup(follower.net.Close)
	leader.openNetwork()
	t.Cleanup(leader.net.Close)
	return l
}

// bufferedConn takes writes at once, as a socket does.
type bufferedConn struct {
	net.Conn
	buffer *io.PipeWriter
}

func bufferWrites(c net.Conn) net.Conn {
	from, buffer := io.Pipe()
	go linkdelay.Copy(c, from, 0)
	return bufferedConn{c, buffer}
}

func (c bufferedConn) Write(b []byte) (int, error) { return c.buffer.Write(b) }

func (c bufferedConn) Close() error { return errors.Join(c.buffer.Close(), c.Conn.Close()) }

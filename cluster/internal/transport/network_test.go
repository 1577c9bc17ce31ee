package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// At the limit of connections, the oldest connection without a hello is closed. Those
// that have said hello stay.
func TestMembersEvictUnauthenticatedPeersAtConnLimit(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	n2 := nodes[1].net
	n2.connsMu.Lock()
	n2.limit = 2
	n2.connsMu.Unlock()
	open := func() int {
		n2.connsMu.Lock()
		defer n2.connsMu.Unlock()
		return n2.accepted
	}

	var unauthenticated [2]net.Conn
	for i := range unauthenticated {
		c, err := net.Dial("tcp", nodes[1].addr())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		unauthenticated[i] = c
		nodetest.Eventually(t, "the unauthenticated connection is accepted", func() bool { return open() == i+1 })
	}

	dialAsMember := func() (net.Conn, error) {
		c, _, err := nodes[0].net.dialAndExchangeHello(contextWithTestTimeout(t), ConnPeer, nodes[1].addr())
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() { _ = c.Close() })
		return c, nil
	}
	for i, c := range unauthenticated {
		if _, err := dialAsMember(); err != nil {
			t.Errorf("member %d cannot connect while unauthenticated peers fill the connection limit: %v", i+1, err)
		}
		_ = c.SetReadDeadline(time.Now().Add(nodetest.WaitLimit))
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read by unauthenticated peer %d: err = %v, want its connection closed in favour of a member",
				i+1, err)
		}
	}

	if _, err := dialAsMember(); err == nil || open() != 2 {
		t.Errorf("third member at a limit of 2: %d connections are open, err = %v; want 2 and a refusal", open(), err)
	}
}

// A connection without a hello in time is closed. After the hello it may be silent
// for long.
func TestConnectionWithoutATimelyHelloIsClosed(t *testing.T) {
	t.Parallel()
	good := encodeHello(t, ConnPeer, nil)
	for name, c := range map[string]struct {
		say  []byte
		kept bool
	}{
		"nothing":             {nil, false},
		"first byte":          {[]byte{ConnPeer}, false},
		"part of a hello":     {good[:len(good)-2], false},
		"hello":               {good, true},
		"hello to raft":       {encodeHello(t, ConnRaft, nil), true},
		"part of a request":   {append(bytes.Clone(good), 0, 0, 0, 9, 1), false},
		"part of its length":  {append(bytes.Clone(good), 0, 0), true},
		"nothing but a frame": {append(bytes.Clone(good), 0, 0, 0, 0), true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := testio.NewPipeListener()
				node := newNodeOnListener(l, "n2")
				node.openNetwork()
				n := node.net
				defer n.Close()
				n.Serve(echoFenceNumberHandler)

				near, far := net.Pipe()
				l.Connect(far)
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					_, _ = io.Copy(io.Discard, near)
				}()
				if _, err := near.Write(c.say); err != nil {
					t.Error(err)
				}

				time.Sleep(max(handshakeTimeout, bodyTimeout) + time.Minute)
				synctest.Wait()
				select {
				case <-ended:
					if c.kept {
						t.Error("the idle connection was closed, want it kept after a complete hello")
					}
				default:
					if !c.kept {
						t.Error("the connection is still open after the deadline for its hello or request, " +
							"want it closed")
					}
				}
				_ = near.Close()
			})
		})
	}
}

func encodeHello(t testing.TB, kind byte, change func(*peerpb.Hello)) []byte {
	h := &peerpb.Hello{NodeId: "n1"}
	if change != nil {
		change(h)
	}
	b, err := AppendFrame([]byte{kind}, h, MaxHello)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// Garbage on the port neither panics nor leaks goroutines.
func TestGarbageOnThePeerPortCausesNoPanicOrLeak(t *testing.T) { // not parallel: it counts goroutines
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	nodes := newTestNodes(t, 2)
	nodes[1].net.Serve(echoFenceNumberHandler)

	good := slices.Clip(encodeHello(t, ConnPeer, nil)) // so that each append makes a copy
	for i, b := range [][]byte{
		{},
		{0},
		{ConnPeer},
		{ConnRaft},
		[]byte("GET / HTTP/1.1\r\n\r\n"),
		{22, 3, 1, 2, 0, 1, 0},
		{ConnPeer, 0xff, 0xff, 0xff, 0xff},
		{ConnPeer, 0, 0, 0, 3, 0xff, 0xff, 0xff},
		{ConnRaft, 0, 0, 0, 0},
		good, append(good, 0xff, 0xff, 0xff, 0xff), append(good, 0, 0, 0, 2, 0xff, 0xff), append(good, 0, 0, 1, 0, 1, 2),
		encodeHello(t, ConnPeer, func(h *peerpb.Hello) { h.NodeId = "" }),
		append(encodeHello(t, ConnRaft, nil), "garbage to raft"...),
	} {
		c, err := net.Dial("tcp", nodes[1].addr())
		if err != nil {
			t.Fatal(err)
		}
		_, _ = c.Write(b)
		_ = c.(*net.TCPConn).CloseWrite()
		_ = c.SetReadDeadline(time.Now().Add(nodetest.WaitLimit))
		if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("input %d: the connection is still open after garbage, want it closed", i)
		}
		_ = c.Close()
	}

	nodetest.Eventually(t, "all connections that sent garbage are closed", func() bool {
		nodes[1].net.connsMu.Lock()
		defer nodes[1].net.connsMu.Unlock()
		return len(nodes[1].net.conns) == 0
	})
	if _, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(1)); err != nil {
		t.Error(err)
	}

	for _, n := range nodes {
		n.net.Close()
		n.net.Close() // closing twice is harmless
	}
}

// Close ends calls, requests, silent connections and all goroutines.
func TestNetworkCloseEndsCallsAndGoroutines(t *testing.T) { // not parallel: it counts goroutines
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	nodes := newTestNodes(t, 2)
	inside := make(chan struct{})
	nodes[1].net.Serve(func(ctx context.Context, _ string, _ *peerpb.Request) *peerpb.Response {
		close(inside)
		<-ctx.Done()
		return nil
	})
	silent, err := net.Dial("tcp", nodes[1].addr())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	done := make(chan error)
	go func() {
		_, err := nodes[0].net.Call(context.Background(), nodes[1].addr(), numberedFenceRequest(1))
		done <- err
	}()
	nodetest.Receive(t, inside)
	nodes[0].net.Close()
	if err := nodetest.Receive(t, done); err == nil || errors.Is(err, ErrNotSent) {
		t.Errorf("call in flight when the network closes: err = %v, want an error other than ErrNotSent", err)
	}
	nodes[1].net.Close()
}

func TestAcceptLoopEndsQuietlyOnAClosedListener(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
	var log testio.Buffer
	n := &Network{cfg: Config{Listener: l}, ctx: t.Context(), log: slog.New(slog.NewTextHandler(&log, nil))}
	n.acceptLoop()
	if log.String() != "" {
		t.Errorf("the accept loop logged this after its listener was closed, want nothing:\n%s", log.String())
	}
}

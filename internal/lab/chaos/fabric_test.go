package chaos

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/onced/onced/internal/lab/nodetest"
)

// wire connects two nodes through proxies.
type wire struct {
	t        *testing.T
	p        *proxies
	accepted chan net.Conn // at node 2
	there    net.Conn      // node 1's end
	here     net.Conn      // node 2's end
}

func newWire(t *testing.T) *wire {
	t.Helper()
	w := &wire{t: t, accepted: make(chan net.Conn, 4)}
	nodes := []*Node{{ID: "n1"}, {ID: "n2"}}
	for _, n := range nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		n.Peer, n.advertise = l.Addr().String(), "127.0.0.1:0"
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				w.accepted <- c
			}
		}()
	}
	var err error
	if w.p, err = newProxies(nodes); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.p.Close() })
	return w
}

// connect opens a connection from node 1 to node 2 with a hello.
func (w *wire) connect() {
	w.t.Helper()
	c, err := net.Dial("tcp", w.p.listeners[1].Addr().String())
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.Close() })
	body := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), "cluster")
	body = protowire.AppendString(protowire.AppendTag(body, 2, protowire.BytesType), "n1")
	frame := append(binary.BigEndian.AppendUint32([]byte{'R'}, uint32(len(body))), body...)
	if _, err := c.Write(frame); err != nil {
		w.t.Fatal(err)
	}
	w.there = c
	select {
	case w.here = <-w.accepted:
		w.t.Cleanup(func() { w.here.Close() })
		hello := make([]byte, len(frame))
		if _, err := io.ReadFull(w.here, hello); err != nil || string(hello) != string(frame) {
			w.t.Fatalf("hello through the proxy = %q, error = %v; want %q", hello, err, frame)
		}
	case <-time.After(nodetest.Limit):
		w.t.Fatal("no connection came through")
	}
}

// arrives reports whether a byte gets from one end to the other in time.
func arrives(t *testing.T, from, to net.Conn, within time.Duration) bool {
	t.Helper()
	if _, err := from.Write([]byte("x")); err != nil {
		return false
	}
	_ = to.SetReadDeadline(time.Now().Add(within))
	_, err := to.Read(make([]byte, 1))
	return err == nil
}

// short is how long a cut link must carry nothing.
const short = 100 * time.Millisecond

// TestACutLinkCarriesNothing cuts each direction alone. The data is counted, and is
// delivered when the cut ends, as with TCP.
func TestACutLinkCarriesNothing(t *testing.T) {
	t.Parallel()
	w := newWire(t)
	w.connect()
	if !arrives(t, w.there, w.here, nodetest.Limit) || !arrives(t, w.here, w.there, nodetest.Limit) {
		t.Fatal("nothing gets through an open link")
	}
	if err := w.p.Cut(0, 1); err != nil {
		t.Fatal(err)
	}
	if arrives(t, w.there, w.here, short) {
		t.Error("a byte got through the cut")
	}
	if !arrives(t, w.here, w.there, nodetest.Limit) {
		t.Error("the other way is cut, too")
	}
	if n, _, _ := w.p.Stopped(); n != 1 {
		t.Errorf("the cut link counts %d bytes as held, want 1", n)
	}
	if err := w.p.Heal(); err != nil {
		t.Fatal(err)
	}
	_ = w.here.SetReadDeadline(time.Now().Add(nodetest.Limit))
	if _, err := w.here.Read(make([]byte, 1)); err != nil {
		t.Errorf("what was held did not come after the cut: %v", err)
	}
}

// TestACutLinkConnectsNobody: no connection can be opened over a link that is cut
// in either direction.
func TestACutLinkConnectsNobody(t *testing.T) {
	t.Parallel()
	for _, cut := range [][2]int{{0, 1}, {1, 0}} {
		w := newWire(t)
		_ = w.p.Cut(cut[0], cut[1])
		c, err := net.Dial("tcp", w.p.listeners[1].Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		body := protowire.AppendString(protowire.AppendTag(nil, 2, protowire.BytesType), "n1")
		_, _ = c.Write(append(binary.BigEndian.AppendUint32([]byte{'R'}, uint32(len(body))), body...))
		select {
		case <-w.accepted:
			t.Errorf("a connection was opened over the cut link %v", cut)
		case <-time.After(short):
		}
	}
}

func TestADelayedLinkIsLate(t *testing.T) {
	t.Parallel()
	w := newWire(t)
	w.connect()
	w.p.Slow(2 * short)
	began := time.Now()
	if !arrives(t, w.there, w.here, nodetest.Limit) {
		t.Fatal("no byte got through the delayed link")
	}
	if d := time.Since(began); d < 2*short {
		t.Errorf("a byte took %v over the delayed link, want at least %v", d, 2*short)
	}
}

func TestAResetEndsConnections(t *testing.T) {
	t.Parallel()
	w := newWire(t)
	w.connect()
	if n := w.p.Reset(0); n == 0 {
		t.Fatal("no connection was reset")
	}
	for _, c := range []net.Conn{w.there, w.here} {
		_ = c.SetReadDeadline(time.Now().Add(nodetest.Limit))
		if _, err := c.Read(make([]byte, 1)); err == nil || err.(interface{ Error() string }) != nil && isTimeout(err) {
			t.Errorf("a connection outlived the reset: %v", err)
		}
	}
}

func isTimeout(err error) bool {
	e, ok := err.(net.Error)
	return ok && e.Timeout()
}

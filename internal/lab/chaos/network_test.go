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

// proxiedNodePair connects two nodes through proxies.
type proxiedNodePair struct {
	t           *testing.T
	network     *proxyNetwork
	accepted    chan net.Conn // at node 2
	dialerEnd   net.Conn      // node 1's end
	listenerEnd net.Conn      // node 2's end
}

func newProxiedNodePair(t *testing.T) *proxiedNodePair {
	t.Helper()
	return newDelayedNodePair(t, 0)
}

func newDelayedNodePair(t *testing.T, linkDelay time.Duration) *proxiedNodePair {
	t.Helper()
	pair := &proxiedNodePair{t: t, accepted: make(chan net.Conn, 4)}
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
				pair.accepted <- c
			}
		}()
	}
	var err error
	if pair.network, err = newProxyNetwork(nodes, linkDelay); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pair.network.Close() })
	return pair
}

// connect opens a connection from node 1 to node 2 with a hello.
func (pair *proxiedNodePair) connect() {
	pair.t.Helper()
	c, err := net.Dial("tcp", pair.network.listeners[1].Addr().String())
	if err != nil {
		pair.t.Fatal(err)
	}
	pair.t.Cleanup(func() { c.Close() })
	body := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), "cluster")
	body = protowire.AppendString(protowire.AppendTag(body, 2, protowire.BytesType), "n1")
	frame := append(binary.BigEndian.AppendUint32([]byte{'R'}, uint32(len(body))), body...)
	if _, err := c.Write(frame); err != nil {
		pair.t.Fatal(err)
	}
	pair.dialerEnd = c
	select {
	case pair.listenerEnd = <-pair.accepted:
		pair.t.Cleanup(func() { pair.listenerEnd.Close() })
		hello := make([]byte, len(frame))
		if _, err := io.ReadFull(pair.listenerEnd, hello); err != nil || string(hello) != string(frame) {
			pair.t.Fatalf("hello through the proxy = %q, error = %v; want %q", hello, err, frame)
		}
	case <-time.After(nodetest.WaitLimit):
		pair.t.Fatal("no connection came through")
	}
}

// byteArrives reports whether a byte gets from one end to the other in time.
func byteArrives(t *testing.T, from, to net.Conn, within time.Duration) bool {
	t.Helper()
	if _, err := from.Write([]byte("x")); err != nil {
		return false
	}
	_ = to.SetReadDeadline(time.Now().Add(within))
	_, err := to.Read(make([]byte, 1))
	return err == nil
}

// quietPeriod is how long a cut link must carry nothing.
const quietPeriod = 100 * time.Millisecond

// TestOneWayCutHoldsDataUntilHealed cuts each direction alone. The data is counted, and is
// delivered when the cut ends, as with TCP.
func TestOneWayCutHoldsDataUntilHealed(t *testing.T) {
	t.Parallel()
	pair := newProxiedNodePair(t)
	pair.connect()
	if !byteArrives(t, pair.dialerEnd, pair.listenerEnd, nodetest.WaitLimit) || !byteArrives(t, pair.listenerEnd, pair.dialerEnd, nodetest.WaitLimit) {
		t.Fatal("nothing gets through an open link")
	}
	if err := pair.network.Cut(0, 1); err != nil {
		t.Fatal(err)
	}
	if byteArrives(t, pair.dialerEnd, pair.listenerEnd, quietPeriod) {
		t.Error("a byte got through the cut")
	}
	if !byteArrives(t, pair.listenerEnd, pair.dialerEnd, nodetest.WaitLimit) {
		t.Error("the other way is cut, too")
	}
	if n, _, _ := pair.network.BlockedCount(); n != 1 {
		t.Errorf("the cut link counts %d bytes as held, want 1", n)
	}
	if err := pair.network.Heal(); err != nil {
		t.Fatal(err)
	}
	_ = pair.listenerEnd.SetReadDeadline(time.Now().Add(nodetest.WaitLimit))
	if _, err := pair.listenerEnd.Read(make([]byte, 1)); err != nil {
		t.Errorf("what was held did not come after the cut: %v", err)
	}
}

// TestCutLinkBlocksNewConnections: no connection can be opened over a link that is cut
// in either direction.
func TestCutLinkBlocksNewConnections(t *testing.T) {
	t.Parallel()
	for _, cut := range [][2]int{{0, 1}, {1, 0}} {
		pair := newProxiedNodePair(t)
		_ = pair.network.Cut(cut[0], cut[1])
		c, err := net.Dial("tcp", pair.network.listeners[1].Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		body := protowire.AppendString(protowire.AppendTag(nil, 2, protowire.BytesType), "n1")
		_, _ = c.Write(append(binary.BigEndian.AppendUint32([]byte{'R'}, uint32(len(body))), body...))
		select {
		case <-pair.accepted:
			t.Errorf("a connection was opened over the cut link %v", cut)
		case <-time.After(quietPeriod):
		}
	}
}

func TestADelayedLinkIsLate(t *testing.T) {
	t.Parallel()
	pair := newProxiedNodePair(t)
	pair.connect()
	pair.network.SetDelay(2 * quietPeriod)
	began := time.Now()
	if !byteArrives(t, pair.dialerEnd, pair.listenerEnd, nodetest.WaitLimit) {
		t.Fatal("no byte got through the delayed link")
	}
	if d := time.Since(began); d < 2*quietPeriod {
		t.Errorf("a byte took %v over the delayed link, want at least %v", d, 2*quietPeriod)
	}
}

func TestAResetEndsConnections(t *testing.T) {
	t.Parallel()
	pair := newProxiedNodePair(t)
	pair.connect()
	if n := pair.network.ResetConnections(0); n == 0 {
		t.Fatal("no connection was reset")
	}
	for _, c := range []net.Conn{pair.dialerEnd, pair.listenerEnd} {
		_ = c.SetReadDeadline(time.Now().Add(nodetest.WaitLimit))
		if _, err := c.Read(make([]byte, 1)); err == nil || err.(interface{ Error() string }) != nil && isTimeout(err) {
			t.Errorf("a connection outlived the reset: %v", err)
		}
	}
}

func isTimeout(err error) bool {
	e, ok := err.(net.Error)
	return ok && e.Timeout()
}

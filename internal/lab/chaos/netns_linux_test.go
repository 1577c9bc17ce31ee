package chaos

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// TestNetnsNetworkCutsLinksAndDropsPackets: links that are cut, lossy or down carry nothing between nodes, in
// one direction if only that is cut. Clients still reach the nodes that they
// should.
func TestNetnsNetworkCutsLinksAndDropsPackets(t *testing.T) {
	needRoot(t, "ip", "nft", "nsenter")
	nn, err := newNetnsNetwork(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := nn.Close(); err != nil {
			t.Error(err)
		}
		for _, name := range listChaosNetnsNames() {
			if strings.HasPrefix(name, nn.prefix) {
				t.Errorf("the namespace %s is still there", name)
			}
		}
	})

	var conns [2]net.PacketConn
	for i := range conns {
		inside := nn.runInNamespace(i, func() { conns[i], err = net.ListenPacket("udp4", nn.address(i)+":700") })
		if inside != nil || err != nil {
			t.Fatalf("cannot listen for UDP in namespace %d: entering: %v, listening: %v", i, inside, err)
		}
		defer conns[i].Close()
	}

	// passes reports whether one of n datagrams gets from one node to the other.
	passes := func(from, to, n int) bool {
		word := fmt.Sprint(time.Now().UnixNano())
		for range n {
			_, _ = conns[from].WriteTo([]byte(word), conns[to].LocalAddr())
		}
		_ = conns[to].SetReadDeadline(time.Now().Add(300 * time.Millisecond))
		b := make([]byte, 100)
		for {
			k, _, err := conns[to].ReadFrom(b)
			if err != nil {
				return false
			}
			if string(b[:k]) == word {
				return true
			}
		}
	}
	waitUntil(t, "datagrams pass both ways", func() bool { return passes(0, 1, 3) && passes(1, 0, 3) })

	if err := nn.Cut(0, 1); err != nil {
		t.Fatal(err)
	}
	if passes(0, 1, 3) {
		t.Error("a datagram got through the cut")
	}
	waitUntil(t, "datagrams pass the other way", func() bool { return passes(1, 0, 3) })
	if n, _, err := nn.BlockedCount(); err != nil || n < 3 {
		t.Errorf("the cut counts %d dropped packets, error = %v; want at least 3", n, err)
	}
	if err := nn.Heal(); err != nil {
		t.Fatal(err)
	}

	before, _, _ := nn.BlockedCount()
	if err := nn.SetPacketLoss(50); err != nil {
		t.Fatal(err)
	}
	passes(0, 1, 200)
	if after, _, _ := nn.BlockedCount(); after-before < 50 || after-before > 150 {
		t.Errorf("of 200 packets %d were lost at 50 %%, want 50 to 150", after-before)
	}
	_ = nn.Heal()

	if err := nn.SetLinkState(0, "down"); err != nil {
		t.Fatal(err)
	}
	if passes(0, 1, 3) || passes(1, 0, 3) {
		t.Error("a datagram got over a link that is down")
	}
	if err := nn.SetLinkState(0, "up"); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "datagrams pass again", func() bool { return passes(0, 1, 3) && passes(1, 0, 3) })

	// A client dials from the clients' namespace.
	var l net.Listener
	inside := nn.runInNamespace(0, func() { l, err = net.Listen("tcp4", nn.address(0)+":4747") })
	if inside != nil || err != nil {
		t.Fatalf("cannot listen for TCP in the first node's namespace: entering: %v, listening: %v", inside, err)
	}
	defer l.Close()

	ctx, cancel := context.WithTimeout(context.Background(), nodetest.WaitLimit)
	defer cancel()
	c, err := nn.dial(ctx, "tcp4", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	got, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer got.Close()
	if from, _, _ := net.SplitHostPort(got.RemoteAddr().String()); from != nn.address(2) {
		t.Errorf("the client came from %s, want its namespace's address %s", from, nn.address(2))
	}
}

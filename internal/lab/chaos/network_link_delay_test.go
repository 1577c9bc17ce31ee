package chaos

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

const testLinkDelay = 20 * time.Millisecond

// delayedPipe is a connection from node 0 to node 1 without sockets, for tests in virtual time.
type delayedPipe struct {
	t       *testing.T
	network *proxyNetwork
	ends    [2]net.Conn
	ended   chan struct{} // closed when the relay has returned
}

func newDelayedPipe(t *testing.T) *delayedPipe {
	dialerEnd, caller := net.Pipe()
	listenerEnd, called := net.Pipe()
	pipe := &delayedPipe{
		t: t, ends: [2]net.Conn{dialerEnd, listenerEnd}, ended: make(chan struct{}),
		network: &proxyNetwork{
			linkDelay: testLinkDelay,
			links:     map[[2]int]*proxyLink{{0, 1}: {}, {1, 0}: {}},
			conns:     map[net.Conn]nodePair{caller: {0, 1}, called: {0, 1}},
		},
	}
	go func() {
		defer close(pipe.ended)
		pipe.network.relayWithDelay(caller, called, nil, nodePair{0, 1})
	}()
	t.Cleanup(func() {
		pipe.network.Close()
		<-pipe.ended
	})
	return pipe
}

func (pipe *delayedPipe) send(from int, text string) {
	pipe.t.Helper()
	if _, err := io.WriteString(pipe.ends[from], text); err != nil {
		pipe.t.Fatal(err)
	}
}

// assertArrival checks what a node reads next, and how long it waits for it.
func (pipe *delayedPipe) assertArrival(at int, want string, after time.Duration) {
	pipe.t.Helper()
	began, got := time.Now(), make([]byte, len(want))
	_, err := io.ReadFull(pipe.ends[at], got)
	if took := time.Since(began); err != nil || string(got) != want || took != after {
		pipe.t.Errorf("node %d read %q after %v (error %v), want %q after %v", at, got, took, err, want, after)
	}
}

func (pipe *delayedPipe) assertBlockedCount(want int64) {
	pipe.t.Helper()
	if n, _, _ := pipe.network.BlockedCount(); n != want {
		pipe.t.Errorf("%d bytes count as held, want %d", n, want)
	}
}

func TestLinkDelayQueuesBytesAndDoesNotCountThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pipe := newDelayedPipe(t)
		for from := range pipe.ends {
			began := time.Now()
			pipe.send(from, "a")
			pipe.send(from, "b")
			pipe.send(from, "c")
			pipe.assertArrival(1-from, "abc", testLinkDelay-time.Since(began))
		}
		pipe.assertBlockedCount(0)
	})
}

func TestLinkDelayAddsToTheDelayFaultAndSurvivesHeal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pipe := newDelayedPipe(t)
		pipe.network.SetDelay(time.Second)
		pipe.send(0, "slow")
		pipe.assertArrival(1, "slow", time.Second+testLinkDelay)

		_ = pipe.network.Heal()
		pipe.send(0, "healed")
		pipe.assertArrival(1, "healed", testLinkDelay)
		pipe.assertBlockedCount(int64(len("slow")))
	})
}

func TestLinkDelayLetsACutBlockTheSender(t *testing.T) {
	t.Parallel()
	for from := range 2 {
		synctest.Test(t, func(t *testing.T) {
			pipe, to := newDelayedPipe(t), 1-from
			_ = pipe.network.Cut(from, to)
			pipe.send(from, "held")
			_ = pipe.ends[from].SetWriteDeadline(time.Now().Add(time.Minute))
			if _, err := io.WriteString(pipe.ends[from], "more"); !isTimeout(err) {
				t.Errorf("a second write to the cut link ended with error %v, want a timeout", err)
			}
			pipe.send(to, "back")
			pipe.assertArrival(from, "back", testLinkDelay)
			pipe.assertBlockedCount(int64(len("held")))

			_ = pipe.network.Heal()
			pipe.assertArrival(to, "held", testLinkDelay)
		})
	}
}

func TestLinkDelayDeliversTheLastBytesAndThenEnds(t *testing.T) {
	t.Parallel()
	for from := range 2 {
		synctest.Test(t, func(t *testing.T) {
			pipe := newDelayedPipe(t)
			pipe.send(from, "last")
			pipe.ends[from].Close()
			if got, err := io.ReadAll(pipe.ends[1-from]); err != nil || string(got) != "last" {
				t.Errorf("the other end read %q (error %v), want the last bytes and the end", got, err)
			}
			<-pipe.ended
		})
	}
}

func TestLinkDelayEndsWithTheNetworkDuringACut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pipe := newDelayedPipe(t)
		pipe.send(1, "never read")
		_ = pipe.network.Cut(0, 1)
		pipe.send(0, "held")
		synctest.Wait()
		pipe.network.Close()
		<-pipe.ended
	})
}

func TestLinkDelayOverSocketsFromOpeningToReset(t *testing.T) {
	t.Parallel()
	pair := newDelayedNodePair(t, testLinkDelay)
	_ = pair.network.Heal() // the delay must also survive for new connections
	began := time.Now()
	pair.connect()
	if took, want := time.Since(began), 3*testLinkDelay; took < want {
		t.Errorf("the hello came after %v, want at least %v: a round trip to open, and its own way", took, want)
	}
	if n, _, _ := pair.network.BlockedCount(); n != 0 {
		t.Errorf("opening a connection counts %d bytes as held, want 0", n)
	}

	if n := pair.network.ResetConnections(0); n == 0 {
		t.Fatal("no connection was reset")
	}
	for _, c := range []net.Conn{pair.dialerEnd, pair.listenerEnd} {
		_ = c.SetReadDeadline(time.Now().Add(nodetest.WaitLimit))
		if _, err := c.Read(make([]byte, 1)); err == nil || isTimeout(err) {
			t.Errorf("a connection outlived the reset: %v", err)
		}
	}
}

package cluster

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// virtualNets has the *simNet of each test that runs in virtual time.
var virtualNets sync.Map

// lastVirtualPort numbers the listeners of all those networks.
var lastVirtualPort atomic.Int32

// inVirtualTime runs a test in virtual time. Its nodes get a network in memory, and keep their real
// files. Time passes only while all goroutines wait, so a busy machine causes no timeout. It stands
// still while a goroutine computes, is in a system call, or waits for a mutex.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	inBubble(t, func(t *testing.T) {
		network := newSimNet(1)
		network.lingers = true
		virtualNets.Store(t, network)
		t.Cleanup(func() {
			time.Sleep(time.Minute) // messages and raft's timers end
			virtualNets.Delete(t)
		})
		test(t)
	})
}

// inBubble is synctest.Test for tests that close nodes. A node that closes during a write can leave the
// goroutine of proposal.AwaitFuture behind, and synctest would panic. TestMain reports every other goroutine that remains.
func inBubble(t *testing.T, test func(*testing.T)) {
	defer func() {
		if p := recover(); p != nil && !strings.Contains(fmt.Sprint(p), "blocked goroutines remain") {
			panic(p)
		}
	}()
	synctest.Test(t, test)
}

// lookUpSimNetOfTest returns nil for a test that runs in real time.
func lookUpSimNetOfTest(t testing.TB) *simNet {
	found, _ := virtualNets.Load(t)
	network, _ := found.(*simNet)
	return network
}

func newVirtualAddress() string { return fmt.Sprint("127.0.0.1:", 1024+lastVirtualPort.Add(1)%60_000) }

// listenAt listens in the test's network.
func listenAt(t testing.TB, address string) (net.Listener, error) {
	if network := lookUpSimNetOfTest(t); network != nil {
		return network.listen(address), nil
	}
	return net.Listen("tcp", address)
}

// dialerForListener returns Config.dial for the node that has this listener.
func dialerForListener(l net.Listener) func(context.Context, string) (net.Conn, error) {
	if virtual, ok := l.(*simListener); ok {
		return virtual.net.dialerFrom(virtual.addr)
	}
	return nil
}

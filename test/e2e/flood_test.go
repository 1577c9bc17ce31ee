package e2e

import (
	"flag"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// These tests flood a port with unauthenticated connections, or a namespace with calls.
// Other callers must be served meanwhile. Their latency is printed, not asserted.

// maxFloodConnections limits the unauthenticated connections to one port. scripts/check/soak.sh raises it.
var maxFloodConnections = flag.Int("strangers", 2500, "connections of strangers to one port in the tests of attacks")

// floodWithConnections keeps many connections to address open, and sends only what say writes.
// It reopens a closed connection, at most once in 5 s.
func floodWithConnections(t *testing.T, address string, many int, say func(net.Conn)) (closed *atomic.Int64, end func()) {
	t.Helper()
	closed = &atomic.Int64{}
	stop := make(chan struct{})
	var callers, connected sync.WaitGroup
	connected.Add(many)

	// The real callers run in this process, too. Behind thousands of goroutines that all dial,
	// on a busy machine they would miss the nodes' deadline for a handshake.
	dialling := make(chan struct{}, 2)
	for range many {
		callers.Go(func() {
			for first := true; ; first = false {
				select {
				case dialling <- struct{}{}:
				case <-stop:
					return
				}

				again := time.NewTimer(5 * time.Second)
				c, err := net.DialTimeout("tcp", address, 5*time.Second)
				<-dialling
				if err == nil {
					say(c)
				}
				if first {
					connected.Done()
				}

				if err == nil {
					left := make(chan struct{})
					go func() {
						defer close(left)
						_, _ = io.Copy(io.Discard, c)
					}()
					select {
					case <-left:
						closed.Add(1)
					case <-stop:
					}
					_ = c.Close()
					<-left
				}

				select {
				case <-again.C:
				case <-stop:
					return
				}
			}
		})
	}

	connected.Wait()
	return closed, func() { close(stop); callers.Wait() }
}

// measureReserveP99 reserves keys through all nodes, each on a connection of its own, and returns
// the 99th percentile of the latency. No call may fail. If a full node closes a connection
// before the handshake, the call is retried, as in every client.
func (n *nodesAPI) measureReserveP99(t *testing.T, ns, prefix string, calls int) time.Duration {
	t.Helper()
	took := make([]time.Duration, calls)
	var group sync.WaitGroup
	for caller := range 4 {
		group.Go(func() {
			for k := caller; k < calls; k += 4 {
				began := time.Now()
				body := map[string]any{"key": fmt.Sprintf("%s-%06d", prefix, k), "attemptId": fmt.Sprintf("%s-attempt-%06d", prefix, k)}
				a := n.callOperation(k%3, ns, "reserve", body, "Connection", "close")
				for try := 0; a.err != nil && try < 2; try++ {
					a = n.callOperation(k%3, ns, "reserve", body, "Connection", "close")
				}
				if a.status != 201 {
					t.Errorf("phase %s, reserve of new key %d: got %s, want 201", prefix, k, a)
				}
				took[k] = time.Since(began)
			}
		})
	}
	group.Wait()
	slices.Sort(took)
	return took[calls*99/100]
}

// A namespace that sends ten times what the others send does not keep them out.
func TestBusyNamespaceDoesNotStarveOthers(t *testing.T) {
	c := startSecureCluster(t)
	c.setPolicy("greedy", "{}")
	quiet := c.measureReserveP99(t, "default", "quiet", 400)
	var greedy atomic.Int64
	var group sync.WaitGroup
	stop := make(chan struct{})
	for caller := range 40 {
		group.Go(func() {
			for k := 0; ; k++ {
				select {
				case <-stop:
					return
				default:
				}
				c.callOperation(k%3, "greedy", "reserve", map[string]any{"key": fmt.Sprintf("greedy-%02d-%06d", caller, k)})
				greedy.Add(1)
			}
		})
	}
	loud := c.measureReserveP99(t, "default", "loud", 400)
	sent := greedy.Load()
	close(stop)
	group.Wait()
	t.Logf("400 calls beside %d of another namespace: p99 %v, %v without them: %.1f times", sent, loud, quiet, float64(loud)/float64(quiet))
}

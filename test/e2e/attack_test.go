package e2e

import (
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// The attacks of strangers who reach a port, and of a caller that wants everything.
// Others must be served meanwhile. How fast is printed, not asserted.

// strangers is how many come to one port at most; scripts/soak.sh lets all come.
var strangers = flag.Int("strangers", 2500, "connections of strangers to one port in the tests of attacks")

// besiege keeps many connections to address open, each of which says what say does
// and no more. One that is closed comes again, at most once in 5 s.
func besiege(t *testing.T, address string, many int, say func(net.Conn)) (closed *atomic.Int64, end func()) {
	t.Helper()
	closed = &atomic.Int64{}
	stop := make(chan struct{})
	var callers, standing sync.WaitGroup
	standing.Add(many)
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
					standing.Done()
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
	standing.Wait()
	return closed, func() { close(stop); callers.Wait() }
}

// served makes calls through all nodes, each on a connection of its own, and gives
// the 99th percentile of what they took. None may fail. A connection that a full node
// has cut before it was greeted is opened anew, as every client does.
func (n *nodes) served(t *testing.T, ns, prefix string, calls int) time.Duration {
	t.Helper()
	took := make([]time.Duration, calls)
	var group sync.WaitGroup
	for caller := range 4 {
		group.Go(func() {
			for k := caller; k < calls; k += 4 {
				began := time.Now()
				body := map[string]any{"key": fmt.Sprintf("%s-%06d", prefix, k), "attemptId": fmt.Sprintf("%s-attempt-%06d", prefix, k)}
				a := n.call(k%3, ns, "reserve", body, "Connection", "close")
				for try := 0; a.err != nil && try < 2; try++ {
					a = n.call(k%3, ns, "reserve", body, "Connection", "close")
				}
				if a.status != 201 {
					t.Errorf("%s, call %d: %s", prefix, k, a)
				}
				took[k] = time.Since(began)
			}
		})
	}
	group.Wait()
	slices.Sort(took)
	return took[calls*99/100]
}

// Strangers who begin to shake hands and then stand in the door keep nobody out: not
// callers, and not a node that comes back to the others. More of them come than a node
// may have files open.
func TestStrangersInTheDoor(t *testing.T) {
	nodetest.OnlyLong(t, "TestStrangersKeepNoMemberOut and TestSilentCallersKeepNobodyOut")
	c := startTrio(t, "--raft-multiplier", "10") // the elections of a busy machine would fill the logs
	c.stopAll()
	for _, m := range c.cluster.Members {
		m.Program = append([]string{"sh", "-c", `ulimit -n 2500 && exec "$@"`, "sh"}, m.Program...)
	}
	c.startAll()
	c.awaitReady(0, 1, 2)
	quiet := c.served(t, "default", "quiet", 400)
	hello := func(conn net.Conn) { _, _ = conn.Write([]byte{0x16, 3, 1, 2, 0, 1}) }
	var ends []func()
	for port, many := range map[int]int{c.port[0]: min(10_000, *strangers), c.port[0] + 1: min(2500, *strangers), c.port[1] + 1: min(2500, *strangers)} {
		_, end := besiege(t, nodetest.Address(port), many, hello)
		ends = append(ends, end)
	}
	loud := c.served(t, "default", "loud", 400)
	c.proc[2].Kill()
	began := time.Now()
	c.start(2)
	c.awaitReady(2)
	t.Logf("a killed node is back after %v", time.Since(began).Round(time.Millisecond))
	c.served(t, "default", "back", 40)
	for i, p := range c.proc {
		if n := strings.Count(p.Stderr.String(), "\n"); n > 200 || !p.Running() {
			t.Errorf("n%d runs: %v, with %d lines in its log", i+1, p.Running(), n)
		}
	}
	for _, end := range ends {
		end()
	}
	t.Logf("p99 %v without strangers and %v with them: %.1f times", quiet, loud, float64(loud)/float64(quiet))
}

// Callers that send a request byte by byte are cut off, and others are served.
func TestSlowSockets(t *testing.T) {
	nodetest.OnlyLong(t, "TestSlowBody and TestTimeouts")
	c := startTrio(t)
	quiet := c.served(t, "default", "quiet", 400)
	const many = 500
	config := &tls.Config{RootCAs: c.tls.RootCAs, ServerName: "127.0.0.1"}
	closed, end := besiege(t, nodetest.Address(c.port[0]), many, func(conn net.Conn) {
		secure := tls.Client(conn, config)
		if _, err := io.WriteString(secure, "POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\n"); err != nil {
			return
		}
		go func() {
			for { // until one side closes it
				if _, err := io.WriteString(secure, "x"); err != nil {
					return
				}
				pauseFor(100 * time.Millisecond)
			}
		}()
	})
	loud := c.served(t, "default", "loud", 400)
	nodetest.Eventually(t, "each slow caller was cut off", func() bool { return closed.Load() >= many })
	end()
	t.Logf("p99 %v without slow callers and %v with them: %.1f times", quiet, loud, float64(loud)/float64(quiet))
}

// A namespace that sends ten times what the others send does not keep them out.
func TestOneNamespaceWantsEverything(t *testing.T) {
	nodetest.OnlyLong(t, "TestAFloodDoesNotStarveTheOthers")
	c := startTrio(t)
	c.policy("greedy", "{}")
	quiet := c.served(t, "default", "quiet", 400)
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
				c.call(k%3, "greedy", "reserve", map[string]any{"key": fmt.Sprintf("greedy-%02d-%06d", caller, k)})
				greedy.Add(1)
			}
		})
	}
	loud := c.served(t, "default", "loud", 400)
	sent := greedy.Load()
	close(stop)
	group.Wait()
	t.Logf("400 calls beside %d of another namespace: p99 %v, %v without them: %.1f times", sent, loud, quiet, float64(loud)/float64(quiet))
}

//go:build long

package e2e

import (
	"crypto/tls"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// Callers that send a request byte by byte are cut off, and others are served.
func TestSlowCallersAreCutOffWhileOthersAreServed(t *testing.T) {
	c := startSecureCluster(t)
	quiet := c.measureReserveP99(t, "default", "quiet", 400)
	const many = 500
	config := &tls.Config{RootCAs: c.tls.RootCAs, ServerName: "127.0.0.1"}
	closed, end := floodWithConnections(t, nodetest.Address(c.port[0]), many, func(conn net.Conn) {
		secure := tls.Client(conn, config)
		if _, err := io.WriteString(secure, "POST /v1/namespaces/default/reserve HTTP/1.1\r\nHost: x\r\n"); err != nil {
			return
		}
		go func() {
			for { // until one side closes it
				if _, err := io.WriteString(secure, "x"); err != nil {
					return
				}
				sleepFor(100 * time.Millisecond)
			}
		}()
	})
	loud := c.measureReserveP99(t, "default", "loud", 400)
	nodetest.Eventually(t, "each slow caller was cut off", func() bool { return closed.Load() >= many })
	end()
	t.Logf("p99 %v without slow callers and %v with them: %.1f times", quiet, loud, float64(loud)/float64(quiet))
}

// Unauthenticated peers that stall in the TLS handshake block neither callers nor a node
// that rejoins. They open more connections than a node may have open files.
func TestStalledHandshakesBlockNoCallerOrNode(t *testing.T) {
	c := startSecureCluster(t, "--raft-multiplier", "10") // the elections of a busy machine would fill the logs
	c.stopAll()
	for _, m := range c.cluster.Members {
		m.Program = append([]string{"sh", "-c", `ulimit -n 2500 && exec "$@"`, "sh"}, m.Program...)
	}
	c.startAll()
	c.awaitReady(0, 1, 2)
	quiet := c.measureReserveP99(t, "default", "quiet", 400)

	hello := func(conn net.Conn) { _, _ = conn.Write([]byte{0x16, 3, 1, 2, 0, 1}) }
	var ends []func()
	for port, many := range map[int]int{
		c.port[0]:     min(10_000, *maxFloodConnections),
		c.port[0] + 1: min(2500, *maxFloodConnections),
		c.port[1] + 1: min(2500, *maxFloodConnections),
	} {
		_, end := floodWithConnections(t, nodetest.Address(port), many, hello)
		ends = append(ends, end)
	}
	loud := c.measureReserveP99(t, "default", "loud", 400)

	c.proc[2].Kill()
	began := time.Now()
	c.start(2)
	c.awaitReady(2)
	t.Logf("a killed node is back after %v", time.Since(began).Round(time.Millisecond))
	c.measureReserveP99(t, "default", "back", 40)

	for i, p := range c.proc {
		if n := strings.Count(p.Stderr.String(), "\n"); n > 200 || !p.Running() {
			t.Errorf("under stalled handshakes: n%d running = %v with %d log lines, want running with at most 200",
				i+1, p.Running(), n)
		}
	}

	for _, end := range ends {
		end()
	}
	t.Logf("p99 %v without stalled handshakes and %v with them: %.1f times", quiet, loud, float64(loud)/float64(quiet))
}

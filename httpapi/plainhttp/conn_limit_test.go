package plainhttp

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// At the connection limit, the oldest connection without a request is closed, before
// any that has sent one.
func TestConnLimitEvictsSilentConnectionsFirst(t *testing.T) {
	t.Parallel()
	addr, s := startTestServer(t, sampleResponsesHandler, false)
	s.mu.Lock()
	s.MaxConns = 2
	s.mu.Unlock()

	open := func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.open
	}
	await := func(n int) {
		t.Helper()
		waitFor(t, fmt.Sprintf("the server to count %d open connections", n), func() bool { return open() == n })
	}
	isClosed := func(c net.Conn) bool {
		_ = c.SetReadDeadline(time.Now().Add(nodetest.WaitLimit))
		_, err := c.Read(make([]byte, 1))
		return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	}

	var silent [2]net.Conn
	for i := range silent {
		silent[i] = dialServer(t, addr)
		await(i + 1)
	}

	var callers [2]net.Conn
	for i, header := range []string{"", "Te: x\r\n"} { // the second is served by net/http
		callers[i] = dialServer(t, addr)
		for range 2 {
			if _, err := io.WriteString(callers[i], "GET /nothing HTTP/1.1\r\nHost: x\r\n"+header+"\r\n"); err != nil {
				t.Fatal(err)
			}
			if res, err := http.ReadResponse(bufio.NewReader(callers[i]), nil); err != nil ||
				res.StatusCode != http.StatusOK {
				t.Fatalf("caller %d got no 200 while silent connections fill the limit: %v", i+1, err)
			}
		}
		if !isClosed(silent[i]) {
			t.Errorf("silent connection %d is still open, want it closed for the new caller", i+1)
		}
	}

	for i, c := range callers {
		_ = c.Close()
		await(1 - i)
	}
}

func TestConnLimitEvictsIdleButNotBusyConnections(t *testing.T) {
	t.Parallel()
	for name, header := range map[string]string{"plain": "", "net/http": "Te: x\r\n"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			called, finish := make(chan struct{}), make(chan struct{})
			addr, s := startTestServer(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/slow" {
					called <- struct{}{}
					nodetest.Receive(t, finish)
				}
			}), false)
			s.mu.Lock()
			s.MaxConns = 2
			s.mu.Unlock()

			send := func(c net.Conn, path string) net.Conn {
				_, _ = io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: x\r\n"+header+"\r\n")
				return c
			}
			responds := func(c net.Conn) bool {
				_, err := http.ReadResponse(bufio.NewReader(c), nil)
				return err == nil
			}

			busy := send(dialServer(t, addr), "/slow")
			nodetest.Receive(t, called)
			idle := send(dialServer(t, addr), "/")
			if !responds(idle) {
				t.Fatal("the second caller got no response, though the limit is 2 connections")
			}

			var probe net.Conn
			waitFor(t, "a new connection to replace the idle one", func() bool {
				probe = send(dialServer(t, addr), "/readyz")
				return responds(probe)
			})
			if responds(send(idle, "/")) {
				t.Error("the idle connection is still open")
			}

			send(probe, "/slow")
			nodetest.Receive(t, called)
			if responds(send(dialServer(t, addr), "/")) {
				t.Error("a connection was replaced during its call")
			}

			close(finish)
			if !responds(busy) || !responds(probe) {
				t.Error("a call in progress got no response")
			}
		})
	}
}

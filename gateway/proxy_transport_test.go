package gateway_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// connHandlerDroppingEveryNthResponse returns a connection handler that executes each order. If the number of an order is a
// multiple of n, it closes the connection instead of responding.
func connHandlerDroppingEveryNthResponse(u *tcpUpstream, n int) func(net.Conn) {
	return func(conn net.Conn) {
		r := bufio.NewReader(conn)
		for {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, req.Body)
			u.recordEffect(req.Header.Get("Idempotency-Key"))
			var number int
			_, _ = fmt.Sscanf(req.Header.Get("Idempotency-Key"), "order-%d", &number)
			if number%n == 0 {
				return
			}
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
		}
	}
}

// The first line about net/http in test/repo/PUBLIC-BUGS.md: a request with an
// Idempotency-Key is repeated when a reused connection breaks. Here it takes effect
// once, whenever the connection breaks.
func TestTransport_DoesNotResendWhenTheConnectionBreaks(t *testing.T) {
	t.Parallel()
	for _, method := range nodetest.ShortOrLong([]string{"POST"}, []string{"POST", "PUT", "PATCH", "DELETE"}) {
		for _, body := range []string{"", `{"a":1}`, strings.Repeat("x", 100_000)} {
			for _, dropEvery := range []int{1, 2, 3} {
				t.Run(fmt.Sprintf("%s %d bytes, use %d", method, len(body), dropEvery), func(t *testing.T) {
					t.Parallel()
					u := &tcpUpstream{}
					gw := startProxy(t, u.start(t, connHandlerDroppingEveryNthResponse(u, dropEvery)),
						gateway.Rule{UpstreamIdle: time.Hour})

					for use := 1; use <= dropEvery+1; use++ {
						key := fmt.Sprintf("order-%04d", use)
						resp := gw.send(method, "/orders", key, body, "Content-Type", "text/plain")
						// Reused until it is cut; then there is a new connection.
						if use%dropEvery == 0 {
							gw.assertStatusAndCode(resp, 502, "idempotency_uncertain")
							gw.assertStatusAndCode(gw.send(method, "/orders", key, body, "Content-Type", "text/plain"),
								409, "idempotency_uncertain")
							gw.assertKeyStatus(t, key, "uncertain")
						} else {
							gw.assertStatusAndCode(resp, 200, "")
							gw.assertKeyStatus(t, key, "committed")
						}
						if n := u.effectCount(key); n != 1 {
							t.Errorf("%s took effect %d times, want once", key, n)
						}
					}
				})
			}
		}
	}
}

// TestTransport_PlainNetHTTPResendsARequest proves that the problem is real: without the
// transport's rules, net/http sends the same request twice.
func TestTransport_PlainNetHTTPResendsARequest(t *testing.T) {
	t.Parallel()
	u := &tcpUpstream{}
	upstream := u.start(t, connHandlerDroppingEveryNthResponse(u, 2))
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	for use := 1; use <= 2; use++ {
		req, _ := http.NewRequest("POST", upstream, nil)
		req.Header.Set("Idempotency-Key", fmt.Sprintf("order-%04d", use))
		if res, err := transport.RoundTrip(req); err == nil {
			_, _ = io.Copy(io.Discard, res.Body)
			res.Body.Close()
		}
	}
	if n := u.effectCount("order-0002"); n < 2 {
		t.Errorf("plain net/http sent the request %d times, want a repeat; if it no longer repeats, review the workaround",
			n)
	}
}

// Unguarded requests that are not safe are not repeated either.
func TestTransport_UnguardedPostIsNotResentOnABrokenConnection(t *testing.T) {
	t.Parallel()
	for _, body := range []string{"", "abc"} {
		u := &tcpUpstream{}
		gw := startProxy(t, u.start(t, connHandlerDroppingEveryNthResponse(u, 2)),
			gateway.Rule{UpstreamIdle: time.Hour, Methods: []string{"PATCH"}})
		gw.assertStatusAndCode(gw.post("/orders", "order-0001", body), 200, "")
		gw.assertStatusAndCode(gw.post("/orders", "order-0002", body), 502, "upstream_failed")
		if n := u.effectCount("order-0002"); n != 1 {
			t.Errorf("an unguarded POST whose connection broke took effect %d times, want once", n)
		}
	}
}

// A request without a body has one Content-Length of 0 and no chunks, and its
// connection is reused.
func TestTransport_EmptyBodyIsNotChunked(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"POST", "PUT", "PATCH", "DELETE"} {
		u := &tcpUpstream{}
		heads := make(chan string, 2)
		upstream := u.start(t, func(conn net.Conn) {
			r := bufio.NewReader(conn)
			for {
				head := ""
				for {
					line, err := r.ReadString('\n')
					if err != nil {
						return
					}
					head += line
					if line == "\r\n" {
						break
					}
				}
				heads <- strings.ToLower(head)
				fmt.Fprint(conn, "HTTP/1.1 204 No Content\r\n\r\n")
			}
		})

		gw := startProxy(t, upstream, gateway.Rule{UpstreamIdle: time.Hour})
		for i := range 2 {
			gw.assertStatusAndCode(gw.send(method, "/x", fmt.Sprintf("order-%04d", i), ""), 204, "")
			head := nodetest.Receive(t, heads)
			lengths := strings.Count(head, "content-length: 0\r\n")
			if want := map[bool]int{true: 0, false: 1}[method == "DELETE"]; lengths != want || strings.Count(head, "content-length") != want ||
				strings.Contains(head, "transfer-encoding") || strings.Contains(head, "connection:") {
				t.Errorf("%s without a body: want %d Content-Length: 0, and no Transfer-Encoding or Connection, got:\n%s",
					method, want, head)
			}
		}

		u.mu.Lock()
		if len(u.conns) != 1 {
			t.Errorf("%s: two requests used %d connections, want 1", method, len(u.conns))
		}
		u.mu.Unlock()
	}
}

// The service closes an idle connection when a request has been given it, and has not been written yet.
func TestTransport_UnwrittenRequestMovesToANewConnection(t *testing.T) {
	t.Parallel()
	var runs, staleConns atomic.Int32
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.Add(1) }))
	defer service.Close()
	closeIfReused := func(got httptrace.GotConnInfo) {
		if got.Reused && got.Conn.RemoteAddr().String() == service.Listener.Addr().String() {
			staleConns.Add(1)
			service.CloseClientConnections()
			waitUntil(t, "the gateway has closed its end", func() bool { return got.Conn.SetDeadline(time.Time{}) != nil })
		}
	}

	gw := newTestGateway(t, gateway.Rule{Upstream: parseURLOrFail(t, service.URL), UpstreamIdle: time.Hour})
	proxy := gw.guard.Proxy()
	gw.startServerAndClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxy.ServeHTTP(w, r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{GotConn: closeIfReused})))
	}))

	// On a busy machine, net/http may not keep a connection.
	for sent := int32(1); staleConns.Load() == 0; sent++ {
		key := fmt.Sprintf("order-%04d", sent)
		gw.assertStatusAndCode(gw.post("/x", key, "{}"), 200, "")
		gw.assertKeyStatus(t, key, "committed")
		if runs.Load() != sent {
			t.Fatalf("%d requests took effect %d times, want once each", sent, runs.Load())
		}
		if sent == 100 {
			t.Fatal("none of 100 requests has reused a connection")
		}
	}
}

// The service closes each connection after its response, while the next request is on its way.
func TestTransport_StaleConnectionRunsNothingTwice(t *testing.T) {
	t.Parallel()
	u := &tcpUpstream{}
	closed := make(chan struct{}, 100)
	upstream := u.start(t, func(conn net.Conn) {
		req, err := http.ReadRequest(bufio.NewReader(conn))
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, req.Body)
		u.recordEffect(req.Header.Get("Idempotency-Key"))
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
		conn.Close() // without Connection: close
		closed <- struct{}{}
	})

	gw := startProxy(t, upstream, gateway.Rule{})
	for i := range 50 {
		key := fmt.Sprintf("order-%04d", i)
		resp := gw.post("/x", key, "{}")
		if u.effectCount(key) > 0 {
			nodetest.Receive(t, closed)
		}

		// The close may arrive before or after the next request is written. In both
		// cases nothing is executed twice. Only the gateway knows whether it has written,
		// so "uncertain" is allowed here.
		if resp.status == 502 && resp.code == "upstream_unreachable" {
			gw.assertKeyStatus(t, key, "released")
			if u.effectCount(key) != 0 {
				t.Errorf("%s was released although it took effect", key)
			}
		} else if resp.status != 200 && resp.code != "idempotency_uncertain" {
			t.Errorf("request on a stale connection: %d %s, want 200, upstream_unreachable or idempotency_uncertain",
				resp.status, resp.body)
		}
		if u.effectCount(key) > 1 {
			t.Errorf("%s took effect %d times, want at most once", key, u.effectCount(key))
		}
	}
}

func TestTransport_UnsentRequestReleasesTheKey(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	silent := &tcpUpstream{}
	silentURL := silent.start(t, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
	for name, upstream := range map[string]string{
		"connection refused":                 "http://" + unusedAddress(t),
		"no such name":                       "http://no-such-host.invalid",
		"TLS to a plain server":              "https://" + plain.Listener.Addr().String(),
		"TLS handshake that is not answered": strings.Replace(silentURL, "http:", "https:", 1),
	} {
		t.Run(name, func(t *testing.T) {
			gw := startProxy(t, upstream, gateway.Rule{Timeout: time.Second})
			for range 2 { // the key is free again
				resp := gw.assertStatusAndCode(gw.post("/x", "order-0001", "{}"), 502, "upstream_unreachable")
				if resp.header.Get("Onced-Outcome") != "released" {
					t.Errorf("request that was never sent: headers = %v, want Onced-Outcome: released", resp.header)
				}
				gw.assertKeyStatus(t, "order-0001", "released")
			}
		})
	}
}

// Every failure after something was sent leaves the key uncertain, and the upstream is
// not asked again.
func TestTransport_FailureAfterSendingIsUncertain(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer string
		hang   bool
		status int
	}{
		"no response":                {"", true, 504},
		"half a head":                {"HTTP/1.1 200 OK\r\nContent-Le", true, 504},
		"half a body, silence":       {"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n12345", true, 504},
		"half a body, cut":           {"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n12345", false, 502},
		"not HTTP":                   {"hello\r\n\r\n", false, 502},
		"cut at once":                {"", false, 502},
		"an invalid status":          {"HTTP/1.1 xyz\r\n\r\n", false, 502},
		"two lengths":                {"HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n12", false, 502},
		"switching protocols":        {"HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\nConnection: Upgrade\r\n\r\n", false, 502},
		"informational, then silent": {"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n", true, 504},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			try := func(timeout time.Duration) (*tcpUpstream, *testGateway, testResponse) {
				u := &tcpUpstream{}
				gw := startProxy(t, u.start(t, func(conn net.Conn) {
					req, err := http.ReadRequest(bufio.NewReader(conn))
					if err != nil {
						return
					}
					_, _ = io.Copy(io.Discard, req.Body)
					u.recordEffect(req.Header.Get("Idempotency-Key"))
					fmt.Fprint(conn, c.answer)
					if c.hang {
						_, _ = io.Copy(io.Discard, conn)
					}
				}), gateway.Rule{Timeout: timeout})
				return u, gw, gw.post("/x", "order-0001", "{}")
			}

			first := nodetest.WaitLimit
			if c.hang {
				first = 300 * time.Millisecond
			}
			var u *tcpUpstream
			var gw *testGateway
			var resp testResponse
			for timeout := range nodetest.GrowingTimeouts(first) {
				if u, gw, resp = try(timeout); u.effectCount("order-0001") > 0 {
					break
				}
			}

			gw.assertStatusAndCode(resp, c.status, "idempotency_uncertain")
			if resp.header.Get("Onced-Outcome") != "uncertain" ||
				!strings.Contains(string(resp.body), `"key":"order-0001"`) {
				t.Errorf("response = %v %s, want Onced-Outcome: uncertain and the key in the body",
					resp.header, resp.body)
			}

			// At once: nobody has to wait for the end of the lease.
			gw.assertStatusAndCode(gw.post("/x", "order-0001", "{}"), 409, "idempotency_uncertain")
			gw.assertKeyStatus(t, "order-0001", "uncertain")
			if n := u.effectCount("order-0001"); n != 1 {
				t.Errorf("the request took effect %d times, want once", n)
			}
		})
	}
}

// A caller that disconnects while the upstream works loses only the response.
func TestB48_OutcomeIsRecordedAfterTheCallerDisconnects(t *testing.T) {
	t.Parallel()
	arrived, answer := make(chan struct{}), make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		select {
		case <-answer:
		case <-r.Context().Done():
			t.Error("the upstream request was cancelled when its caller disconnected")
		}
		fmt.Fprint(w, "filled")
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{})

	ctx, cancel := context.WithCancel(t.Context())
	req, _ := http.NewRequestWithContext(ctx, "POST", gw.server.URL+"/x", nil)
	req.Header.Set("Idempotency-Key", "order-0001")
	gone := make(chan struct{})
	go func() { defer close(gone); gw.doRequest(req) }()
	nodetest.Receive(t, arrived)
	cancel()
	nodetest.Receive(t, gone)

	gw.assertStatusAndCode(gw.post("/x", "order-0001", ""), 409, "idempotency_in_flight")
	close(answer)
	waitUntil(t, "the outcome is recorded", func() bool {
		rec := gw.getRecord(t, "order-0001")
		return rec != nil && rec.Status == "committed"
	})
	if resp := gw.assertStatusAndCode(gw.post("/x", "order-0001", ""), 200, ""); string(resp.body) != "filled" ||
		resp.header.Get("Idempotent-Replayed") != "true" {
		t.Errorf("retry after the disconnect = %v %s, want a replay of filled", resp.header, resp.body)
	}
}

// Some services send more than they should. The leftover bytes on a connection are
// never the response to somebody else's request, and block no key.
func TestTransport_LeftoverBytesReachNoOtherRequest(t *testing.T) {
	t.Parallel()
	for name, more := range map[string]string{
		"a body with 204":   `{"ok":true}`,
		"a line":            "ok\r\n",
		"a second response": "HTTP/1.1 200 OK\r\nContent-Length: 8\r\nX-Of: another\r\n\r\nanothers",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := &tcpUpstream{}
			gw := startProxy(t, u.start(t, func(conn net.Conn) {
				r := bufio.NewReader(conn)
				for {
					req, err := http.ReadRequest(r)
					if err != nil {
						return
					}
					_, _ = io.Copy(io.Discard, req.Body)
					key := req.Header.Get("Idempotency-Key")
					u.recordEffect(key)
					fmt.Fprintf(conn, "HTTP/1.1 204 No Content\r\nX-Of: %s\r\n\r\n%s", key, more)
				}
			}), gateway.Rule{})

			var wg sync.WaitGroup
			for worker := range 8 {
				wg.Go(func() {
					for i := range nodetest.ShortOrLong(15, 100) {
						key := fmt.Sprintf("order-%d-%04d", worker, i)
						if resp := gw.post("/orders", key, "{}"); resp.status != 204 || resp.header.Get("X-Of") != key {
							t.Errorf("%s got the status %d with the response to %q, want its own 204: %s",
								key, resp.status, resp.header.Get("X-Of"), resp.body)
						}
						if n := u.effectCount(key); n != 1 {
							t.Errorf("%s took effect %d times, want once", key, n)
						}
					}
				})
			}
			wg.Wait()
		})
	}
}

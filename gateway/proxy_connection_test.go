package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// The service responds to an upload without announcing that it will read nothing more from
// that connection.
func TestProxy_ConnectionIsNotReusedAfterAnUpload(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		method, response string
		status           int
	}{
		"refused":   {"POST", "401 Unauthorized\r\nContent-Length: 0\r\n\r\n", 401},
		"accepted":  {"POST", "202 Accepted\r\nContent-Length: 2\r\n\r\nok", 202},
		"unguarded": {"PUT", "413 Too Large\r\nContent-Length: 2\r\n\r\nno", 413},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := &tcpUpstream{}
			var closed atomic.Int64
			gw := startProxy(t, u.start(t, func(conn net.Conn) {
				for r := bufio.NewReader(conn); ; {
					req, err := http.ReadRequest(r)
					if err != nil {
						return
					}
					if n, _ := io.Copy(io.Discard, req.Body); n > 40_000 {
						fmt.Fprint(conn, "HTTP/1.1 ", c.response)
						_, _ = r.ReadByte()
						closed.Add(1)
						return
					}
					u.recordEffect(req.Header.Get("Idempotency-Key"))
					fmt.Fprintf(conn, "HTTP/1.1 201 Created\r\nContent-Length: 0\r\nX-Conn: %s\r\n\r\n", conn.RemoteAddr())
				}
			}), gateway.Rule{Methods: []string{"POST"}, UpstreamIdle: 1 << 60})

			for i := range int64(3) {
				gw.assertStatusAndCode(gw.send(c.method, "/documents", fmt.Sprint("upload-000", i), strings.Repeat("x", 50_000),
					"Content-Type", "text/plain"), c.status, "")
				if i == 0 {
					waitUntil(t, "the gateway closes the connection", func() bool { return closed.Load() == 1 })
				}

				key := fmt.Sprint("payment-000", i)
				first := gw.assertStatusAndCode(gw.post("/payments", key, "{}"), 201, "")
				next := gw.assertStatusAndCode(gw.post("/payments", key+"-next", "{}"), 201, "")
				if i == 0 && next.header.Get("X-Conn") != first.header.Get("X-Conn") {
					t.Error("the connection of a small request is not reused")
				}
				if n := u.effectCount(key); n != 1 {
					t.Errorf("%s, sent after an upload, ran %d times, want once", key, n)
				}
			}
		})
	}
}

// The service closes its connection in the middle of an upload. Only its response can say
// that nothing has happened.
func TestProxy_ReadsTheResponseToAnInterruptedUpload(t *testing.T) {
	t.Parallel()
	u := &tcpUpstream{}
	gw := startProxy(t, u.start(t, func(conn net.Conn) {
		if req, err := http.ReadRequest(bufio.NewReader(conn)); err == nil && req.URL.Path == "/refuse" {
			fmt.Fprint(conn, "HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Bearer\r\nConnection: close\r\nContent-Length: 7\r\n\r\nexpired")
		}
	}), gateway.Rule{MaxRequestBody: 8 << 20})
	body := strings.Repeat("x", 4<<20)
	for range 20 {
		resp := gw.assertStatusAndCode(gw.post("/refuse", "upload-0001", body, "Content-Type", "text/plain"), 401, "")
		if string(resp.body) != "expired" {
			t.Fatalf("body of the service's early 401 = %q, want expired", resp.body)
		}
		gw.assertKeyStatus(t, "upload-0001", "released")
	}
	gw.assertStatusAndCode(gw.post("/silent", "upload-0002", body, "Content-Type", "text/plain"), 502, "idempotency_uncertain")
}

func TestProxy_QuickFlushedResponseStillGetsTheOutcomeHeader(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		gw, _ := guard(startCluster(t), func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/broken" {
				w.WriteHeader(500)
			}
			for _, part := range []string{`{"id":`, "7}"} {
				fmt.Fprint(w, part)
				w.(http.Flusher).Flush()
			}
			w.Header().Set(http.TrailerPrefix+"X-Sum", "8")
		}, gateway.Rule{})

		for path, outcome := range map[string]string{"/orders": "committed", "/broken": "uncertain"} {
			// On a stalled machine a response may take longer than it is held.
			tries := 0
			waitUntil(t, "a flushed response has its Onced-Outcome header", func() bool {
				tries++
				req, _ := http.NewRequest("POST", gw.server.URL+path, nil)
				req.Header.Set("Idempotency-Key", fmt.Sprint(outcome, tries))
				res, err := gw.httpClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				defer res.Body.Close()
				if body, _ := io.ReadAll(res.Body); string(body) != `{"id":7}` || res.Trailer.Get("X-Sum") != "8" || tries > 3 {
					t.Fatalf("try %d: body %q, header %v, trailer %v; want the whole body, X-Sum, and Onced-Outcome by try 3",
						tries, body, res.Header, res.Trailer)
				}
				return res.Header.Get("Onced-Outcome") == outcome
			})
		}
	})
}

// A stream of any type passes while its handler waits for the caller.
func TestProxy_SlowResponseIsStreamed(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		next := make(chan struct{})
		gw, _ := guard(startCluster(t), func(w http.ResponseWriter, _ *http.Request) {
			for i := range 3 {
				fmt.Fprintln(w, i)
				w.(http.Flusher).Flush()
				nodetest.Receive(t, next)
			}
		}, gateway.Rule{})

		req, _ := http.NewRequest("POST", gw.server.URL+"/export", nil)
		req.Header.Set("Idempotency-Key", "export-0001")
		res, err := gw.httpClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()

		r := bufio.NewReader(res.Body)
		for i := range 3 {
			if line, err := r.ReadString('\n'); line != fmt.Sprintln(i) {
				t.Errorf("line of the stream = %q (%v), want %d", line, err, i)
			}
			next <- struct{}{}
		}
		if rest, err := io.ReadAll(r); err != nil || len(rest) > 0 {
			t.Errorf("after the last line the stream has %q (%v), want its end", rest, err)
		}

		if again := gw.assertStatusAndCode(gw.post("/export", "export-0001", ""), 200, ""); string(again.body) != "0\n1\n2\n" {
			t.Errorf("replay of the stream = %q, want all three lines", again.body)
		}
	})
}

func TestProxy_WarnsOfAnotherProxyBeforeTheService(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"Via", "x-envoy-upstream-service-time"} {
		gw, log := proxyStarter(t)(startCluster(t), func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/meshed" {
				w.Header().Set(name, "1")
			}
		}, gateway.Rule{})
		for i, c := range []struct {
			method, path string
			counted      bool
			warnings     int
		}{{"POST", "/direct", false, 0}, {"GET", "/meshed", false, 0}, {"POST", "/meshed", true, 1}, {"POST", "/meshed", true, 1}} {
			gw.assertStatusAndCode(gw.send(c.method, c.path, fmt.Sprint("order-000", i), ""), 200, "")
			if e := nodetest.Receive(t, gw.events); e.Proxied != c.counted {
				t.Errorf("response header %s, case %v: event = %+v, want Proxied = %t", name, c, e, c.counted)
			}
			log.assertTimesLogged(t, c.warnings, "a proxy is between the gateway and the service")
		}
	}
}

func TestProxy_CallerCannotAskASidecarToRetry(t *testing.T) {
	t.Parallel()
	gw := startProxy(t, startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("X-Envoy-Retry-On"), r.Header.Get("X-Envoy-Retry-Grpc-On"))
	}), gateway.Rule{})
	for method, want := range map[string]string{"POST": "", "GET": "5xxinternal"} {
		if resp := gw.send(method, "/", "order-0001", "", "x-envoy-retry-on", "5xx", "x-envoy-retry-grpc-on", "internal"); string(resp.body) != want {
			t.Errorf("%s: the service got the Envoy retry headers %q, want %q", method, resp.body, want)
		}
	}
}

// lateReadBody delays each read behind the body's last byte until proceed is closed, as a busy machine may.
type lateReadBody struct {
	io.ReadCloser
	left    int64
	proceed <-chan struct{}
}

func (b *lateReadBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		<-b.proceed
	}
	n, err := b.ReadCloser.Read(p)
	b.left -= int64(n)
	return n, err
}

// net/http closes a request's body when the response begins. A later read of it fails, and
// the transport then closes the connection from which the response is coming.
func TestProxy_UnguardedResponseArrivesWholeIfItOvertakesTheEndOfTheRequest(t *testing.T) {
	t.Parallel()
	responseBegan, rest := make(chan struct{}), strings.Repeat("x", 1<<20)
	service := startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.(http.Flusher).Flush()
		nodetest.Receive(t, responseBegan)
		fmt.Fprint(w, rest)
	})
	gw := newTestGateway(t, gateway.Rule{Methods: []string{"POST"}, Upstream: parseURLOrFail(t, service)})
	proxy := gw.guard.Proxy()
	gw.startServerAndClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.Body = &lateReadBody{r.Body, r.ContentLength, responseBegan}
		proxy.ServeHTTP(w, r)
	}))

	req, _ := http.NewRequest("PUT", gw.server.URL+"/reports", strings.NewReader(strings.Repeat("y", 10_000)))
	res, err := gw.server.Client().Do(req) // with keep-alive: without it, net/http leaves the body open
	close(responseBegan)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()

	if body, err := io.ReadAll(res.Body); err != nil || string(body) != rest {
		t.Errorf("response has %d bytes and the error %v, want %d bytes", len(body), err, len(rest))
	}
}

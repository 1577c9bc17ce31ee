package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// logBuffer is a log that a test can read.
type logBuffer struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// countLinesWith counts the lines that contain all of the words.
func (l *logBuffer) countLinesWith(words ...string) (n int) {
	for line := range strings.Lines(l.String()) {
		all := true
		for _, w := range words {
			all = all && strings.Contains(line, w)
		}
		if all {
			n++
		}
	}
	return n
}

// The correlation id goes to the service, back to the caller, into the record, and into
// the one line that is logged for an uncertain key.
func TestCorrelation(t *testing.T) {
	t.Parallel()
	var seen atomic.Value
	service := func(w http.ResponseWriter, r *http.Request) {
		seen.Store(r.Header.Get("X-Correlation-Id"))
		w.Header().Set("X-Correlation-ID", r.Header.Get("X-Correlation-Id"))
		switch r.URL.Path {
		case "/500":
			w.WriteHeader(500)
		case "/cut":
			panic(http.ErrAbortHandler)
		}
	}
	upstream := httptest.NewServer(http.HandlerFunc(service))
	defer upstream.Close()
	log := &logBuffer{}
	logger := slog.New(slog.NewTextHandler(log, nil))

	for name, gw := range map[string]*testGateway{
		"proxy":      startGuardWithLogger(t, logger, upstream.URL, nil),
		"middleware": startGuardWithLogger(t, logger, "", service),
	} {
		for i, path := range []string{"/x", "/500", "/cut"} {
			for _, sent := range []string{"", "mine-1"} {
				key := fmt.Sprintf("order-%s-%d%s", name, i, sent)
				req, _ := http.NewRequest("POST", gw.server.URL+path, nil)
				req.Header.Set("Idempotency-Key", key)
				if sent != "" {
					req.Header.Set("X-Correlation-Id", sent+key)
				}
				resp := gw.doRequest(req)

				id, _ := seen.Load().(string)
				if id == "" || sent != "" && id != sent+key {
					t.Errorf("%s %s: the service got the correlation id %q, want the caller's, or else a new one",
						name, path, id)
				}
				if got := resp.header["X-Correlation-Id"]; resp.err == nil && (len(got) != 1 || got[0] != id) {
					t.Errorf("%s %s: the caller got the correlation ids %q, want only the service's %q",
						name, path, got, id)
				}
				if rec := gw.getRecord(t, key); rec == nil || rec.CorrelationID != id {
					t.Errorf("%s %s: record = %+v, want the correlation id %q", name, path, rec, id)
				}

				want := 1
				if path == "/x" {
					want = 0
					// A replay has the id of its own request.
					if again := gw.post(path, key, "", "X-Correlation-Id", "again"); again.header.Get("X-Correlation-Id") != "again" {
						t.Errorf("%s: the replay has the headers %v, want the retry's own correlation id",
							name, again.header)
					}
				}
				if n := log.countLinesWith("a key is uncertain", id, "rule=/*", "onced resolve", "onced key get"); n != want {
					t.Errorf("%s %s: %d log lines report the uncertain key with its correlation id, want %d:\n%s",
						name, path, n, want, log)
				}
			}
		}
	}
}

func startGuardWithLogger(t *testing.T, logger *slog.Logger, upstream string, handler http.HandlerFunc) *testGateway {
	t.Helper()
	tc := startCluster(t)
	rule := gateway.Rule{}
	if upstream != "" {
		rule.Upstream, _ = url.Parse(upstream)
	}
	guard, err := gateway.New(gateway.Config{Client: tc.newClient(t), Rules: []gateway.Rule{rule}, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	gw := &testGateway{testCluster: tc, t: t, guard: guard}
	if handler != nil {
		gw.serve(guard.Middleware(handler))
		gw.server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	} else {
		gw.serve(guard.Proxy())
	}
	return gw
}

// sharedSpanRecorder records the spans of all tests in this package. It is created when a test first
// needs it.
var sharedSpanRecorder = sync.OnceValue(func() *tracetest.SpanRecorder {
	kept := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(kept)))
	return kept
})

// A request is one span of its sender's trace, and the service sees that span. The span
// of a replay links to the one that did the work: "where is the charge that this response
// came from?"
func TestTrace_ReplayLinksToTheWork(t *testing.T) {
	t.Parallel()
	kept := sharedSpanRecorder()
	const first, second = "4bf92f3577b34da6a3ce929d0e0e4736", "0af7651916cd43dd8448eb211c80319c"
	var seen string
	gw := startMiddleware(t, func(_ http.ResponseWriter, r *http.Request) { seen = r.Header.Get("Traceparent") }, gateway.Rule{Name: "pay"})
	sent := func(trace string) []string { return []string{"Traceparent", "00-" + trace + "-00f067aa0ba902b7-01"} }
	gw.assertStatus(gw.post("/pay", "order-0001", "", sent(first)...), 200, "")
	gw.assertStatus(gw.post("/pay", "order-0001", "", sent(second)...), 200, "")
	of := map[string]sdktrace.ReadOnlySpan{}
	for _, s := range kept.Ended() {
		of[s.SpanContext().TraceID().String()] = s
	}
	work, replay := of[first], of[second]
	if work == nil || replay == nil {
		t.Fatalf("the traces of the requests have no spans: %v", of)
	}
	if id := work.SpanContext().SpanID().String(); !strings.Contains(seen, first+"-"+id) {
		t.Errorf("the service got the Traceparent %q, want the guard's span %s in it", seen, id)
	}
	if links := replay.Links(); len(links) != 1 || links[0].SpanContext.SpanID() != work.SpanContext().SpanID() {
		t.Errorf("the replay's span links to %v, want one link to the span of the first request", links)
	}
	for _, a := range append(work.Attributes(), replay.Attributes()...) {
		if strings.Contains(a.Value.String(), "order-0001") {
			t.Errorf("a span names the key: %v", a)
		}
	}
}

// startUpgradingUpstream returns a service that accepts every upgrade except the one to "later". It
// then serves everything that it reads from the connection as requests, and each of
// them takes effect.
func startUpgradingUpstream(t *testing.T) (*tcpUpstream, string) {
	u := &tcpUpstream{}
	return u, u.start(t, func(conn net.Conn) {
		r := bufio.NewReader(conn)
		for asked := false; ; {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, req.Body)
			if key := req.Header.Get("Idempotency-Key"); key != "" {
				u.recordEffect(key)
				if asked {
					t.Errorf("%s came over a connection that somebody had asked to upgrade", key)
				}
			}
			up := req.Header.Get("Upgrade")
			if asked = up == "later"; up != "" && !asked {
				fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", up)
				continue
			}
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
		}
	})
}

// upgradeThenPost asks for an upgrade, and sends a guarded request over the resulting
// connection.
func (gw *testGateway) upgradeThenPost(protocol, key string) (status int) {
	gw.t.Helper()
	conn, err := net.Dial("tcp", gw.server.Listener.Addr().String())
	if err != nil {
		gw.t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(nodetest.Limit))
	r := bufio.NewReader(conn)
	fmt.Fprintf(conn, "GET /x HTTP/1.1\r\nHost: a\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: %s\r\nHTTP2-Settings: AAAA\r\n\r\n", protocol)
	res, err := http.ReadResponse(r, nil)
	if err != nil {
		gw.t.Fatal(err)
	}
	if res.StatusCode == http.StatusOK {
		_, _ = io.Copy(io.Discard, res.Body)
	}
	fmt.Fprintf(conn, "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: %s\r\nContent-Length: 0\r\n\r\n", key)
	_, _ = http.ReadResponse(r, nil)
	return res.StatusCode
}

// An unguarded request cannot open a way around the guard. When it could, a key took
// effect twice.
func TestUpgrade_OpensNoTunnel(t *testing.T) {
	t.Parallel()
	u, upstream := startUpgradingUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{})
	allowing := startProxy(t, upstream, gateway.Rule{Upgrade: true})
	for i, c := range []struct {
		gw       *testGateway
		protocol string
		status   int
	}{
		{gw, "websocket", 200}, {gw, "h2c", 200}, {allowing, "h2c", 200}, {allowing, "websocket, HTTP/2.0", 200}, {allowing, "TLS/1.0", 200}, {allowing, "websocket", 101},
	} {
		key := fmt.Sprintf("order-%04d", i)
		if c.status != 101 {
			c.gw.assertStatus(c.gw.post("/x", key, ""), 200, "")
		}
		if status := c.gw.upgradeThenPost(c.protocol, key); status != c.status {
			t.Errorf("upgrade to %s: status = %d, want %d", c.protocol, status, c.status)
		}
		if n := u.effectCount(key); n != 1 {
			t.Errorf("upgrade to %s: %s took effect %d times, want once", c.protocol, key, n)
		}
	}
	// A guarded request never shares a connection with an upgrade, not even with a
	// refused one.
	allowing.assertStatus(allowing.send("GET", "/x", "", "", "Connection", "Upgrade", "Upgrade", "later"), 200, "")
	allowing.assertStatus(allowing.post("/x", "order-0100", ""), 200, "")
}

// A middleware leaves the protocols of a handler alone, except HTTP.
func TestUpgrade_Middleware(t *testing.T) {
	t.Parallel()
	gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Upgrade"))
	}, gateway.Rule{Path: "/pay"})
	for _, path := range []string{"/pay", "/x"} {
		for protocol, want := range map[string]string{"websocket": "websocket", "h2c": "", "h2c, websocket": ""} {
			resp := gw.assertStatus(gw.send("GET", path, "", "", "Connection", "Upgrade", "Upgrade", protocol), 200, "")
			if strings.TrimSpace(string(resp.body)) != want {
				t.Errorf("upgrade to %s: the handler got Upgrade: %q, want %q", protocol, resp.body, want)
			}
		}
	}
}

func TestUpgrade_RefusalNamesItsSetting(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		guard    guardStarter
		rule     gateway.Rule
		protocol string
		warns    int
	}{
		{proxyStarter(t), gateway.Rule{}, "websocket", 1},
		{proxyStarter(t), gateway.Rule{}, "h2c", 0}, // no setting allows it
		{proxyStarter(t), gateway.Rule{Upgrade: true}, "websocket", 0},
		{proxyStarter(t), gateway.Rule{Mode: gateway.Observe}, "websocket", 0},
		{middlewareStarter(t), gateway.Rule{}, "websocket", 0},
	} {
		var shop countingService
		gw, log := c.guard(startCluster(t), shop.serveReceipt, c.rule)
		for _, path := range []string{"/live", "/chat"} {
			gw.assertStatus(gw.send("GET", path, "", "", "Connection", "Upgrade", "Upgrade", c.protocol), 200, "")
		}
		log.assertCount(t, c.warns, "upgrade = true")
	}
}

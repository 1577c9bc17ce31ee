package gatewayserver

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/oncedtest"
)

// runningGateway is a gateway in this process.
type runningGateway struct {
	t              *testing.T
	address, admin string
	stop           func()
	waitForExit    func() error // waits for the end of Serve

	mu  sync.Mutex // guards log
	log strings.Builder
}

func (g *runningGateway) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.log.Write(b)
}

func (g *runningGateway) logContains(words string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return strings.Contains(g.log.String(), words)
}

// newGatewayConfig returns the configuration of a gateway between these handlers.
func newGatewayConfig(t *testing.T, node http.Handler, service http.HandlerFunc, settings string) *Config {
	n, s := httptest.NewServer(node), httptest.NewServer(service)
	t.Cleanup(n.Close)
	t.Cleanup(s.Close)
	c, err := loadConfigText(t, fmt.Sprintf("endpoints = [%q]\nupstream = %q\n%s", n.URL, s.URL, settings))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func startGateway(t *testing.T, c *Config) *runningGateway {
	ctx, stop := context.WithCancel(t.Context())
	g := &runningGateway{t: t, stop: stop}
	summary, result := make(chan string, 1), make(chan error, 1)
	go func() {
		result <- Serve(ctx, c, slog.New(slog.NewTextHandler(g, nil)), func(s string) { summary <- s })
		close(summary)
	}()
	g.waitForExit = sync.OnceValue(func() error { return nodetest.Receive(t, result) })
	t.Cleanup(func() { _ = g.waitForExit() })
	m := regexp.MustCompile(`gateway on (\S+), admin on (\S+): `).FindStringSubmatch(nodetest.Receive(t, summary))
	if m == nil {
		t.Fatalf("the gateway did not report its addresses, and Serve returned %v", g.waitForExit())
	}
	g.address, g.admin = m[1], m[2]
	return g
}

// sendRequest sends a request, and returns the head of its response.
func (g *runningGateway) sendRequest(method, path string) (*http.Response, error) {
	req, _ := http.NewRequest(method, "http://"+g.address+path, nil)
	req.Header.Set("Idempotency-Key", "key-of-"+strings.Trim(path, "/"))
	return (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
}

func (g *runningGateway) fetchMetrics() string {
	res, err := http.Get("http://" + g.admin + "/metrics")
	if err != nil {
		g.t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return string(text)
}

// eventStreamHandler starts an event stream, and ends it with a second event when end is closed.
func eventStreamHandler(end <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintln(w, "first")
		w.(http.Flusher).Flush()
		select {
		case <-end:
			fmt.Fprintln(w, "last")
		case <-r.Context().Done():
		}
	}
}

// openEventStream returns a stream after its first event.
func (g *runningGateway) openEventStream(method, path string) io.Reader {
	res, err := g.sendRequest(method, path)
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { res.Body.Close() })
	stream := bufio.NewReader(res.Body)
	if line, err := stream.ReadString('\n'); line != "first\n" {
		g.t.Fatalf("first line of the stream = %q, %v; want \"first\"", line, err)
	}
	return stream
}

func TestStop_EndsOnlyUnguardedStreams(t *testing.T) {
	t.Parallel()
	end := make(chan struct{})
	g := startGateway(t, newGatewayConfig(t, oncedtest.New(t), eventStreamHandler(end), ""))
	browser, guarded := g.openEventStream("GET", "/events"), g.openEventStream("POST", "/export")
	g.stop()
	if rest, err := io.ReadAll(browser); err == nil {
		t.Errorf("a stream that was cut looks complete: %q", rest)
	}
	close(end)
	if rest, err := io.ReadAll(guarded); string(rest) != "last\n" || err != nil {
		t.Errorf("rest of the guarded stream after the stop = %q, %v; want its last event", rest, err)
	}
	if err := g.waitForExit(); err != nil || g.logContains("closing the connections") {
		t.Errorf("Serve returned %v, want a clean stop that closes no connection by force:\n%s", err, &g.log)
	}
}

func TestStop_WaitsAsLongAsTheRouteAllows(t *testing.T) {
	t.Parallel()
	arrived, end := make(chan struct{}), make(chan struct{})
	c := newGatewayConfig(t, oncedtest.New(t), func(w http.ResponseWriter, _ *http.Request) {
		close(arrived)
		nodetest.Receive(t, end)
		w.WriteHeader(201)
	}, `upstream-timeout = "2m"`)
	c.minDrainTime = time.Millisecond
	g := startGateway(t, c)
	go func() {
		nodetest.Receive(t, arrived)
		g.stop()
		<-time.After(300 * time.Millisecond) // the work outlasts minDrainTime
		close(end)
	}()
	res, err := g.sendRequest("POST", "/payout")
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if err := g.waitForExit(); err != nil || res.StatusCode != 201 || res.Header.Get("Onced-Outcome") != "committed" {
		t.Errorf("stop during a slow request: Serve returned %v, response %d %v; want nil, and 201 committed",
			err, res.StatusCode, res.Header)
	}
}

func TestTLS_ListenerFollowsItsFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	authority, own, err := pki.NewAuthority("shop", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir, roots := t.TempDir(), x509.NewCertPool()
	roots.AppendCertsFromPEM(own.Cert)
	write := func(name string, text []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	issue := func(id string) {
		p, err := authority.Issue(pki.Node, id, []string{"127.0.0.1"}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		write("tls.crt", p.Cert)
		write("tls.key", p.Key)
	}

	c := newGatewayConfig(t, oncedtest.New(t), func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("X-Forwarded-Proto"))
	}, fmt.Sprintf("tls-dir = %q", dir))
	if _, err := c.openListenerCertificate(nil); err == nil || !strings.Contains(err.Error(), "there is no tls.crt") {
		t.Errorf("an empty tls-dir: error = %v, want one that names tls.crt", err)
	}

	issue("old")
	g := startGateway(t, c)
	caller := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true, DisableKeepAlives: true}}
	shown := func() string {
		res, err := caller.Get("https://" + g.address)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if scheme, _ := io.ReadAll(res.Body); string(scheme) != "https" || res.ProtoMajor != 1 {
			t.Fatalf("the service got X-Forwarded-Proto %q, and the caller %s; want https and HTTP/1",
				scheme, res.Proto)
		}
		name, _ := pki.NameIn(res.TLS.PeerCertificates[0])
		return name.ID
	}

	if res, err := g.sendRequest("POST", "/plain"); err == nil && res.StatusCode != 400 {
		t.Errorf("plain HTTP to the TLS listener: status = %d, want 400", res.StatusCode)
	}

	write("tls.key", []byte("half a file"))
	nodetest.Eventually(t, "the broken key is noticed", func() bool { return shown() == "old" && g.logContains("cannot load the new certificates") })
	issue("new")
	nodetest.Eventually(t, "the new certificate is shown", func() bool { return shown() == "new" })
	if !strings.Contains(g.fetchMetrics(), "\nonced_gateway_certificate_expires_seconds ") {
		t.Error("/metrics lacks onced_gateway_certificate_expires_seconds")
	}
}

func TestLoad_UpstreamTLS(t *testing.T) {
	const routes = "upstream = 'http://a.example'\nupstream-ca-file = 'ca.crt'\n[[routes]]\n"
	if _, err := loadConfigText(t, routes); err == nil || !strings.Contains(err.Error(), "need an https:// upstream") {
		t.Errorf("upstream-ca-file with an http:// upstream: error = %v, want one that asks for https://", err)
	}
	c, err := loadConfigText(t, routes+"[[routes]]\nupstream = 'https://b.example'\n", "upstream-client-cert", "own.crt")
	if err != nil || c.rules[1].UpstreamCAFile != "ca.crt" || c.rules[1].UpstreamClientCert != "own.crt" {
		t.Errorf("Load = %+v, %v; want ca.crt and own.crt on the https:// route", c, err)
	}
}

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

// running is a gateway in this process.
type running struct {
	t              *testing.T
	address, admin string
	stop           func()
	ended          func() error // waits for the end of Serve

	mu  sync.Mutex // guards log
	log strings.Builder
}

func (r *running) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(b)
}

func (r *running) logged(words string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Contains(r.log.String(), words)
}

// configure returns the configuration of a gateway between these handlers.
func configure(t *testing.T, node http.Handler, service http.HandlerFunc, settings string) *Config {
	n, s := httptest.NewServer(node), httptest.NewServer(service)
	t.Cleanup(n.Close)
	t.Cleanup(s.Close)
	c, err := loadText(t, fmt.Sprintf("endpoints = [%q]\nupstream = %q\n%s", n.URL, s.URL, settings))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func start(t *testing.T, c *Config) *running {
	ctx, stop := context.WithCancel(t.Context())
	r := &running{t: t, stop: stop}
	summary, result := make(chan string, 1), make(chan error, 1)
	go func() {
		result <- Serve(ctx, c, slog.New(slog.NewTextHandler(r, nil)), func(s string) { summary <- s })
		close(summary)
	}()
	r.ended = sync.OnceValue(func() error { return nodetest.Receive(t, result) })
	t.Cleanup(func() { _ = r.ended() })
	m := regexp.MustCompile(`gateway on (\S+), admin on (\S+): `).FindStringSubmatch(nodetest.Receive(t, summary))
	if m == nil {
		t.Fatalf("the gateway did not report its addresses, and Serve returned %v", r.ended())
	}
	r.address, r.admin = m[1], m[2]
	return r
}

// begin sends a request, and returns the head of its response.
func (r *running) begin(method, path string) (*http.Response, error) {
	req, _ := http.NewRequest(method, "http://"+r.address+path, nil)
	req.Header.Set("Idempotency-Key", "key-of-"+strings.Trim(path, "/"))
	return (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
}

func (r *running) metrics() string {
	res, err := http.Get("http://" + r.admin + "/metrics")
	if err != nil {
		r.t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return string(text)
}

// events starts an event stream, and ends it with a second event when end is closed.
func events(end <-chan struct{}) http.HandlerFunc {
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

// listen returns a stream after its first event.
func (r *running) listen(method, path string) io.Reader {
	res, err := r.begin(method, path)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { res.Body.Close() })
	stream := bufio.NewReader(res.Body)
	if line, err := stream.ReadString('\n'); line != "first\n" {
		r.t.Fatalf("first line of the stream = %q, %v; want \"first\"", line, err)
	}
	return stream
}

func TestStop_EndsOnlyUnguardedStreams(t *testing.T) {
	t.Parallel()
	end := make(chan struct{})
	g := start(t, configure(t, oncedtest.New(t), events(end), ""))
	browser, guarded := g.listen("GET", "/events"), g.listen("POST", "/export")
	g.stop()
	if rest, err := io.ReadAll(browser); err == nil {
		t.Errorf("a stream that was cut looks complete: %q", rest)
	}
	close(end)
	if rest, err := io.ReadAll(guarded); string(rest) != "last\n" || err != nil {
		t.Errorf("rest of the guarded stream after the stop = %q, %v; want its last event", rest, err)
	}
	if err := g.ended(); err != nil || g.logged("closing the connections") {
		t.Errorf("Serve returned %v, want a clean stop that closes no connection by force:\n%s", err, &g.log)
	}
}

func TestStop_WaitsAsLongAsTheRouteAllows(t *testing.T) {
	t.Parallel()
	arrived, end := make(chan struct{}), make(chan struct{})
	c := configure(t, oncedtest.New(t), func(w http.ResponseWriter, _ *http.Request) {
		close(arrived)
		nodetest.Receive(t, end)
		w.WriteHeader(201)
	}, `upstream-timeout = "2m"`)
	c.minDrainTime = time.Millisecond
	g := start(t, c)
	go func() {
		nodetest.Receive(t, arrived)
		g.stop()
		<-time.After(300 * time.Millisecond) // the work outlasts minDrainTime
		close(end)
	}()
	res, err := g.begin("POST", "/payout")
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if err := g.ended(); err != nil || res.StatusCode != 201 || res.Header.Get("Onced-Outcome") != "committed" {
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

	c := configure(t, oncedtest.New(t), func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("X-Forwarded-Proto"))
	}, fmt.Sprintf("tls-dir = %q", dir))
	if _, err := c.openListenerCertificate(nil); err == nil || !strings.Contains(err.Error(), "there is no tls.crt") {
		t.Errorf("an empty tls-dir: error = %v, want one that names tls.crt", err)
	}

	issue("old")
	g := start(t, c)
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

	if res, err := g.begin("POST", "/plain"); err == nil && res.StatusCode != 400 {
		t.Errorf("plain HTTP to the TLS listener: status = %d, want 400", res.StatusCode)
	}

	write("tls.key", []byte("half a file"))
	nodetest.Eventually(t, "the broken key is noticed", func() bool { return shown() == "old" && g.logged("cannot load the new certificates") })
	issue("new")
	nodetest.Eventually(t, "the new certificate is shown", func() bool { return shown() == "new" })
	if !strings.Contains(g.metrics(), "\nonced_gateway_certificate_expires_seconds ") {
		t.Error("/metrics lacks onced_gateway_certificate_expires_seconds")
	}
}

func TestLoad_UpstreamTLS(t *testing.T) {
	const routes = "upstream = 'http://a.example'\nupstream-ca-file = 'ca.crt'\n[[routes]]\n"
	if _, err := loadText(t, routes); err == nil || !strings.Contains(err.Error(), "need an https:// upstream") {
		t.Errorf("upstream-ca-file with an http:// upstream: error = %v, want one that asks for https://", err)
	}
	c, err := loadText(t, routes+"[[routes]]\nupstream = 'https://b.example'\n", "upstream-client-cert", "own.crt")
	if err != nil || c.rules[1].UpstreamCAFile != "ca.crt" || c.rules[1].UpstreamClientCert != "own.crt" {
		t.Errorf("Load = %+v, %v; want ca.crt and own.crt on the https:// route", c, err)
	}
}

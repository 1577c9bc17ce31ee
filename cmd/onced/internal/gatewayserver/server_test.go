package gatewayserver

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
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

func (g *runningGateway) readLog() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.log.String()
}

func (g *runningGateway) logContains(words string) bool { return strings.Contains(g.readLog(), words) }

// startBackendsAndLoadConfig returns the configuration of a gateway between these handlers.
func startBackendsAndLoadConfig(t *testing.T, node http.Handler, service http.HandlerFunc, settings string) *Config {
	n, s := httptest.NewServer(node), httptest.NewServer(service)
	t.Cleanup(n.Close)
	t.Cleanup(s.Close)
	if !strings.Contains(settings, "namespace") {
		settings = "namespace = 'default'\n" + settings
	}
	c, err := loadCompleteConfigText(t, fmt.Sprintf("endpoints = [%q]\nupstream = %q\n%s", n.URL, s.URL, settings))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func startGateway(t *testing.T, c *Config) *runningGateway {
	return runGateway(t, func(ctx context.Context, hooks StartHooks) error {
		return (&gatewayProcess{live: c.source, keeper: &acceptedFileKeeper{}, hooks: hooks}).serve(ctx, c)
	})
}

func runGateway(t *testing.T, run func(context.Context, StartHooks) error) *runningGateway {
	ctx, stop := context.WithCancel(t.Context())
	g := &runningGateway{t: t, stop: stop}
	summary, result := make(chan string, 1), make(chan error, 1)
	go func() {
		result <- run(ctx, StartHooks{
			WaitsForFile: func(error) {},
			Prepare:      func(*Config) *slog.Logger { return slog.New(slog.NewTextHandler(g, nil)) },
			Started:      func(s string) { summary <- s },
			Refused:      func(error) {},
		})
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

// sendKeyedRequest sends a request, and returns the head of its response.
func (g *runningGateway) sendKeyedRequest(method, path string) (*http.Response, error) {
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

// openEventStream returns a stream after its first event.
func (g *runningGateway) openEventStream(method, path string) io.Reader {
	res, err := g.sendKeyedRequest(method, path)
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

func (g *runningGateway) postAndGetStatus(path string) int {
	res, err := g.sendKeyedRequest("POST", path)
	if err != nil {
		g.t.Fatal(err)
	}
	res.Body.Close()
	return res.StatusCode
}

func TestLineageThatMatchesLetsRequestsRun(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, lineage := range []string{"", "dev", "any"} {
		t.Run(lineage, func(t *testing.T) {
			t.Parallel()
			var runs atomic.Int64
			g := startGateway(t, startBackendsAndLoadConfig(t, oncedtest.New(t),
				func(http.ResponseWriter, *http.Request) { runs.Add(1) }, fmt.Sprintf("lineage = %q", lineage)))
			if status := g.postAndGetStatus("/pay"); status != 200 || runs.Load() != 1 {
				t.Errorf("POST: status %d after %d runs, want 200 after 1", status, runs.Load())
			}
			if g.logContains("another cluster") {
				t.Error("the log speaks of another cluster")
			}
		})
	}
	if _, err := loadConfigText(t, "upstream = 'http://a.example'", "lineage", "two words"); err == nil || !strings.Contains(err.Error(), "--lineage") {
		t.Errorf("a malformed lineage: error = %v, want one that names --lineage", err)
	}
}

func TestLineageOfAnotherClusterGives503(t *testing.T) { // not parallel: it shortens the timeouts
	for timeout := range nodetest.GrowingTimeouts(200 * time.Millisecond) {
		c := startBackendsAndLoadConfig(t, oncedtest.New(t),
			func(http.ResponseWriter, *http.Request) { t.Error("the request ran") }, `lineage = "production"`)
		var g *runningGateway
		nodetest.WithShortTimeouts(timeout, func() { g = startGateway(t, c) })
		if status := g.postAndGetStatus("/pay"); status != 503 {
			t.Fatalf("status = %d, want 503", status)
		}
		if g.logContains("belong to another cluster") && g.logContains("production") && g.logContains("refused: an endpoint belongs to another cluster") {
			return
		}
	}
	t.Error("the log does not name the other cluster")
}

func TestMembersAreDiscoveredUnlessDisabled(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]bool{"": true, "discovery = false": false} {
		var asked atomic.Bool
		cluster := oncedtest.New(t)
		g := startGateway(t, startBackendsAndLoadConfig(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/cluster" {
				asked.Store(true)
			}
			cluster.ServeHTTP(w, r)
		}), func(http.ResponseWriter, *http.Request) {}, setting))
		g.postAndGetStatus("/pay")
		nodetest.Eventually(t, "the members are asked for", func() bool { return asked.Load() || !want })
		if g.stop(); g.waitForExit() != nil || asked.Load() != want {
			t.Errorf("with %q: discovered the members = %t, Serve returned %v; want %t and nil",
				setting, asked.Load(), g.waitForExit(), want)
		}
	}
}

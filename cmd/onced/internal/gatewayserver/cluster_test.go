package gatewayserver

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

func (g *runningGateway) post(path string) int {
	res, err := g.sendRequest("POST", path)
	if err != nil {
		g.t.Fatal(err)
	}
	res.Body.Close()
	return res.StatusCode
}

func TestLineage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, lineage := range []string{"", "dev", "any"} {
		t.Run(lineage, func(t *testing.T) {
			t.Parallel()
			var runs atomic.Int64
			g := startGateway(t, newGatewayConfig(t, oncedtest.New(t),
				func(http.ResponseWriter, *http.Request) { runs.Add(1) }, fmt.Sprintf("lineage = %q", lineage)))
			if status := g.post("/pay"); status != 200 || runs.Load() != 1 {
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

func TestLineageOfAnotherCluster(t *testing.T) { // not parallel: it shortens the timeouts
	for timeout := range nodetest.GrowingTimeouts(200 * time.Millisecond) {
		c := newGatewayConfig(t, oncedtest.New(t), func(http.ResponseWriter, *http.Request) { t.Error("the request ran") }, `lineage = "production"`)
		var g *runningGateway
		nodetest.ShortenTimeouts(timeout, func() { g = startGateway(t, c) })
		if status := g.post("/pay"); status != 503 {
			t.Fatalf("status = %d, want 503", status)
		}
		if g.logContains("belong to another cluster") && g.logContains("production") && g.logContains("refused: an endpoint belongs to another cluster") {
			return
		}
	}
	t.Error("the log does not name the other cluster")
}

func TestDiscovery(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]bool{"": true, "discovery = false": false} {
		var asked atomic.Bool
		cluster := oncedtest.New(t)
		g := startGateway(t, newGatewayConfig(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/cluster" {
				asked.Store(true)
			}
			cluster.ServeHTTP(w, r)
		}), func(http.ResponseWriter, *http.Request) {}, setting))
		g.post("/pay")
		nodetest.Eventually(t, "the members are asked for", func() bool { return asked.Load() || !want })
		if g.stop(); g.waitForExit() != nil || asked.Load() != want {
			t.Errorf("with %q: discovered the members = %t, Serve returned %v; want %t and nil",
				setting, asked.Load(), g.waitForExit(), want)
		}
	}
}

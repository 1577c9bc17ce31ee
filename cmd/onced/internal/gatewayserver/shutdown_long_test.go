//go:build long

package gatewayserver

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

// The client gives an outcome to its background work after 30 s, so this takes 40.
func TestStop_ReportsUnrecordedOutcomes(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	cluster := oncedtest.New(t)
	g := startGateway(t, startBackendsAndLoadConfig(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			panic(http.ErrAbortHandler)
		}
		cluster.ServeHTTP(w, r)
	}), func(http.ResponseWriter, *http.Request) { down.Store(true) }, ""))
	if status := g.postAndGetStatus("/pay"); status != 200 {
		t.Fatalf("POST while the cluster goes down: status = %d, want 200", status)
	}
	nodetest.Eventually(t, "the gauge shows the outcome", func() bool { return strings.Contains(g.fetchMetrics(), "\nonced_gateway_unrecorded_outcomes 1\n") })
	g.stop()
	if err := g.waitForExit(); err == nil || !strings.Contains(err.Error(), "not accepted 1 ") {
		t.Errorf("Serve returned %v, want an error about 1 outcome that the cluster has not accepted", err)
	}
	if !g.logContains("key=key-of-pay verdict=committed") {
		t.Errorf("the outcome is not logged:\n%s", &g.log)
	}
}

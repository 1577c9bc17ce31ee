//go:build prometheus

package monitoring_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// order makes customers send new orders until the test ends.
func (g *gateway) order(t *testing.T) {
	var customers sync.WaitGroup
	t.Cleanup(customers.Wait)
	customers.Go(func() {
		pace := time.NewTicker(200 * time.Millisecond)
		defer pace.Stop()
		for n := 0; t.Context().Err() == nil; n++ {
			g.post("/orders", fmt.Sprintf("order-%s-%06d", g.listen, n))
			<-pace.C
		}
	})
}

// fires waits until each of these alerts has fired for the gateways. It returns the texts of all
// that have fired.
func (p *prometheus) fires(names ...string) map[string]string {
	p.t.Helper()
	said := map[string]string{}
	defer func() { p.t.Logf("these have fired: %q", slices.Sorted(maps.Keys(said))) }()
	nodetest.Eventually(p.t, fmt.Sprintf("%q fire", names), func() bool {
		for _, a := range p.alerts() {
			if a.Labels["job"] == "gateways" {
				said[a.Labels["alertname"]] = a.Annotations["summary"] + "\n" + a.Annotations["description"]
			}
		}
		return !slices.ContainsFunc(names, func(name string) bool { return said[name] == "" })
	})
	return said
}

// Each alert on gateways fires for its real cause, and names the gateway.
func TestGatewayAlertsFire(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	arrived, answer := make(chan struct{}), make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(arrived)
		select {
		case <-answer:
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(slow.Close)

	healthy := c.startGateway("healthy", slow.URL, "127.0.0.1")
	revoked := c.startGateway("revoked", service(t), "127.0.0.1")
	distrustful := c.startGateway("distrustful", service(t), "127.0.0.9")
	killed := c.startGateway("killed", service(t), "127.0.0.1")
	p := startPrometheus(t, c, newPager(t).URL, healthy, revoked, distrustful, killed)
	if said := p.fires(); len(said) > 0 {
		t.Fatalf("alerts fire without a fault: %q", said)
	}

	if status, answer := c.ask(0, "DELETE", "/v1/tokens/revoked", ""); status/100 != 2 {
		t.Fatalf("revoking the gateway's API token = %d %s, want success", status, answer)
	}
	revoked.order(t)
	distrustful.order(t)
	killed.Kill()
	revoked.post("/refunds", "refund-0001") // a single one is enough
	said := p.fires("OncedGatewayRefusing", "OncedGatewayCallersUnknown", "OncedGatewayDown", "OncedGatewayUnguarded")
	if len(said) != 4 || !strings.Contains(said["OncedGatewayDown"], killed.admin) ||
		!strings.Contains(said["OncedGatewayRefusing"], "idempotency_unavailable at "+revoked.admin) {
		t.Errorf("the alerts say %q, want four, with %s down and %s refusing", said, killed.admin, revoked.admin)
	}

	go healthy.post("/orders", "order-in-flight")
	nodetest.Eventually(t, "the service has the order", func() bool {
		select {
		case <-arrived:
			return true
		default:
			return false
		}
	})
	for _, node := range c.Procs {
		node.Kill()
	}
	close(answer)
	if text := p.fires("OncedGatewayUnrecorded")["OncedGatewayUnrecorded"]; !strings.Contains(text, healthy.admin) {
		t.Errorf("OncedGatewayUnrecorded says %q, want it to name the gateway %s", text, healthy.admin)
	}

	for _, g := range []*gateway{healthy, revoked, distrustful} {
		g.Kill()
	}
	p.fires("OncedNoGateway")
}

//go:build prometheus

package monitoring_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// keepSendingOrders makes customers send new orders until the test ends.
func (g *gatewayProcess) keepSendingOrders(t *testing.T) {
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

// waitForGatewayAlerts waits until each of these alerts has fired for the gateways. It returns the texts of all
// that have fired.
func (p *prometheusServer) waitForGatewayAlerts(names ...string) map[string]string {
	p.t.Helper()
	textByAlert := map[string]string{}
	defer func() { p.t.Logf("these have fired: %q", slices.Sorted(maps.Keys(textByAlert))) }()
	nodetest.Eventually(p.t, fmt.Sprintf("%q fire", names), func() bool {
		for _, a := range p.firingAlerts() {
			if a.Labels["job"] == "gateways" {
				textByAlert[a.Labels["alertname"]] = a.Annotations["summary"] + "\n" + a.Annotations["description"]
			}
		}
		return !slices.ContainsFunc(names, func(name string) bool { return textByAlert[name] == "" })
	})
	return textByAlert
}

// Each alert on gateways fires for its real cause, and names the gateway.
func TestGatewayAlertsFire(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	arrived, response := make(chan struct{}), make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(arrived)
		select {
		case <-response:
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(slow.Close)

	healthy := c.startGateway("healthy", slow.URL, "127.0.0.1")
	revoked := c.startGateway("revoked", startUpstream(t), "127.0.0.1")
	distrustful := c.startGateway("distrustful", startUpstream(t), "127.0.0.9")
	killed := c.startGateway("killed", startUpstream(t), "127.0.0.1")
	p := startPrometheus(t, c, startFakePager(t).URL, healthy, revoked, distrustful, killed)
	if textByAlert := p.waitForGatewayAlerts(); len(textByAlert) > 0 {
		t.Fatalf("alerts fire without a fault: %q", textByAlert)
	}

	if status, response := c.callNode(0, "DELETE", "/v1/tokens/revoked", ""); status/100 != 2 {
		t.Fatalf("revoking the gateway's API token = %d %s, want success", status, response)
	}
	revoked.keepSendingOrders(t)
	distrustful.keepSendingOrders(t)
	killed.Kill()
	revoked.post("/refunds", "refund-0001") // a single one is enough
	if err := os.WriteFile(distrustful.configFile, []byte(readFile(t, distrustful.configFile)+`key = ["body:/order"]`), 0o600); err != nil {
		t.Fatal(err)
	}
	distrustful.Signal(syscall.SIGHUP)
	textByAlert := p.waitForGatewayAlerts(
		"OncedGatewayRefusing", "OncedGatewayCallersUnknown", "OncedGatewayDown", "OncedGatewayUnguarded", "OncedGatewayReloadRefused")
	if len(textByAlert) != 5 || !strings.Contains(textByAlert["OncedGatewayDown"], killed.admin) ||
		!strings.Contains(textByAlert["OncedGatewayRefusing"], "idempotency_unavailable at "+revoked.admin) {
		t.Errorf("the alerts say %q, want five, with %s down and %s refusing", textByAlert, killed.admin, revoked.admin)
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
	close(response)
	if text := p.waitForGatewayAlerts("OncedGatewayUnrecorded")["OncedGatewayUnrecorded"]; !strings.Contains(text, healthy.admin) {
		t.Errorf("OncedGatewayUnrecorded says %q, want it to name the gateway %s", text, healthy.admin)
	}

	for _, g := range []*gatewayProcess{healthy, revoked, distrustful} {
		g.Kill()
	}
	p.waitForGatewayAlerts("OncedNoGateway")
}

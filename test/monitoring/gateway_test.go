package monitoring_test

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// gatewayProcess is a process that guards /orders of a service, and tells its callers apart.
type gatewayProcess struct {
	*nodetest.Process
	listen, admin string
	configFile    string
}

// startUpstream starts a service that responds to every request with 201.
func startUpstream(t *testing.T) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusCreated) }))
	t.Cleanup(s.Close)
	return s.URL
}

// startGateway runs the command of the systemd unit, with an API token that has this name.
func (c *testCluster) startGateway(name, upstream, trustedProxy string) *gatewayProcess {
	t := c.t
	t.Helper()
	c.callNode(0, "PUT", "/v1/namespaces/shop", `{"caller":"header:X-User-Id"}`)
	var token struct {
		Secret string `json:"secret"`
	}
	added := c.mustCall(http.StatusCreated, "POST", "/v1/tokens", `{"name":"`+name+`","role":"write","namespaces":["shop"]}`)
	if err := json.Unmarshal([]byte(added), &token); err != nil {
		t.Fatal(err)
	}

	dir, port := t.TempDir(), nodetest.FreePorts(t, 2)
	g := &gatewayProcess{listen: nodetest.Address(port), admin: nodetest.Address(port + 1), configFile: filepath.Join(dir, "gateway.toml")}
	settings := fmt.Sprintf(`listen = %q
admin-listen = %q
endpoints = ["%s"]
ca-file = %q
token-file = %q
namespace = "shop"
upstream = %q
trusted-proxies = [%q]

[[routes]]
path = "/orders"
`, g.listen, g.admin, strings.Join(c.URLs(), `", "`), c.CAFile, filepath.Join(dir, "token"), upstream, trustedProxy)
	for file, text := range map[string]string{"gateway.toml": settings, "token": token.Secret} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	command := regexp.MustCompile(`(?m)^ExecStart=/usr/local/bin/onced (.*)$`).FindStringSubmatch(readFile(t, "../../deploy/systemd/onced-gateway.service"))
	g.Process = nodetest.Start(t, strings.Fields(strings.ReplaceAll(command[1], "/etc/onced-gateway", dir))...)
	g.WaitForLine("gateway on ")
	return g
}

// post sends a customer's request with a key. Status 0 means that there was no response.
func (g *gatewayProcess) post(path, key string) int {
	req, _ := http.NewRequest("POST", "http://"+g.listen+path, strings.NewReader(`{}`))
	req.Header.Set("Idempotency-Key", key)
	req.Header.Set("X-User-Id", "customer-1")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	res.Body.Close()
	return res.StatusCode
}

// sendRequestsAndScrapeMetrics sends one guarded and one unguarded request, and returns the gateway's metrics.
func (g *gatewayProcess) sendRequestsAndScrapeMetrics(t *testing.T) string {
	t.Helper()
	nodetest.Eventually(t, "an order is guarded", func() bool { return g.post("/orders", "order-0001") == http.StatusCreated })
	g.post("/refunds", "refund-0001")
	var text []byte
	nodetest.Eventually(t, "the gateway's metrics count the guarded and the unguarded request", func() bool {
		res, err := http.Get("http://" + g.admin + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		text, _ = io.ReadAll(res.Body)
		return strings.Contains(string(text), "onced_gateway_unguarded_total{") && strings.Contains(string(text), "onced_gateway_upstream_seconds_count{")
	})
	return string(text)
}

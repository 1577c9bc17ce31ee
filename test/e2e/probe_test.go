package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// A gateway is killed while its request is at the service, and another one while it asks
// the service about it. The third finds the key and settles it, each with credentials for
// its part; whoever sends the payment again gets the outcome, and it was made once.
func TestProbeResolvesAKeyAfterGatewaysAreKilled(t *testing.T) {
	t.Parallel()
	c := startClusterWithNamespaces(t)
	c.requireResponseStatus(200, c.do(0, "PUT", "/v1/namespaces/payments", `{"maxLease":"1s","lease":"1s","caller":"header:X-User-Id"}`))
	folder := t.TempDir()
	file := func(name, text string) string {
		mustWriteFile(t, filepath.Join(folder, name), []byte(text+"\n"))
		return filepath.Join(folder, name)
	}
	own, prober := file("own", c.createToken(0, "gateway", "write", "payments")), file("prober", c.createToken(0, "prober", "operator", "payments"))
	shown := file("shown", "Authorization: Bearer for-the-probe")

	var paid, asked atomic.Int64
	gone := make(chan struct{}) // closed when the test ends
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost:
			paid.Add(1)
			<-gone
		case r.Header.Get("Authorization") != "Bearer for-the-probe" || r.RequestURI != "/by-key/payment-0001?of=alice":
			w.WriteHeader(http.StatusForbidden)
		case asked.Add(1) == 1:
			<-gone
		default:
			fmt.Fprint(w, `{"verdict":"committed","response":{"status":201,"body":"paid"}}`)
		}
	}))
	defer service.Close()
	defer close(gone)
	base := nodetest.FreePortBlock(t)
	gateway := func(i int, prober string) *nodetest.Process {
		return nodetest.Start(t, "gateway", "--listen", nodetest.Address(base+10*i), "--admin-listen", nodetest.Address(base+10*i+1), "--upstream", service.URL,
			"--endpoints", c.url(i), "--ca-file", c.caFile(), "--namespace", "payments", "--token-file", own,
			"--caller", "header:X-User-Id", "--trusted-proxies", "127.0.0.1",
			"--probe", "/by-key/{key}?of={caller}", "--probe-token-file", prober, "--probe-header-file", shown)
	}
	if p := gateway(0, own); p.WaitForExit() != 78 || !strings.Contains(p.Stderr.String(), "of the role write") {
		t.Errorf("gateway whose probe token cannot resolve: exit %d, want 78 and its role: %s", p.WaitForExit(), p.Stderr.Tail())
	}
	start := func(i int) (p *nodetest.Process, address string) {
		p = gateway(i, prober)
		p.WaitForLine("gateway on")
		return p, nodetest.Address(base + 10*i)
	}
	pay := func(address string) (int, string) {
		req, _ := http.NewRequest(http.MethodPost, "http://"+address+"/pay", strings.NewReader("{}"))
		req.Header.Set("Idempotency-Key", "payment-0001")
		req.Header.Set("X-User-Id", "alice")
		req.GetBody = nil
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return 0, err.Error()
		}
		defer res.Body.Close()
		b, _ := io.ReadAll(res.Body)
		return res.StatusCode, string(b)
	}

	first, address := start(0)
	go pay(address)
	nodetest.Eventually(t, "the payment is at the service", func() bool { return paid.Load() == 1 })
	first.Kill()
	second, _ := start(1)
	nodetest.Eventually(t, "the service is asked", func() bool { return asked.Load() == 1 })
	second.Kill()
	third, address := start(2)
	nodetest.Eventually(t, "the outcome is there", func() bool { status, body := pay(address); return status == 201 && body == "paid" })
	if n := paid.Load(); n != 1 {
		t.Errorf("the service paid %d times, want once", n)
	}
	trail := string(c.requireResponseStatus(200, c.get(0, "/v1/audit?limit=1000")).raw)
	if !strings.Contains(trail, `"actor":"gateway, probe of /*"`) || !strings.Contains(trail, `"credential":"prober"`) {
		t.Errorf("the audit trail does not name the probe and its credential: %s\n%s", trail, third.Stderr.Tail())
	}
}

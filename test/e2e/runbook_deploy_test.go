package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// The first section of reference/by-hand.md starts a secure cluster, as it is printed.
func TestRunbookStartsASecureCluster(t *testing.T) {
	t.Parallel()
	m, then := deployWithoutSystemd(t)
	out := m.runOnAdminMachine(then)
	for _, want := range []string{"3 of 3 votes reachable", "https://" + m.host(2) + ":4747", "it works", `"key":"check-0001"`, `"status":"committed"`} {
		if !strings.Contains(out, want) {
			t.Errorf("the pages' checks of a new cluster: want %q in the output:\n%s", want, out)
		}
	}

	// TLS also works for exec, which uses the Go client, and for bench, which has its own HTTP code.
	const env = ". ./onced-cluster/admin/env.sh\n"
	if out := m.runOnAdminMachine(env +
		strings.Repeat("onced exec --key report-0001 -- sh -c 'echo by $$'\n", 2)); len(out) < 8 || out[:len(out)/2] != out[len(out)/2:] {
		t.Errorf("two execs with one key printed %q, want the same line twice", out)
	}

	for _, spread := range []string{"any", "leader"} {
		// The servers' processor time counts in steps of 10 ms, and its first reading can
		// take all of a short run. Then a longer one follows.
		var out string
		for _, length := range []string{"100ms", "1s", "5s"} {
			out = m.runOnAdminMachine(env + "onced bench lifecycle --clients 4 --warmup 0s -o json --for " + length + " --target " + spread)
			if !strings.Contains(out, `"errors":{}`) || strings.Contains(out, `"serverCpuUs":`) {
				break
			}
		}
		if !strings.Contains(out, `"errors":{}`) || !strings.Contains(out, `"serverCpuUs":`) {
			t.Errorf("bench --target %s printed %s, want no errors, and serverCpuUs", spread, out)
		}
	}

	m.checkAuthAndLostAdminToken(t)
	m.checkGatewayWithClientCert(t)
}

// checkAuthAndLostAdminToken checks that callers without a credential of the cluster are refused, and
// that a lost admin token can be replaced.
func (m *fakeMachines) checkAuthAndLostAdminToken(t *testing.T) {
	t.Helper()
	const env = ". ./onced-cluster/admin/env.sh\n"
	for what, set := range map[string]string{
		"no token": "unset ONCED_TOKEN", "another token": "ONCED_TOKEN=onced_a_x",
		"a certificate without a credential": "unset ONCED_TOKEN; onced init --client nobody; export ONCED_CLIENT_CERT=onced-cluster/clients/nobody/client.crt",
		"a certificate of another cluster":   "unset ONCED_TOKEN; onced init --dir other n1=10.0.0.1; export ONCED_CLIENT_CERT=other/n1/tls/node.crt",
	} {
		out := m.runOnAdminMachine(env + set + "\nonced reserve order-0009 2>&1 || echo exit $?")
		if !strings.Contains(out, "unauthorized") || !strings.Contains(out, "exit 8") {
			t.Errorf("reserve with %s: got %s, want unauthorized and exit 8", what, out)
		}
	}
	out := m.runOnAdminMachine(rewriteForNoSystemd(commandBlocks(t, tokensPage, "A lost admin token")[0]))
	found := regexp.MustCompile(`onced_a_\S+`).FindString(out)
	if found == "" {
		t.Fatalf("the commands of \"A lost admin token\" printed no new token: %s", out)
	}
	m.awaitTokenChangesApplied()
	if out := m.runOnAdminMachine(env + "onced token ls 2>&1 || echo exit $?"); !strings.Contains(out, "exit 8") {
		t.Errorf("the lost token is still good: %s", out)
	}
	m.runOnAdminMachine("sed -i 's/^export ONCED_TOKEN=.*/export ONCED_TOKEN=" +
		found + "/' onced-cluster/admin/env.sh\n" + env + "onced token ls")
}

// checkGatewayWithClientCert checks that a service behind a gateway gets a key only once. The gateway
// authenticates with a certificate instead of an API token.
func (m *fakeMachines) checkGatewayWithClientCert(t *testing.T) {
	t.Helper()
	var heard atomic.Int32
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, heard.Add(1)) }))
	defer service.Close()
	m.runOnAdminMachine(". ./onced-cluster/admin/env.sh; onced init --client gateway-eu; onced token add gateway-eu --role write -n default")
	m.awaitTokenChangesApplied()
	at := m.host(0) + ":4780"
	g := nodetest.Start(t, "gateway", "--listen", at, "--admin-listen", m.host(0)+":4781", "--upstream", service.URL, "--namespace", "default",
		"--endpoints", "https://"+m.host(0)+":4747", "--ca-file", filepath.Join(m.dir, "onced-cluster/clients/gateway-eu/ca.crt"),
		"--client-cert", filepath.Join(m.dir, "onced-cluster/clients/gateway-eu/client.crt"))
	nodetest.Eventually(t, "the gateway runs", func() bool { return strings.Contains(g.Stdout.String(), "gateway on") || !g.Running() })
	for range 2 {
		req, err := http.NewRequest(http.MethodPost, "http://"+at+"/orders", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Idempotency-Key", "order-0003")
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if res.StatusCode != http.StatusOK || string(b) != "1" {
			t.Errorf("POST through the gateway: got %s %s, want 200 with the first run's body 1", res.Status, b)
		}
	}
}

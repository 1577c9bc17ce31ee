// Package examples_test runs the examples against a cluster, as their comments
// describe.
package examples_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

func postWithKey(t *testing.T, url, key, body string) (status int, response string, replayed bool) {
	t.Helper()
	req, err := http.NewRequest("POST", url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	b, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(b), res.Header.Get("Idempotent-Replayed") == "true"
}

func TestExamplesWorkAgainstARealCluster(t *testing.T) {
	t.Parallel()
	onced, built := nodetest.BuildOnced(t), nodetest.Build(t, "examples", "./examples/...")
	endpoint := "http://" + nodetest.Address(nodetest.StartDevCluster(t))
	if out, err := exec.Command(onced, "ns", "set", "shop", "--endpoints", endpoint).CombinedOutput(); err != nil {
		t.Fatalf("creating the namespace shop: %v: %s", err, out)
	}

	t.Run("once", func(t *testing.T) {
		t.Parallel()
		once := filepath.Join(built, "once")
		run := func(args ...string) string {
			cmd := exec.Command(once, args...)
			cmd.Env = []string{"ONCED_ENDPOINTS=" + endpoint}
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("the example once %q failed: %v: %s", args, err, out)
			}
			return string(out)
		}

		first, again := run("-key", "order-0001"), run("-key", "order-0001")
		if !strings.HasSuffix(first, " replayed=false\n") || again != strings.Replace(first, "false", "true", 1) {
			t.Errorf("two runs with one key printed %q, then %q, want a charge and its replay", first, again)
		}
		if got := run("-key", "order-0001", "-amount", "11"); !strings.Contains(got, "idempotency_key_conflict") {
			t.Errorf("the same key with another amount printed %q, want idempotency_key_conflict", got)
		}

		declined, paid := run("-key", "order-0003", "-submission", "form-1", "-card", "empty"), run("-key", "order-0003", "-submission", "form-2")
		if !strings.Contains(declined, "the card is declined") || !strings.HasPrefix(paid, "ch_") {
			t.Errorf("an empty card printed %q, the next submission %q, want a decline and a charge", declined, paid)
		}
		for _, want := range []string{"replayed=false", "replayed=true"} {
			if got := run("-key", "order-0002", "-amount", "0"); got != "failed: amount_invalid "+want+"\n" {
				t.Errorf("amount 0 printed %q, want the failure amount_invalid with %s", got, want)
			}
		}
	})

	t.Run("middleware", func(t *testing.T) {
		t.Parallel()
		line := nodetest.StartProgram(t, filepath.Join(built, "middleware"), "-endpoints", endpoint, "-listen", "127.0.0.1:0").WaitForLine("listening")
		url := "http://" + strings.TrimPrefix(line, "listening on ")
		for i := range 3 {
			status, response, replayed := postWithKey(t, url+"/orders", "order-1001", `{"amount":10}`)
			if status != 201 || response != "{\"order\":1}\n" || replayed != (i > 0) {
				t.Errorf("request %d = %d %q, replayed %t, want 201 with order 1, replayed %t",
					i+1, status, response, replayed, i > 0)
			}
		}
		if status, _, _ := postWithKey(t, url+"/orders", "", `{"amount":10}`); status != 400 {
			t.Errorf("request without a key: status = %d, want 400", status)
		}
	})

	t.Run("service.toml", func(t *testing.T) {
		t.Parallel()
		checkServiceTOMLObserveThenEnforce(t, onced, endpoint)
	})

	for file, c := range map[string]struct {
		path, key, body string
		again           int
	}{
		"gateway.toml": {"/payments/1", "order-2001", `{"amount":10}`, 200},
		"trading.toml": {"/webhook", "", `{"exchange":"binance","symbol":"BTCUSDT","action":"buy","quantity":0.5}`, 409},
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			if out, err := exec.Command(onced, "ns", "set", "trading", "--preset", "gateway", "--endpoints", endpoint).CombinedOutput(); err != nil {
				t.Fatalf("creating the namespace trading: %v: %s", err, out)
			}

			var calls atomic.Int64
			upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				calls.Add(1)
				fmt.Fprint(w, `{"success":true}`)
			}))
			defer upstream.Close()
			p := nodetest.Start(t, "gateway", "--config", "../../examples/"+file, "--endpoints", endpoint,
				"--upstream", upstream.URL, "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--drain-delay", "0s")
			m := regexp.MustCompile(`gateway on (\S+), admin on (\S+):`).FindStringSubmatch(p.WaitForLine("gateway on"))
			if m == nil {
				t.Fatalf("the gateway printed %q, want its address and its admin address", p.Stdout.String())
			}

			if status, response, _ := postWithKey(t, "http://"+m[1]+c.path, c.key, c.body); status != 200 || response != `{"success":true}` {
				t.Errorf("first request = %d %s, want 200 with the service's body", status, response)
			}
			if status, response, _ := postWithKey(t, "http://"+m[1]+c.path, c.key, c.body); status != c.again || calls.Load() != 1 {
				t.Errorf("duplicate = %d %s after %d calls of the service, want %d after 1",
					status, response, calls.Load(), c.again)
			}

			for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
				res, err := http.Get("http://" + m[2] + path)
				if err != nil || res.StatusCode != 200 {
					t.Errorf("GET %s on the admin port = %v, %v, want 200", path, res, err)
					continue
				}
				res.Body.Close()
			}

			p.Signal(syscall.SIGTERM)
			if code := p.WaitForExit(); code != 0 {
				t.Errorf("the gateway's exit code after SIGTERM = %d, want 0", code)
			}
		})
	}
}

package e2e

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
)

// A cluster without TLS and tokens becomes one with both in two rolling restarts, as
// security/certificates.md says, and no call fails.
func TestMovingFromPlaintextToTLSFailsNoCall(t *testing.T) {
	t.Parallel()
	c := startPlaintextCluster(t)
	bin := nodetest.BuildOnced(t)
	args := []string{"init", "--dir", filepath.Join(c.dir, "tls")}
	endpoints := make([]string, 3)
	for i, port := range c.port {
		args = append(args, fmt.Sprintf("n%d=127.0.0.1:%d:%d", i+1, port, port+1))
		endpoints[i] = nodetest.Address(port)
	}
	if out, err := exec.Command(bin, args...).CombinedOutput(); err != nil {
		t.Fatalf("onced init: %v: %s", err, out)
	}

	rolling := func(more ...string) {
		t.Helper()
		for i, p := range c.proc {
			p.Signal(syscall.SIGTERM)
			if code := p.WaitForExit(); code != 0 {
				t.Fatalf("n%d after SIGTERM: exit code = %d, want 0", i+1, code)
			}

			c.cluster.Flags = append([]string{"--tls-dir", filepath.Join(c.dir, "tls", fmt.Sprintf("n%d", i+1), "tls")}, more...)
			now := c.start(i)
			nodetest.Eventually(t, fmt.Sprintf("n%d is ready", i+1), func() bool {
				if !now.Running() {
					t.Fatalf("n%d with the flags %v exited with %d before it was ready", i+1, more, now.WaitForExit())
				}
				return strings.Contains(now.Stdout.String(), "cluster n1,n2,n3 ready")
			})
		}
	}

	end := startClientLoad(t, "plaintext", client.WithEndpoints(endpoints...))
	rolling("--http-tls", "optional", "--peer-tls", "optional")
	end()
	for i, e := range endpoints {
		endpoints[i] = "https://" + e
	}

	// The nodes ask for no API token yet, so anybody can create one.
	var made struct {
		Secret string `json:"secret"`
	}
	a := c.requireResponseStatus(http.StatusCreated, c.do(0, "POST", "/v1/tokens", `{"name":"caller","role":"write","namespaces":["default"]}`))
	if err := json.Unmarshal(a.raw, &made); err != nil {
		t.Fatal(err)
	}

	trust := []client.Option{client.WithEndpoints(endpoints...), client.WithCAFile(filepath.Join(c.dir, "tls/admin/ca.crt"))}
	end = startClientLoad(t, "tls", append(trust, client.WithToken(made.Secret))...)
	settings := string(mustBytes(os.ReadFile(filepath.Join(c.dir, "tls/n1/onced.toml"))))
	rolling("--bootstrap-token-hash", regexp.MustCompile(`bootstrap-token-hash = "(\w+)"`).FindStringSubmatch(settings)[1])
	end()

	without, err := client.New(trust...)
	if err != nil {
		t.Fatal(err)
	}
	defer without.Close()
	if _, err := without.Reserve(t.Context(), client.ReserveRequest{Key: "order-0001"}); !errors.Is(err, client.ErrUnauthorized) {
		t.Errorf("reserve without an API token: got %v, want ErrUnauthorized", err)
	}

	env := filepath.Join(c.dir, "tls/admin/env.sh")
	if out, err := exec.Command("bash", "-c", `. "$0"; "$1" token ls`, env, bin).CombinedOutput(); err != nil || !strings.Contains(string(out), "caller") {
		t.Errorf("token ls with the token of env.sh: got %s, %v, want the credential caller", out, err)
	}

	for _, port := range c.port {
		res, err := http.Get("http://" + nodetest.Address(port) + "/healthz")
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusBadRequest {
			t.Errorf("plaintext request to port %d after the move to TLS: status = %s, want 400", port, res.Status)
		}
	}
}

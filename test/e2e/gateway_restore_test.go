package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// With the key that the checkout page gives them, orders from before a restore can be paid, and only once.
func TestOrdersWithUUIDv7IDsArePaidOnceAcrossARestore(t *testing.T) {
	t.Parallel()
	page := manual.Read(t, "../../docs/gateway/checkout.md").Section("If your order ids are UUIDv7").Prose()
	key := regexp.MustCompile(`key = \["(join:text:.*?)"\]`).FindStringSubmatch(page)[1]
	var charges atomic.Int64
	shop := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { charges.Add(1) }))
	t.Cleanup(shop.Close)

	c := startSecureCluster(t)
	c.wantCLISuccess([]string{"ns", "set", "checkout"})
	pay := func(key, order string, wantStatus int, wantCharges int64) {
		t.Helper()
		port := nodetest.FreePorts(t, 2)
		gateway := nodetest.StartProgram(t, "env", "ONCED_TOKEN="+c.token, nodetest.BuildOnced(t), "gateway",
			"--listen", nodetest.Address(port), "--admin-listen", nodetest.Address(port+1), "--upstream", shop.URL,
			"--endpoints", c.url(0), "--ca-file", c.caFile(), "--namespace", "checkout", "--key", key)
		gateway.WaitForLine("gateway on")

		status := 0
		nodetest.Eventually(t, "the cluster decides the payment", func() bool {
			res, err := http.Post("http://"+nodetest.Address(port), "application/json", strings.NewReader(`{"order":"`+order+`"}`))
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			status = res.StatusCode
			return status != http.StatusServiceUnavailable
		})
		if got := charges.Swap(0); status != wantStatus || got != wantCharges {
			t.Errorf("order %s by %s: status %d and %d charges, want %d and %d", order, key, status, got, wantStatus, wantCharges)
		}
		gateway.Signal(syscall.SIGTERM)
		gateway.WaitForExit() // it records its outcome first
	}

	born := fmt.Sprintf("%012x", time.Now().UnixMilli())
	id := born[:8] + "-" + born[8:] + "-7000-8000-00000000000"
	saved, lost, open := id+"1", id+"2", id+"3"
	backup, ledger := filepath.Join(c.dir, "checkout.onced"), filepath.Join(c.dir, "ran.csv")
	pay(key, saved, 200, 1)
	c.wantCLISuccess([]string{"backup", "save", backup})
	pay(key, lost, 200, 1)

	for _, p := range c.proc {
		p.Kill()
	}
	mustRename(t, c.dataDir(0), filepath.Join(c.dir, "old"))
	c.wantCLISuccess([]string{"backup", "restore", backup, "--config", filepath.Join(c.dir, "n1", "onced.toml")})
	c.start(0)
	c.awaitReady(0)
	if err := os.WriteFile(ledger, []byte("key,verdict\norder:"+lost+",committed\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.wantCLISuccess([]string{"import", "-n", "checkout", "--from", ledger})
	c.wantCLISuccess([]string{"ns", "open", "checkout", "--reason", "imported"})

	pay("body:/order", open, 410, 0)
	pay(key, saved, 200, 0)
	pay(key, lost, 409, 0)
	pay(key, open, 200, 1)
	pay(key, open, 200, 0)
}

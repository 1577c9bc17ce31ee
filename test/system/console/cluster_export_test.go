package main

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

func (c *testCluster) testExportMatchesCLI(t *testing.T) {
	c.t = t
	c.createNamespace("shop")
	sent := []string{"=1+1", "00123", "12345678901234567890", "1e5", "Dec-25", "TRUE", "'a", `a,"b";=c`, "é 7", "order-7", "ends "}
	for i, key := range sent {
		stored := idem.StoredKey(key, "alice")
		reserve := map[string]any{
			"key": stored, "sentKey": key, "operation": fmt.Sprintf("POST /orders/%d/pay", i), "holder": "gw-1",
			"correlationId": fmt.Sprint("request-", i), "lease": "1ms",
		}
		if i == 0 {
			reserve["lease"], reserve["redriveFor"], reserve["operation"] = "5m", "1h", "POST /orders/bulk/pay"
		}
		var claim idem.Answer
		nodetest.Eventually(t, "the key is claimed", func() bool {
			return c.callAsAdmin(0, "/v1/namespaces/shop/reserve", reserve, &claim) == http.StatusCreated
		})
		if i == 0 {
			c.callAsAdmin(0, "/v1/namespaces/shop/doubt", map[string]any{"key": stored, "token": claim.Token, "reason": "status 502"}, nil)
		}
	}
	var want []byte
	nodetest.Eventually(t, "onced uncertain exports all keys", func() bool {
		cli := exec.Command(nodetest.BuildOnced(t), "uncertain", "-n", "shop", "-o", "csv")
		cli.Env = append(os.Environ(), "ONCED_ENDPOINTS="+c.url(0), "ONCED_CA_FILE="+c.CAFile, "ONCED_TOKEN="+c.Token)
		want, _ = cli.Output()
		return strings.Count(string(want), "\n") == len(sent)+1
	})

	b := openTab(t, c.url(0), "#/uncertain?namespace=shop")
	b.do(chromedp.EmulateViewport(1440, 900)) // a narrow page leaves out columns
	b.signIn(c.Token)
	b.waitForText(".groups tbody tr:nth-child(1)", "POST /orders/*/pay")
	b.waitForText("main", "status 502")
	b.do(click(".groups tbody tr:nth-child(1) input"))
	b.waitForText(".tray", "10 keys selected")

	downloads := t.TempDir()
	allow := cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: downloads}
	if _, err := chromedp.Call(b.ctx, cdpbrowser.SetDownloadBehavior, allow); err != nil {
		t.Fatal(err)
	}
	b.do(click("button.export"))
	b.waitForText("main", "11 keys exported")
	b.waitForText("main", "The lease of 1 key has not ended")
	var got []byte
	nodetest.Eventually(t, "the file is saved", func() bool {
		got, _ = os.ReadFile(filepath.Join(downloads, "open.csv"))
		return len(got) > 0
	})
	if string(got) != string(want) {
		t.Errorf("the console exports\n%s\nwant the same as onced uncertain\n%s", got, want)
	}

	b.do(typeInto("main [name=search]", "00123\r"))
	b.waitForText("main h1", "1 uncertain key")
	b.waitForText("main", "request-1")
	b.do(typeInto("main [name=search]", "x\r"))
	b.waitForText("main", "No uncertain keys match. Without the filters, there are ")
	evalJS[string](b, `location.hash = '#/find/request-9'`)
	b.waitForPage("#/key/shop/" + idem.StoredKey("order-7", "alice"))
	b.waitForText("main .ids", "order-7")
}

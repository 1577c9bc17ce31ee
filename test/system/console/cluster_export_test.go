package main

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// exportCSV clicks the button for the export, and returns the file.
func (b *browserTab) exportCSV() string {
	b.t.Helper()
	downloads := b.t.TempDir()
	allow := cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: downloads}
	if _, err := chromedp.Call(b.ctx, cdpbrowser.SetDownloadBehavior, allow); err != nil {
		b.t.Fatal(err)
	}
	b.do(click("button.export"))
	var got []byte
	nodetest.Eventually(b.t, "the file is saved", func() bool {
		got, _ = os.ReadFile(filepath.Join(downloads, "open.csv"))
		return len(got) > 0
	})
	return string(got)
}

// testExportHasExactlyTheChosenKeys: the file goes to resolve --from, so a key too many may get a wrong verdict.
func (c *testCluster) testExportHasExactlyTheChosenKeys(t *testing.T) {
	c.t = t
	c.createNamespace("groups")
	c.makeUncertainKeys("groups", "charge", "gw-1", numberedKeys("with-both", 5)...)
	c.makeUncertainKeys("groups", "charge", "", numberedKeys("no-holder", 4)...)
	c.makeUncertainKeys("groups", "", "gw-1", numberedKeys("no-operation", 3)...)
	c.makeUncertainKeys("groups", "", "", numberedKeys("with-neither", 2)...)
	c.awaitUncertainCount("groups", 14)

	b := openTab(t, c.url(0), "#/")
	b.do(chromedp.EmulateViewport(1440, 1600)) // so that the tray covers no row
	b.signIn(c.Token)
	assertExport := func(want ...string) {
		t.Helper()
		var got []string
		for _, line := range strings.Split(strings.TrimSpace(b.exportCSV()), "\n")[1:] {
			got = append(got, strings.Split(line, ",")[4])
		}
		if !slices.Equal(got, want) {
			t.Errorf("the export has the keys %q, want %q", got, want)
		}
	}
	for i, keys := range [][]string{numberedKeys("no-holder", 4), numberedKeys("no-operation", 3), numberedKeys("with-neither", 2)} {
		b.open("#/uncertain?namespace=groups")
		b.do(click(fmt.Sprintf(".groups tbody tr:nth-child(%d) a", i+2)))
		b.waitForText("main h1", fmt.Sprint(len(keys), " uncertain keys"))
		assertExport(keys...)
	}

	b.open("#/uncertain?namespace=groups")
	b.do(click(".groups tbody tr:nth-child(4) input"))
	b.waitForText(".tray", "2 keys selected")
	b.do(click(`[data-id="groups/with-both-00003"]`))
	assertExport("with-both-00003", "with-neither-00000", "with-neither-00001")
}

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

	b.do(click(".tray .quiet"))
	got := b.exportCSV()
	b.waitForText("main", "11 keys exported")
	b.waitForText("main", "The lease of 1 key has not ended")
	if got != string(want) {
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

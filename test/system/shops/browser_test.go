//go:build long

package shops

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/onced/onced/internal/lab/nodetest"
)

// startBrowser starts Chromium, which can reach only the loopback interface.
func startBrowser(t *testing.T) context.Context {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"),
		chromedp.WindowSize(1200, 2000), // the button is visible without scrolling
		chromedp.IgnoreCertErrors,       // of the test's own TLS proxy
		chromedp.StartTimeout(2*time.Minute),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
	)
	if os.Getuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	allocator, stopBrowser := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stopBrowser)
	ctx, closeTab := chromedp.NewContext(allocator)
	t.Cleanup(closeTab)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	return ctx
}

// browserTab is a tab that shares no cookies with any other.
type browserTab struct {
	t   *testing.T
	ctx context.Context
}

func openTab(t *testing.T, browser context.Context) *browserTab {
	t.Helper()
	ctx, closeTab := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	t.Cleanup(closeTab)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	return &browserTab{t: t, ctx: ctx}
}

func (b *browserTab) runBrowserActions(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := nodetest.WithElasticTimeout(b.ctx, 2*time.Minute)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.t.Fatalf("a step in the browser failed: %v\nThe page says:\n%s", err, b.currentPageText())
	}
}

// currentPageText returns "" while the browser changes the page.
func (b *browserTab) currentPageText() string {
	ctx, cancel := nodetest.WithElasticTimeout(b.ctx, 5*time.Second)
	defer cancel()
	text, _ := chromedp.Run(ctx, chromedp.Evaluate[string](`document.readyState === "complete" ? document.body.innerText : ""`))
	return text
}

func (b *browserTab) awaitText(text string) {
	b.t.Helper()
	var page string
	defer func() {
		if !strings.Contains(page, text) {
			b.t.Logf("The page says:\n%s", page)
		}
	}()
	nodetest.Eventually(b.t, "the page says "+text, func() bool {
		page = b.currentPageText()
		return strings.Contains(page, text)
	})
}

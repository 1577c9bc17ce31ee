package main

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// browserStep is an action in the browser.
type browserStep = chromedp.Action[chromedp.Void]

func click(css string) browserStep { return chromedp.Click(chromedp.CSS(css)) }

func typeInto(css, text string) browserStep { return chromedp.SendKeys(chromedp.CSS(css), text) }

// signInThen returns steps that begin by signing in as an admin.
func signInThen(steps ...browserStep) []browserStep {
	return append([]browserStep{typeInto("#token", "an-admin\r"), chromedp.WaitVisible(chromedp.CSS(`main .title`))}, steps...)
}

// screenshot is a page in a state, with the steps before the picture is taken.
type screenshot struct {
	name, state, page string
	before            []browserStep
}

var screenshots = []screenshot{
	{"overview", "healthy", "#/", nil},
	{"calm", "calm", "#/", nil},
	{"empty", "empty", "#/", nil},
	{"electing", "electing", "#/", nil},
	{"one-down", "one-down", "#/", nil},
	{"no-majority", "no-majority", "#/", nil},
	{"warnings", "warnings", "#/", nil},
	{"nearly-full", "nearly-full", "#/nodes", nil},
	{"archive", "archive", "#/nodes", nil},
	{"archive-lag", "archive-lag", "#/", nil},
	{"keyless", "keyless", "#/nodes", nil},
	{"thousands", "thousands", "#/", nil},
	{"uncertain", "thousands", "#/uncertain", []browserStep{
		click(`.groups tbody input`), chromedp.WaitVisible(chromedp.CSS(`.tray b`)),
	}},
	{"together", "thousands", "#/uncertain", []browserStep{
		click(`.groups tbody input`), click(`.tray button`), click(`dialog.sheet .risk`),
	}},
	{"key", "healthy", "#/key/payments/charge-20391", []browserStep{
		click(`.choice`), typeInto("#response", `{"chargeId":"ch_81"}`),
		typeInto("#reason", "in the bank’s statement of 24 December"), typeInto("#actor", "alice"),
	}},
	{"key-without-response", "healthy", "#/key/payments/charge-20391", []browserStep{click(`.choice`)}},
	{"together-failed", "healthy", "#/uncertain", []browserStep{
		click(`.groups tbody input`), click(`.tray button`), click(`.sheet .choice:nth-of-type(2)`),
	}},
	{"key-settled", "healthy", "#/key/payments/charge-20404", []browserStep{click(`[aria-expanded]`)}},
	{"key-no-majority", "no-majority", "#/key/payments/charge-20391", nil},
	{"held", "held", "#/", nil},
	{"redrive", "redrive", "#/", nil},
	{"redrive-list", "redrive", "#/uncertain", nil},
	{"redrive-key", "redrive", "#/key/payments/charge-20392", nil},
	{"redrive-over", "redrive", "#/key/payments/charge-20391", []browserStep{click(`.risk`)}},
	{"keys", "healthy", "#/keys", nil},
	{"keys-payments", "healthy", "#/keys/payments", nil},
	{"found", "healthy", "#/find/2039", nil},
	{"search-stopped", "thousands", "#/find/charge", nil},
	{"found-none", "healthy", "#/find/order-nobody-knows", nil},
	{"nodes", "one-down", "#/nodes", nil},
	{"live", "healthy", "#/live", nil},
	{"audit", "healthy", "#/audit", nil},
	{"token", "credentials", "#/", nil},
	{"hostile", "hostile", "#/", nil},
	{"hostile-key", "hostile", "#/key/payments/charge-hostile", nil},
	{"long-overview", "long-names", "#/", signInThen()},
	{"long-uncertain", "long-names", "#/uncertain", signInThen(click(`.groups > button`), click(`.groups tbody input`))},
	{"long-together", "long-names", "#/uncertain", signInThen(click(`.groups tbody input`), click(`.tray button`), click(`.sheet .choice`))},
	{"long-key", "long-names", "#/uncertain", signInThen(click(`a.row.mono`), click(`.risk`))},
	{"long-exec", "long-names", "#/key/" + longNamespace + "/nightly_backup_of_the_ledger", signInThen(click(`.choice`), typeInto("#response", `"done"`))},
	{"long-found", "long-names", "#/find/caller:0", signInThen()},
	{"long-namespaces", "long-names", "#/keys", signInThen()},
	{"long-keys", "long-names", "#/keys/" + longNamespace, signInThen()},
	{"long-live", "long-names", "#/live", signInThen()},
	{"long-audit", "long-names", "#/audit", signInThen(click(`td summary`))},
}

var longLists = []string{"long-uncertain", "long-together", "long-found", "long-keys"}

// takeScreenshots takes all pictures, or the named ones, in both themes, for a desktop and
// a phone.
func takeScreenshots(dir string, names []string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	ctx, stop := startBrowser()
	defer stop()

	for _, p := range screenshots {
		if len(names) > 0 && !slices.Contains(names, p.name) {
			continue
		}

		node := httptest.NewServer(scenarios[p.state]().handler())
		for _, theme := range []string{"light", "dark"} {
			for _, width := range []int64{1440, 390} {
				b, err := p.take(ctx, node.URL, theme, width)
				if err != nil {
					return fmt.Errorf("%s: %w", p.name, err)
				}
				file := filepath.Join(dir, fmt.Sprintf("%s-%s-%d.png", p.name, theme, width))
				if err := os.WriteFile(file, b, 0o644); err != nil {
					return err
				}
			}
		}
		node.CloseClientConnections()
		node.Close()
	}
	return nil
}

func (s *screenshot) take(ctx context.Context, node, theme string, width int64) (png []byte, err error) {
	tab, end := chromedp.NewContext(ctx)
	defer end()
	tab, cancel := context.WithTimeout(tab, 2*time.Minute)
	defer cancel()

	media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}}}
	if _, err := chromedp.Call(tab, emulation.SetEmulatedMedia, media); err != nil {
		return nil, err
	}

	height := int64(900)
	if width < height {
		height = 844
	}
	steps := append([]browserStep{
		chromedp.EmulateViewport(width, height),
		chromedp.Navigate(node + "/" + s.page),
		chromedp.WaitVisible(chromedp.CSS(`main .title, main form`)),
	}, s.before...)
	if err := chromedp.Do(tab, append(steps, chromedp.Sleep(400*time.Millisecond))...); err != nil {
		return nil, err
	}

	if len(s.before) > 0 && s.state == "thousands" || slices.Contains(longLists, s.name) { // the whole page would be too long
		return chromedp.Run(tab, chromedp.CaptureScreenshot())
	}
	return chromedp.Run(tab, chromedp.FullScreenshot(100))
}

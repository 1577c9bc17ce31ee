package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// The tests share one browser. Each test has its own tabs.
var chromium context.Context

func TestMain(m *testing.M) { os.Exit(runWithBrowser(m)) }

func runWithBrowser(m *testing.M) int {
	if err := os.Chdir("../../.."); err != nil { // the directory in which onced is built
		panic(err)
	}
	ctx, stop := startBrowser()
	defer stop()
	if err := chromedp.Do(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "chromium does not start: %v\nInstall it: apt-get install chromium\n", err)
		return 1
	}
	chromium = ctx
	return m.Run()
}

// browserTab is a page of the console. The test fails if the page has an error, or calls
// another host than its node.
type browserTab struct {
	t   testing.TB
	ctx context.Context

	mu            sync.Mutex
	requestedURLs []string // all URLs that it has requested
	pageErrors    []string
}

// openTab opens a page of the console at node, such as "#/uncertain".
func openTab(t testing.TB, node, page string) *browserTab {
	t.Helper()
	ctx, end := chromedp.NewContext(chromium)
	b := &browserTab{t: t, ctx: ctx}
	if err := chromedp.Listen(ctx, b.recordRequestOrPageError); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		end()
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, fault := range b.pageErrors {
			t.Errorf("the browser reported an error of the page: %s", fault)
		}
		for _, address := range b.requestedURLs {
			if u, err := url.Parse(address); err != nil || u.Scheme != "data" && u.Scheme+"://"+u.Host != node {
				t.Errorf("the page requested %s, want only addresses of its node %s", address, node)
			}
		}
	})
	b.do(chromedp.Navigate(node + "/" + page))
	return b
}

func (b *browserTab) recordRequestOrPageError(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		b.requestedURLs = append(b.requestedURLs, e.Request.URL)
	case *runtime.EventExceptionThrown:
		b.pageErrors = append(b.pageErrors, e.ExceptionDetails.Text)
		if x := e.ExceptionDetails.Exception; x != nil {
			b.pageErrors = append(b.pageErrors, x.Description)
		}
	case *runtime.EventConsoleAPICalled:
		b.pageErrors = append(b.pageErrors, "console."+string(e.Type))
	case *log.EventEntryAdded:
		// The browser logs every refused call, however the page handles it.
		if e.Entry.Level == log.EntryLevelError && e.Entry.Source != log.EntrySourceNetwork {
			b.pageErrors = append(b.pageErrors, e.Entry.Text)
		}
	}
}

// do runs steps. Each of them waits for the elements that it needs.
func (b *browserTab) do(steps ...browserStep) {
	b.t.Helper()
	for i, step := range steps {
		ctx, cancel := context.WithTimeout(b.ctx, 30*time.Second)
		err := chromedp.Do(ctx, step)
		cancel()
		if err != nil {
			b.t.Fatalf("step %d in the browser failed: %v\nThe page says:\n%s", i+1, err, b.pageText())
		}
	}
}

// evalJS returns the value of an expression.
func evalJS[T any](b *browserTab, expression string) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, 30*time.Second)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		b.t.Fatalf("evaluating %s in the page: %v", expression, err)
	}
	return v
}

func (b *browserTab) pageText() string {
	ctx, cancel := context.WithTimeout(b.ctx, 5*time.Second)
	defer cancel()
	s, _ := chromedp.Run(ctx, chromedp.Evaluate[string](`location.hash + '\n' + document.body.innerText.slice(0, 2000)`))
	return s
}

// waitUntil waits until an expression is true.
func (b *browserTab) waitUntil(expression string) {
	b.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !evalJS[bool](b, "Boolean("+expression+")"); {
		if time.Now().After(deadline) {
			b.t.Fatalf("this did not become true within 30 s: %s\nThe page says:\n%s", expression, b.pageText())
		}
		b.do(chromedp.Sleep(50 * time.Millisecond))
	}
}

// waitForText waits until the page, or the element css, contains the text. "11 keys" does not contain "1 key".
func (b *browserTab) waitForText(css, text string) {
	b.t.Helper()
	pattern := regexp.QuoteMeta(text)
	if strings.IndexAny(text, "0123456789") == 0 {
		pattern = `(?<!\d)` + pattern
	}
	quoted, _ := json.Marshal(pattern)
	b.waitUntil(fmt.Sprintf("[...document.querySelectorAll(%q)].some((e) => RegExp(%s).test(e.innerText))", css, quoted))
}

// press presses keys one after the other, as with a keyboard, because the page may
// handle a key before it becomes text.
func (b *browserTab) press(keys ...string) {
	b.t.Helper()
	for _, k := range keys {
		e := input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Key: k, Text: k}
		switch k {
		case "\t":
			e.Key, e.Text, e.WindowsVirtualKeyCode = "Tab", "", 9
		case "\r":
			e.Key, e.WindowsVirtualKeyCode = "Enter", 13
		case "Escape":
			e.Text, e.WindowsVirtualKeyCode = "", 27
		}
		_, err := chromedp.Call(b.ctx, input.DispatchKeyEvent, e)
		if e.Type = input.DispatchKeyEventTypeKeyUp; err == nil {
			_, err = chromedp.Call(b.ctx, input.DispatchKeyEvent, e)
		}
		if err != nil {
			b.t.Fatal(err)
		}
	}
}

func (b *browserTab) typeText(text string) {
	b.t.Helper()
	b.press(strings.Split(text, "")...)
}

// waitForPage waits until a page of the console is drawn.
func (b *browserTab) waitForPage(hash string) {
	b.t.Helper()
	b.waitUntil(fmt.Sprintf("decodeURIComponent(location.hash).startsWith(%q) && document.querySelector('main').dataset.page === location.hash", hash))
}

// open goes to a page of the console, and waits until it is drawn.
func (b *browserTab) open(hash string) {
	b.t.Helper()
	evalJS[string](b, fmt.Sprintf("location.hash = %q", hash))
	b.waitForPage(hash)
}

// signIn enters a token into the page.
func (b *browserTab) signIn(token string) {
	b.t.Helper()
	b.do(chromedp.WaitVisible(chromedp.CSS("#token")))
	evalJS[string](b, fmt.Sprintf("document.getElementById('token').value = %q", token))
	b.press("\r")
	b.waitUntil(`!document.body.classList.contains('stranger')`)
}

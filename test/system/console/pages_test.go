package main

import (
	_ "embed"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// startFakeNode answers like a node in the given state.
func startFakeNode(t testing.TB, state string) (*fakeNode, string) {
	t.Helper()
	f := scenarios[state]()
	node := httptest.NewServer(f.handler())
	t.Cleanup(func() {
		node.CloseClientConnections()
		node.Close()
	})
	return f, node.URL
}

//go:embed readable.js
var readabilityScript string

// TestPagesHaveContrastAndAccessibleNames: on each page, in each state and theme, text has enough
// contrast, and every part has a name for screen readers.
func TestPagesHaveContrastAndAccessibleNames(t *testing.T) {
	for _, p := range screenshots {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			_, node := startFakeNode(t, p.state)
			b := openTab(t, node, p.page)
			b.do(chromedp.WaitVisible(chromedp.CSS(`main .title, main form`)))
			b.do(p.before...)

			for _, theme := range []string{"light", "dark"} {
				media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
					{Name: "prefers-color-scheme", Value: theme}, {Name: "prefers-reduced-motion", Value: "reduce"},
				}}
				if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, media); err != nil {
					t.Fatal(err)
				}
				for _, fault := range evalJS[[]string](b, readabilityScript) {
					t.Errorf("the page is hard to read in the %s theme: %s", theme, fault)
				}
			}

			b.do(chromedp.EmulateViewport(390, 844))
			for _, fault := range evalJS[[]string](b, readabilityScript) {
				t.Errorf("the page is hard to read on a phone: %s", fault)
			}

			b.assertControlsHaveNames()
			if evalJS[bool](b, `document.title.includes('run') || Boolean(document.querySelector('img'))`) {
				t.Error("the text of a key was taken for HTML")
			}
		})
	}
}

// assertControlsHaveNames checks that every control has a name.
func (b *browserTab) assertControlsHaveNames() {
	b.t.Helper()
	tree, err := chromedp.Call(b.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	if err != nil {
		b.t.Fatal(err)
	}
	used := []string{"button", "link", "textbox", "searchbox", "checkbox", "radio", "combobox", "table", "dialog", "navigation", "image", "progressbar"}
	seen := 0
	for _, n := range tree.Nodes {
		if n.Ignored || n.Role == nil || !slices.Contains(used, strings.Trim(string(n.Role.Value), `"`)) {
			continue
		}
		seen++
		if n.Name == nil || len(n.Name.Value) <= len(`""`) {
			b.t.Errorf("a %s has no name for screen readers", n.Role.Value)
		}
	}
	if seen == 0 {
		b.t.Error("the accessibility tree of the page has no control")
	}
}

// TestHeadlineStatesClusterHealth: the first sentence says how the cluster is.
func TestHeadlineStatesClusterHealth(t *testing.T) {
	for state, want := range map[string]string{
		"healthy":     "Healthy. n2 leads, 3 of 3 nodes answer, 1 may be lost.",
		"electing":    "Electing a leader.",
		"warnings":    "Working, with warnings: backups fail on n1, n2; unusable certificates on n3.",
		"nearly-full": "Working, but no other node may be lost: the disk of n3 is nearly full.",
		"disk-full":   "Working, but the next loss stops all writes: free space on the full disk of n3. n2 leads.",
		"no-writes":   "No writes: n2 leads, but no write has been decided for 9s.",
		"no-new-keys": "No new keys: the disk is nearly full on n2.",
		"keyless":     "No new keys: no node has the current encryption key 5d0c41e7a9b3f862. No duplicate runs again.",
		"one-down":    "Working, but the next loss stops all writes: bring back",
		"no-majority": "No majority: 1 of 3 nodes answer, 2 are needed.",
	} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			_, node := startFakeNode(t, state)
			openTab(t, node, "#/").waitUntil(`document.getElementById('health').textContent.includes("` + want + `")`)
		})
	}
}

func TestWarningsHaveTheirRemedies(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "warnings")
	b := openTab(t, node, "#/")
	b.waitForText(".warnings", "To do: do not restart the node")
	b.waitForText(".warnings", "belongs to node <img")
}

func TestTheNodesPageShowsEncryption(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "keyless")
	openTab(t, node, "#/nodes").waitForText("dl", "on, with key 5d0c41e7a9b3f862; key 96a3e8e28f7fdc6b is needed until")
}

// The node that has archived the most says how far a restore reaches.
func TestPagesShowHowFarTheArchiveCanRestore(t *testing.T) {
	for state, want := range map[string]struct{ reach, node string }{
		"archive":     {"The archive can restore the cluster up to ", "up to date"},
		"archive-lag": {"A restore would lose the last 7 min.", "12 min behind"},
		"no-base":     {"The archive cannot be restored yet", "no base yet"},
	} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			_, node := startFakeNode(t, state)
			openTab(t, node, "#/").waitForText(".pair", want.reach)
			b := openTab(t, node, "#/nodes")
			b.do(chromedp.EmulateViewport(1440, 900)) // a narrow page leaves out columns
			b.waitForText("dl", want.reach)
			b.waitForText("table", want.node)
			if loses := evalJS[bool](b, `document.querySelector('dl').textContent.includes('would lose')`); loses != (state == "archive-lag") {
				t.Errorf("the page says that a restore loses data: %v, want %v", loses, state == "archive-lag")
			}
		})
	}
}

// TestVerdictFormIsDisabledWithoutAMajority: without a majority the form says so, and keeps the typed
// text until there is one.
func TestVerdictFormIsDisabledWithoutAMajority(t *testing.T) {
	t.Parallel()
	f, node := startFakeNode(t, "no-majority")
	b := openTab(t, node, "#/key/payments/charge-20391")
	b.waitForText("form", "Nothing can be recorded now")
	b.do(chromedp.SendKeys(chromedp.CSS("#reason"), "in the statement"))
	if evalJS[bool](b, `Boolean(document.querySelector('form [type=submit].main'))`) {
		t.Error("the form has a submit button, although there is no majority")
	}
	f.markReachable("n2")
	f.setLeader("n2")
	b.waitForText("form button", "Record this verdict")
	if got := evalJS[string](b, `document.getElementById('reason').value`); got != "in the statement" {
		t.Errorf("after the majority came back: reason field = %q, want the typed text", got)
	}
}

// TestEachRoleSeesOnlyItsAllowedActions: a reader gets no form, and an operator no audit
// trail.
func TestEachRoleSeesOnlyItsAllowedActions(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "credentials")
	b := openTab(t, node, "#/key/payments/charge-20391")
	b.signIn("a-reader")
	b.waitForText("main", "needs the role operator")
	if text := b.pageText(); strings.Contains(text, "Audit") || strings.Contains(text, "orders") ||
		evalJS[bool](b, `Boolean(document.querySelector('main form'))`) {
		t.Errorf("a reader of payments is offered more than it may:\n%s", text)
	}
	b.do(click("#who button"))
	b.signIn("an-operator")
	b.waitForText("form button", "Record this verdict")
	b.do(click("#who button"))
	b.signIn("an-admin")
	b.waitForText("nav", "Audit")
}

// TestIdlePagePollsAtMostOnceASecond: while somebody looks at a page, it makes one call per second.
func TestIdlePagePollsAtMostOnceASecond(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "calm")
	b := openTab(t, node, "#/")
	b.waitForText("main", "Recent events")
	calls := `performance.getEntriesByType('resource').filter((e) => e.name.includes('/v1/'))`
	before := evalJS[int](b, calls+".length")
	b.waitUntil(calls + ".length >= " + strconv.Itoa(before) + " + 5")
	// Measured with the page's own clock: a slow machine could only make the page look
	// cheaper. From the first to the last of five calls there are four seconds.
	if took := evalJS[float64](b, "(() => { const c = "+calls+".slice(-5); return c[4].startTime - c[0].startTime })()"); took < 3500 {
		t.Errorf("an idle page made five calls in %.0f ms, want at least 3500 ms", took)
	}
}

// TestKeyboardShortcutsWork: each key in the list does what the list says.
func TestKeyboardShortcutsWork(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "healthy")
	b := openTab(t, node, "#/")
	b.waitForText("main", "Recent events")

	for letter, page := range map[string]string{"u": "#/uncertain", "k": "#/keys", "n": "#/nodes", "l": "#/live", "a": "#/audit", "o": "#/"} {
		b.press("g", letter)
		b.waitForPage(page)
	}

	b.press("g", "u")
	b.waitForPage("#/uncertain")
	focused := func(text string) {
		t.Helper()
		b.waitUntil(`document.activeElement.closest('tr')?.innerText.includes("` + text + `")`)
	}
	b.press("j")
	focused("charges.create")
	b.press("j", "j", "j", "k")
	focused("charge-20391")
	b.press("x")
	b.waitForText(".tray", "1 key selected")
	b.press("\r")
	b.waitForPage("#/key/payments/charge-20391")

	b.press("?")
	b.waitUntil(`document.getElementById('keyboard').open`)
	b.press("Escape")
	b.waitUntil(`!document.getElementById('keyboard').open`)

	theme := `getComputedStyle(document.body).backgroundColor`
	before := evalJS[string](b, theme)
	b.press("t")
	if evalJS[string](b, theme) == before {
		t.Error("pressing t does not change the background colour")
	}

	b.press("/")
	b.typeText("charge-2039")
	b.press("\r")
	b.waitForPage("#/find/charge-2039")
	b.waitForText("main", "7 keys")
}

// TestBulkResolveSkipsKeysThatBecameUncertainLater: a group is settled as it was when it was counted,
// without keys that became uncertain later. To release keys, the user must type their
// number.
func TestBulkResolveSkipsKeysThatBecameUncertainLater(t *testing.T) {
	t.Parallel()
	f, node := startFakeNode(t, "healthy")
	status := func(key string) string {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, r := range f.records {
			if r.Key == key {
				return r.Status
			}
		}
		return ""
	}

	b := openTab(t, node, "#/uncertain?namespace=payments")
	b.waitForText(".groups", "charges.create")
	f.mu.Lock()
	f.addRecord("payments", "charge-later", "charges.create", "uncertain", time.Minute)
	f.mu.Unlock()
	b.do(click(".groups tbody tr:nth-child(1) input"))
	b.waitForText(".tray", "7 keys selected")

	b.do(click(".tray button"), click(".sheet .risk"), typeInto("#sure", "8"),
		typeInto("#reason", "the gateway was down"), typeInto("#actor", "alice"), click(".sheet .danger"))
	b.waitUntil(`!document.getElementById('sure').validity.valid`)
	if got := status("charge-20391"); got != "uncertain" {
		t.Errorf("after confirming with the wrong number of keys: status = %s, want uncertain", got)
	}

	b.do(chromedp.Clear(chromedp.CSS("#sure")), typeInto("#sure", "7"), click(".sheet .danger"))
	b.waitForText(".sheet", "7 keys resolved")
	if freed, later := status("charge-20391"), status("charge-later"); freed != "released" || later != "uncertain" {
		t.Errorf("the selected key is %s and the later one %s, want released and uncertain", freed, later)
	}
}

// TestLastKnownStateStaysWhenNoNodeResponds: an answer from a proxy is not used as the cluster's state. The
// last state stays, with its age.
func TestLastKnownStateStaysWhenNoNodeResponds(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	node := scenarios["healthy"]().handler()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			http.Error(w, "<h1>Bad Gateway</h1>", http.StatusBadGateway)
			return
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	b := openTab(t, proxy.URL, "#/")
	b.waitForText("#health", "Healthy.")
	down.Store(true)
	b.waitForText("#health", "No node responds.")
	b.waitForText("#health", "This is the last known state, from")
	b.waitForText("main", "Needs an operator")
	down.Store(false)
	b.waitForText("#health", "Healthy.")
}

package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/onced/onced/idem"
)

// startInterceptedNode serves a state behind a handler that gets each call first. The handler
// returns true if it has answered the call itself.
func startInterceptedNode(t testing.TB, state string, intercept func(http.ResponseWriter, *http.Request) bool) (*fakeNode, string) {
	t.Helper()
	f := scenarios[state]()
	node := f.handler()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			node.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return f, server.URL
}

// TestLateVerdictResponseKeepsTextTypedForTheNextKey: if the user opens the next key before a
// verdict is answered, the text typed there is kept.
func TestLateVerdictResponseKeepsTextTypedForTheNextKey(t *testing.T) {
	t.Parallel()
	arrived, answer := make(chan struct{}), make(chan struct{})
	_, node := startInterceptedNode(t, "healthy", func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/resolve") {
			close(arrived)
			<-answer
		}
		return false
	})
	b := openTab(t, node, "#/key/payments/charge-20391")
	b.waitForText("form button", "Record this verdict")
	b.do(click(".choice"), typeInto("#reason", "in the statement"), typeInto("#actor", "alice"), click("form [type=submit].main"))
	<-arrived
	evalJS[string](b, `location.hash = '#/key/payments/charge-20392'`)
	b.waitForPage("#/key/payments/charge-20392")
	b.do(typeInto("#reason", "half a sent"))
	evalJS[bool](b, `document.getElementById('reason').mine = true`)
	close(answer)
	b.waitForText("nav", "Uncertain10")
	b.do(chromedp.Sleep(300 * time.Millisecond))
	if !evalJS[bool](b, `Boolean(document.getElementById('reason')?.mine)`) {
		t.Error("the form of the next key was drawn anew, and what was typed is lost")
	}
}

// TestUncertainCountUpdatesAfterResolving: after some keys are settled, the whole page shows how
// many are left, and still notices later changes.
func TestUncertainCountUpdatesAfterResolving(t *testing.T) {
	t.Parallel()
	f, node := startFakeNode(t, "healthy")
	b := openTab(t, node, "#/uncertain")
	b.waitForText("main h1", "11 uncertain keys")
	for _, left := range []string{"4 uncertain keys", "Uncertain"} {
		b.do(click(".groups tbody tr:nth-child(1) input"), click(".tray button"), click(".sheet .choice"),
			typeInto("#reason", "in the statement"))
		evalJS[string](b, `document.getElementById('actor').value = 'alice'`)
		b.do(click(".sheet .main"))
		b.waitForText(".sheet h2", "resolved")
		b.waitForText("main h1", left)
		b.do(click(".sheet .foot button"))
	}
	f.mu.Lock()
	f.addRecord("payments", "charge-later", "charges.create", "uncertain", time.Minute)
	f.mu.Unlock()
	b.waitForText("main button:not([hidden])", "The number of uncertain keys has changed")
}

// TestSignOutClearsActorAndKeys: the next user of the browser finds neither the
// name nor the keys of the previous one.
func TestSignOutClearsActorAndKeys(t *testing.T) {
	t.Parallel()
	f, node := startFakeNode(t, "credentials")
	b := openTab(t, node, "#/key/payments/charge-20391")
	b.signIn("an-admin")
	b.waitForText("form button", "Record this verdict")
	b.do(click(".choice"), typeInto("#reason", "in the statement"), typeInto("#actor", "alice"), click("form [type=submit].main"))
	b.waitForText("main .title", "committed")

	b.do(click("#who button"))
	b.signIn("an-operator")
	evalJS[string](b, `location.hash = '#/key/payments/charge-20392'`)
	b.waitForPage("#/key/payments/charge-20392")
	if name := evalJS[string](b, `document.getElementById('actor').value`); name != "" {
		t.Errorf("after another user signed in: actor field = %q, want it empty", name)
	}

	evalJS[string](b, `location.hash = '#/uncertain'`)
	b.waitForPage("#/uncertain")
	b.do(click(".groups tbody input"), click(".tray button"))
	b.waitForText(".sheet", "charge-20392")
	f.mu.Lock()
	delete(f.tokens, "an-operator")
	f.mu.Unlock()
	b.waitForText("main", "Sign in")
	if text := evalJS[string](b, `document.title + document.body.innerText`); strings.Contains(text, "charge-") || strings.Contains(text, "ncertain") {
		t.Errorf("the page still shows keys after its API token was revoked:\n%s", text)
	}
}

// TestKeyPageReportsAChangeAndKeepsTypedText: a page that stays open does not show an old status as the
// current one, and keeps what is typed.
func TestKeyPageReportsAChangeAndKeepsTypedText(t *testing.T) {
	t.Parallel()
	f, node := startFakeNode(t, "healthy")
	b := openTab(t, node, "#/key/payments/charge-20391")
	b.waitForText("form button", "Record this verdict")
	b.do(typeInto("#reason", "half a sentence"))

	key, verdict := "charge-20391", idem.SettleRequest{Verdict: "committed", Reason: "in the statement", Actor: "bob"}
	f.mu.Lock()
	for _, r := range f.records {
		if r.Key == key {
			verdict.Key, verdict.Token, verdict.ExpectedVersion = &key, &r.Token, &r.Version
		}
	}
	f.resolve("payments", &verdict, idem.Identity{Role: "admin", Namespaces: []string{"*"}})
	f.mu.Unlock()

	b.waitForText("main button", "The key has changed.")
	if got := evalJS[string](b, `document.getElementById('reason').value`); got != "half a sentence" {
		t.Errorf("after the key changed: reason field = %q, want the typed text", got)
	}
	b.do(click("main .run"))
	b.waitForText("main .title", "committed")
}

// TestCheckboxesSelectTheIntendedRows: rows do not move while somebody selects them, a click
// next to a checkbox does nothing, and a group that is selected only in part looks like
// that.
func TestCheckboxesSelectTheIntendedRows(t *testing.T) {
	t.Parallel()
	f, node := startFakeNode(t, "healthy")
	b := openTab(t, node, "#/uncertain")
	b.do(chromedp.EmulateViewport(1440, 1400)) // so that the tray covers no row
	b.waitForText("main h1", "11 uncertain keys")

	place := `document.querySelector('[data-id="payments/charge-20391"]').getBoundingClientRect().top`
	before := evalJS[float64](b, place)
	f.mu.Lock()
	f.addRecord("payments", "charge-later", "charges.create", "uncertain", time.Minute)
	f.mu.Unlock()
	b.waitForText("main button:not([hidden])", "The number of uncertain keys has changed")
	if after := evalJS[float64](b, place); after != before {
		t.Errorf("the rows moved by %v pixels when another key became uncertain, want 0", after-before)
	}

	group := ".groups tbody tr:nth-child(1) input"
	b.do(click(group))
	b.waitForText(".tray", "7 keys selected") // those that the group has counted
	b.do(click(`[data-id="payments/charge-20391"]`))
	b.waitForText(".tray", "6 keys selected")
	b.do(click(`[data-id="payments/charge-20392"]`))
	b.waitForText(".tray", "5 keys selected")
	if evalJS[bool](b, `document.querySelector('`+group+`').checked`) {
		t.Error("the group looks as if all its keys were selected")
	}

	evalJS[bool](b, `document.querySelector('[data-id="payments/charge-20393"]').closest('td').click() ?? true`)
	if hash := evalJS[string](b, `location.hash`); hash != "#/uncertain" {
		t.Errorf("a click beside a box leads to %s, and the selection is lost", hash)
	}
}

// TestStaleDataIsNotShownAsCurrent: if a node answers only some calls, the cluster is not
// shown as healthy. State that no majority has confirmed is marked.
func TestStaleDataIsNotShownAsCurrent(t *testing.T) {
	t.Parallel()
	var stuck atomic.Bool
	f, node := startInterceptedNode(t, "healthy", func(w http.ResponseWriter, r *http.Request) bool {
		if !stuck.Load() || r.URL.Path != "/v1/stats" {
			return false
		}
		w.Header().Set("Onced-Node", "n1")
		w.Header().Set("Onced-Leader", "n2")
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	b := openTab(t, node, "#/")
	b.waitForText("#health", "Healthy.")
	stuck.Store(true)
	b.waitForText("#health", "some of its data is unavailable.")
	stuck.Store(false)
	b.waitForText("#health", "Healthy.")
	f.setLeader("")
	b.waitForText("#health", "Electing a leader.")
	evalJS[string](b, `location.hash = '#/key/payments/charge-20391'`)
	b.waitForText("main", "no leader has confirmed the data of n1")
}

// TestOddNamespaceAndKeyNamesRenderCorrectly: no name of a namespace or key breaks a page or looks like
// another one.
func TestOddNamespaceAndKeyNamesRenderCorrectly(t *testing.T) {
	t.Parallel()
	f, node := startFakeNode(t, "healthy")
	f.mu.Lock()
	f.addNamespace("constructor")
	f.addRecord("constructor", "pay  1", "charges.create", "uncertain", time.Minute)
	f.mu.Unlock()
	b := openTab(t, node, "#/")
	b.waitForText("main", "constructor")
	evalJS[string](b, `location.hash = '#/constructor'`)
	b.waitForPage("#/constructor")
	b.waitForText("main", "Needs an operator")
	evalJS[string](b, `location.hash = '#/keys/constructor'`)
	b.waitForText("main td", "pay  1")
}

// TestRestoredTabAsksForTheAPITokenAgain: the token survives a reload, but not a tab that
// was closed and is restored later.
func TestRestoredTabAsksForTheAPITokenAgain(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "credentials")
	b := openTab(t, node, "#/")
	b.signIn("an-admin")
	b.waitForText("#who", "alice")
	b.do(chromedp.Reload())
	b.waitForText("#who", "alice")
	later := page.AddScriptToEvaluateOnNewDocumentParams{Source: `Date.now = ((now) => () => now() + 600_000)(Date.now)`}
	if _, err := chromedp.Call(b.ctx, page.AddScriptToEvaluateOnNewDocument, later); err != nil {
		t.Fatal(err)
	}
	b.do(chromedp.Reload())
	b.waitForText("main", "Sign in")
}

// TestSubmitButtonNamesTheChosenVerdict: arrow keys can change the choice while it is not
// visible.
func TestSubmitButtonNamesTheChosenVerdict(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "healthy")
	b := openTab(t, node, "#/key/payments/charge-20391")
	for i, says := range []string{"it ran", "it must not run", "it may run again"} {
		b.do(click(fmt.Sprintf("form .choice:nth-of-type(%d)", i+1)))
		b.waitForText("form [type=submit]", "Record this verdict: "+says)
	}
}

// TestInterruptedBulkResolveCanBeRetried: if the leader is lost in the middle, nobody knows what
// was recorded. The page says so, and the same verdict can be sent again.
func TestInterruptedBulkResolveCanBeRetried(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	_, node := startInterceptedNode(t, "healthy", func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/batch") || calls.Add(1) > 1 {
			return false
		}
		w.Header().Set("Onced-Node", "n1")
		w.Header().Set("Onced-Leader", "n2")
		one := `{"status":503,"body":{"status":503,"code":"idempotency_unavailable","detail":"the leader was lost","applied":"unknown"}}`
		fmt.Fprintf(w, `{"results":[%s]}`, strings.Repeat(one+",", 6)+one)
		return true
	})
	b := openTab(t, node, "#/uncertain?namespace=payments")
	b.do(click(".groups tbody input"), click(".tray button"), click(".sheet .choice"),
		typeInto("#reason", "in the statement"), typeInto("#actor", "alice"), click(".sheet .main"))
	b.waitForText(".sheet", "The verdict may have been recorded.")
	b.do(click(".sheet .main"))
	b.waitForText(".sheet h2", "7 keys resolved")
}

// TestIsolatedNodeLinksToTheOtherNodes: a node that is cut off cannot know whether the others
// have stopped, so the page has links to them.
func TestIsolatedNodeLinksToTheOtherNodes(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "no-majority")
	b := openTab(t, node, "#/")
	b.waitForText("#health", "bring back n2 or n3. If they run, ask one of them: this node may be cut off.")
	b.waitUntil(`document.querySelector('#health a')?.textContent === 'n2'`)
}

func TestVerdictFormWarnsOf409ForACommitWithoutAResponse(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "healthy")
	b := openTab(t, node, "#/key/payments/charge-20391")
	b.do(click(`.choice`))
	b.waitForText("form .bare", "409 idempotency_duplicate")
	b.do(typeInto("#response", "1"))
	b.waitUntil(`!document.querySelector('form .bare')`)
}

func TestBulkConfirmationSaysWhatRetriesGet(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "healthy")
	b := openTab(t, node, "#/uncertain?namespace=payments")
	b.do(click(".groups tbody input"), click(".tray button"), click(".sheet .choice"),
		typeInto("#reason", "in the statement"), typeInto("#actor", "alice"), click(".sheet .main"))
	b.waitForText(".sheet h2", "7 keys resolved")
	b.assertRetryGets(".sheet", "Gateway or middleware", http.StatusConflict, idem.CodeDuplicate)
	b.assertRetryGets(".sheet", "HTTP API", http.StatusOK, "")
}

func TestAKeyWithABareRefusalShowsItsAdviceAndIsFreedForAnyRequest(t *testing.T) {
	t.Parallel()
	const reason = `the service responded with 403 without WWW-Authenticate. To release such keys, send that header, ` +
		`or set status = ["403=release"]. That line runs the work twice if a 403 can follow an effect`
	f, node := startFakeNode(t, "healthy")
	f.mu.Lock()
	r := f.addRecord("payments", "charge-refused", "POST /pay", "uncertain", time.Minute)
	r.DoubtedAt, r.DoubtReason, r.Unbound = r.UncertainSince, reason, true
	f.mu.Unlock()

	b := openTab(t, node, "#/key/payments/charge-refused")
	b.waitForText("main", reason)
	b.do(click(".risk"))
	b.waitForText("form", "Any request may then use the key")
}

// TestWarningBeforeFreeingFitsHowTheKeyBecameUncertain: a gateway that reports a doubt is healthy, and
// stopping it would not stop the request. A holder whose lease has ended may still do the work.
func TestWarningBeforeFreeingFitsHowTheKeyBecameUncertain(t *testing.T) {
	t.Parallel()
	f, node := startFakeNode(t, "healthy")
	f.mu.Lock()
	doubted := f.addRecord("payments", "charge-doubted", "charges.create", "uncertain", time.Minute)
	doubted.DoubtedAt, doubted.LeaseExpiresAt = doubted.UncertainSince, timestampAgo(-time.Hour)
	f.mu.Unlock()

	const healthy, slow, running = "may be healthy", "may only be slow", "may still be running"
	for page, want := range map[string]map[string]bool{
		"#/key/payments/charge-doubted":  {healthy: true, slow: false, running: true},
		"#/key/payments/charge-20391":    {healthy: false, slow: true, running: false},
		"#/uncertain?namespace=payments": {"1 key: The holder": true, "7 keys: The lease ended": true, running: true},
	} {
		b := openTab(t, node, page)
		if strings.HasPrefix(page, "#/uncertain") {
			b.do(click(".groups tbody input"), click(".tray button"))
		}
		b.do(click(".risk"), chromedp.WaitVisible(chromedp.CSS("form .bad")))
		warning := evalJS[string](b, `document.querySelector('form .bad').innerText`)
		want["can no longer take effect anywhere"], want["runs twice"], want["dead"] = true, true, false
		for text, wanted := range want {
			if strings.Contains(warning, text) != wanted {
				t.Errorf("%s: the warning has %q: %v, want %v\n%s", page, text, !wanted, wanted, warning)
			}
		}
	}
}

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

// through serves a state behind a handler that gets each call first. The handler
// returns true if it has answered the call itself.
func through(t testing.TB, state string, first func(http.ResponseWriter, *http.Request) bool) (*fake, string) {
	t.Helper()
	f := states[state]()
	node := f.handler()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !first(w, r) {
			node.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return f, server.URL
}

// TestALateAnswerLeavesTheNextFormAlone: if the user opens the next key before a
// verdict is answered, the text typed there is kept.
func TestALateAnswerLeavesTheNextFormAlone(t *testing.T) {
	t.Parallel()
	arrived, answer := make(chan struct{}), make(chan struct{})
	_, node := through(t, "healthy", func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/resolve") {
			close(arrived)
			<-answer
		}
		return false
	})
	b := open(t, node, "#/key/payments/charge-20391")
	b.shows("form button", "Record this verdict")
	b.do(click(".choice"), write("#reason", "in the statement"), write("#actor", "alice"), click("form [type=submit].main"))
	<-arrived
	get[string](b, `location.hash = '#/key/payments/charge-20392'`)
	b.at("#/key/payments/charge-20392")
	b.do(write("#reason", "half a sent"))
	get[bool](b, `document.getElementById('reason').mine = true`)
	close(answer)
	b.shows("nav", "Uncertain10")
	b.do(chromedp.Sleep(300 * time.Millisecond))
	if !get[bool](b, `Boolean(document.getElementById('reason')?.mine)`) {
		t.Error("the form of the next key was drawn anew, and what was typed is lost")
	}
}

// TestWhatIsLeftIsCountedAnew: after some keys are settled, the whole page shows how
// many are left, and still notices later changes.
func TestWhatIsLeftIsCountedAnew(t *testing.T) {
	t.Parallel()
	f, node := serve(t, "healthy")
	b := open(t, node, "#/uncertain")
	b.shows("main h1", "11 uncertain keys")
	for _, left := range []string{"4 uncertain keys", "Uncertain"} {
		b.do(click(".groups tbody tr:nth-child(1) input"), click(".tray button"), click(".sheet .choice"),
			write("#reason", "in the statement"))
		get[string](b, `document.getElementById('actor').value = 'alice'`)
		b.do(click(".sheet .main"))
		b.shows(".sheet h2", "settled")
		b.shows("main h1", left)
		b.do(click(".sheet .foot button"))
	}
	f.mu.Lock()
	f.add("payments", "charge-later", "charges.create", "uncertain", time.Minute)
	f.mu.Unlock()
	b.shows("main button:not([hidden])", "The number has changed")
}

// TestNothingIsLeftForTheNextPerson: the next user of the browser finds neither the
// name nor the keys of the previous one.
func TestNothingIsLeftForTheNextPerson(t *testing.T) {
	t.Parallel()
	f, node := serve(t, "credentials")
	b := open(t, node, "#/key/payments/charge-20391")
	b.tokenIs("an-admin")
	b.shows("form button", "Record this verdict")
	b.do(click(".choice"), write("#reason", "in the statement"), write("#actor", "alice"), click("form [type=submit].main"))
	b.shows("main .title", "committed")

	b.do(click("#who button"))
	b.tokenIs("an-operator")
	get[string](b, `location.hash = '#/key/payments/charge-20392'`)
	b.at("#/key/payments/charge-20392")
	if name := get[string](b, `document.getElementById('actor').value`); name != "" {
		t.Errorf("after another user signed in: actor field = %q, want it empty", name)
	}

	get[string](b, `location.hash = '#/uncertain'`)
	b.at("#/uncertain")
	b.do(click(".groups tbody input"), click(".tray button"))
	b.shows(".sheet", "charge-20392")
	f.mu.Lock()
	delete(f.tokens, "an-operator")
	f.mu.Unlock()
	b.shows("main", "Sign in")
	if text := get[string](b, `document.title + document.body.innerText`); strings.Contains(text, "charge-") || strings.Contains(text, "ncertain") {
		t.Errorf("the page still shows keys after its API token was revoked:\n%s", text)
	}
}

// TestAKeyThatChangesSaysSo: a page that stays open does not show an old status as the
// current one, and keeps what is typed.
func TestAKeyThatChangesSaysSo(t *testing.T) {
	t.Parallel()
	f, node := serve(t, "healthy")
	b := open(t, node, "#/key/payments/charge-20391")
	b.shows("form button", "Record this verdict")
	b.do(write("#reason", "half a sentence"))

	key, verdict := "charge-20391", idem.SettleRequest{Verdict: "committed", Reason: "in the statement", Actor: "bob"}
	f.mu.Lock()
	for _, r := range f.records {
		if r.Key == key {
			verdict.Key, verdict.Token, verdict.ExpectedVersion = &key, &r.Token, &r.Version
		}
	}
	f.resolve("payments", &verdict, idem.Identity{Role: "admin", Namespaces: []string{"*"}})
	f.mu.Unlock()

	b.shows("main button", "The key has changed since")
	if got := get[string](b, `document.getElementById('reason').value`); got != "half a sentence" {
		t.Errorf("after the key changed: reason field = %q, want the typed text", got)
	}
	b.do(click("main .run"))
	b.shows("main .title", "committed")
}

// TestTicksLandWhereTheyAreMeant: rows do not move while somebody selects them, a click
// next to a checkbox does nothing, and a group that is selected only in part looks like
// that.
func TestTicksLandWhereTheyAreMeant(t *testing.T) {
	t.Parallel()
	f, node := serve(t, "healthy")
	b := open(t, node, "#/uncertain")
	b.do(chromedp.EmulateViewport(1440, 1400)) // so that the tray covers no row
	b.shows("main h1", "11 uncertain keys")

	place := `document.querySelector('[data-id="payments/charge-20391"]').getBoundingClientRect().top`
	before := get[float64](b, place)
	f.mu.Lock()
	f.add("payments", "charge-later", "charges.create", "uncertain", time.Minute)
	f.mu.Unlock()
	b.shows("main button:not([hidden])", "The number has changed")
	if after := get[float64](b, place); after != before {
		t.Errorf("the rows moved by %v pixels when another key became uncertain, want 0", after-before)
	}

	group := ".groups tbody tr:nth-child(1) input"
	b.do(click(group))
	b.shows(".tray", "7 keys selected") // those that the group has counted
	b.do(click(`[data-id="payments/charge-20391"]`))
	b.shows(".tray", "6 keys selected")
	b.do(click(`[data-id="payments/charge-20392"]`))
	b.shows(".tray", "5 keys selected")
	if get[bool](b, `document.querySelector('`+group+`').checked`) {
		t.Error("the group looks as if all its keys were selected")
	}

	get[bool](b, `document.querySelector('[data-id="payments/charge-20393"]').closest('td').click() ?? true`)
	if hash := get[string](b, `location.hash`); hash != "#/uncertain" {
		t.Errorf("a click beside a box leads to %s, and the selection is lost", hash)
	}
}

// TestOldFiguresAreNotShownAsNew: if a node answers only some calls, the cluster is not
// shown as healthy. State that no majority has confirmed is marked.
func TestOldFiguresAreNotShownAsNew(t *testing.T) {
	t.Parallel()
	var stuck atomic.Bool
	f, node := through(t, "healthy", func(w http.ResponseWriter, r *http.Request) bool {
		if !stuck.Load() || r.URL.Path != "/v1/stats" {
			return false
		}
		w.Header().Set("Onced-Node", "n1")
		w.Header().Set("Onced-Leader", "n2")
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	b := open(t, node, "#/")
	b.shows("#health", "Healthy.")
	stuck.Store(true)
	b.shows("#health", "some of its data is unavailable.")
	stuck.Store(false)
	b.shows("#health", "Healthy.")
	f.lead("")
	b.shows("#health", "Electing a leader.")
	get[string](b, `location.hash = '#/key/payments/charge-20391'`)
	b.shows("main", "This is what n1 knows by itself")
}

// TestNamesThatMislead: no name of a namespace or key breaks a page or looks like
// another one.
func TestNamesThatMislead(t *testing.T) {
	t.Parallel()
	f, node := serve(t, "healthy")
	f.mu.Lock()
	f.namespace("constructor")
	f.add("constructor", "pay  1", "charges.create", "uncertain", time.Minute)
	f.mu.Unlock()
	b := open(t, node, "#/")
	b.shows("main", "constructor")
	get[string](b, `location.hash = '#/constructor'`)
	b.at("#/constructor")
	b.shows("main", "Needs an operator")
	get[string](b, `location.hash = '#/keys/constructor'`)
	b.shows("main td", "pay  1")
}

// TestATabThatIsOpenedAgainAsksAnew: the token survives a reload, but not a tab that
// was closed and is restored later.
func TestATabThatIsOpenedAgainAsksAnew(t *testing.T) {
	t.Parallel()
	_, node := serve(t, "credentials")
	b := open(t, node, "#/")
	b.tokenIs("an-admin")
	b.shows("#who", "alice")
	b.do(chromedp.Reload())
	b.shows("#who", "alice")
	later := page.AddScriptToEvaluateOnNewDocumentParams{Source: `Date.now = ((now) => () => now() + 600_000)(Date.now)`}
	if _, err := chromedp.Call(b.ctx, page.AddScriptToEvaluateOnNewDocument, later); err != nil {
		t.Fatal(err)
	}
	b.do(chromedp.Reload())
	b.shows("main", "Sign in")
}

// TestTheButtonSaysWhatItRecords: arrow keys can change the choice while it is not
// visible.
func TestTheButtonSaysWhatItRecords(t *testing.T) {
	t.Parallel()
	_, node := serve(t, "healthy")
	b := open(t, node, "#/key/payments/charge-20391")
	for i, says := range []string{"it ran", "it must not run", "it may run again"} {
		b.do(click(fmt.Sprintf("form .choice:nth-of-type(%d)", i+1)))
		b.shows("form [type=submit]", "Record this verdict: "+says)
	}
}

// TestABrokenRunIsNotARefusal: if the leader is lost in the middle, nobody knows what
// was recorded. The page says so, and the same verdict can be sent again.
func TestABrokenRunIsNotARefusal(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	_, node := through(t, "healthy", func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/batch") || calls.Add(1) > 1 {
			return false
		}
		w.Header().Set("Onced-Node", "n1")
		w.Header().Set("Onced-Leader", "n2")
		one := `{"status":503,"body":{"status":503,"code":"idempotency_unavailable","detail":"the leader was lost","applied":"unknown"}}`
		fmt.Fprintf(w, `{"results":[%s]}`, strings.Repeat(one+",", 6)+one)
		return true
	})
	b := open(t, node, "#/uncertain?namespace=payments")
	b.do(click(".groups tbody input"), click(".tray button"), click(".sheet .choice"),
		write("#reason", "in the statement"), write("#actor", "alice"), click(".sheet .main"))
	b.shows(".sheet", "The verdict may have been recorded.")
	b.do(click(".sheet .main"))
	b.shows(".sheet h2", "7 keys settled")
}

// TestANodeAloneSpeaksForItself: a node that is cut off cannot know whether the others
// have stopped, so the page has links to them.
func TestANodeAloneSpeaksForItself(t *testing.T) {
	t.Parallel()
	_, node := serve(t, "no-majority")
	b := open(t, node, "#/")
	b.shows("#health", "bring back n2 or n3. If they run, ask one of them: this node may be cut off.")
	b.until(`document.querySelector('#health a')?.textContent === 'n2'`)
}

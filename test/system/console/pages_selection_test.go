package main

import (
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
)

func TestEveryKeyCanBeSelected(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "long-names")
	b := openTab(t, node, "#/uncertain?namespace="+longNamespace)
	b.signIn("an-admin")
	b.waitForText(".groups > button", "Show 9 smaller groups")
	b.do(click(".groups > button"), click(".groups tbody tr:nth-child(20) input"))
	b.waitForText(".tray", "63 keys selected")
	b.do(click("button.all"))
	b.waitForText(".tray", "1,261 keys selected")
}

func TestStoppedBulkResolveSaysHowFarItGot(t *testing.T) {
	t.Parallel()
	arrived, answer := make(chan struct{}), make(chan struct{})
	var calls atomic.Int32
	_, node := startInterceptedNode(t, "long-names", func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/batch") {
			return false
		}
		switch calls.Add(1) {
		case 1:
			close(arrived)
			<-answer
		case 3:
			w.WriteHeader(http.StatusBadGateway)
			return true
		}
		return false
	})
	b := openTab(t, node, "#/uncertain?namespace="+longNamespace)
	b.signIn("an-admin")
	b.do(click("button.all"), click(".tray button"), click(".sheet .choice"), typeInto("#reason", "seen"), typeInto("#actor", "alice"), click(".sheet .main"))
	<-arrived
	b.press("Escape")
	b.waitForText(".sheet[open]", "Stopping")
	close(answer)
	b.waitForText(".sheet[open] h2", "Stopped: 500 of 1,261 keys resolved")
	b.waitForText("main h1", "761 uncertain keys")

	b.do(click(".sheet .foot button"))
	b.waitForText(".tray", "761 keys selected")
	b.do(click(".tray button"), click(".sheet .choice"), typeInto("#reason", "seen"), click(".sheet .main"))
	b.waitForText(".sheet", "500 of 761 keys were resolved before this error")
}

func TestTypedTextAndTicksStay(t *testing.T) {
	t.Parallel()
	_, node := startFakeNode(t, "healthy")
	b := openTab(t, node, "#/uncertain")
	b.do(chromedp.EmulateViewport(1440, 1400), click(".groups tbody input")) // so that the tray covers no row
	b.waitForText(".tray", "7 keys selected")
	goBack := func() {
		evalJS[bool](b, `history.back() ?? true`)
		b.waitForPage("#/uncertain")
	}
	const response = `{"chargeId":"ch_81"}`
	assertResponse := func(when string) {
		t.Helper()
		if got := evalJS[string](b, `document.getElementById('response')?.value ?? ''`); got != response {
			t.Errorf("%s: the response is %q, want %q", when, got, response)
		}
	}

	b.do(click(`a[href$="charge-20391"]`), click(".choice"), typeInto("#response", response), click(".risk"), click(".choice"))
	assertResponse("after another verdict")
	goBack()
	b.waitForText(".tray", "7 keys selected")
	b.waitUntil(`document.querySelectorAll('main input:checked').length === 8`) // with the group's

	b.open("#/key/payments/charge-20391")
	assertResponse("after another page")
	b.do(typeInto("#reason", "seen"), typeInto("#actor", "alice"), click("form .main"))
	b.waitForText("main .title", "committed")
	goBack()
	b.waitForText(".tray", "6 keys selected")

	b.open("#/uncertain?namespace=orders")
	if !evalJS[bool](b, `document.querySelector('.tray').hidden`) {
		t.Error("keys that the filter hides are still selected")
	}
}

func TestSlowListSelectsNothingUnseen(t *testing.T) {
	t.Parallel()
	var slow sync.RWMutex
	_, node := startInterceptedNode(t, "healthy", func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/uncertain") {
			slow.RLock()
			defer slow.RUnlock()
		}
		return false
	})
	b := openTab(t, node, "#/uncertain?namespace=payments")
	b.do(chromedp.EmulateViewport(1440, 1400), click("input[data-id]"))
	b.waitForText(".tray", "1 key selected")
	whileSlow := func(act func()) {
		slow.Lock()
		defer slow.Unlock()
		act()
	}

	whileSlow(func() {
		b.do(click("button.all"))
		if !evalJS[bool](b, `document.querySelector('.tray').inert && document.querySelector('button.all + button').inert &&
			!document.querySelector('input[data-id]:enabled')`) {
			t.Error("the selection can be used or changed while its keys are still being read")
		}
	})
	b.waitUntil(`!document.querySelector('.tray').inert && !document.querySelector('input[data-id]:not(:checked)')`)

	whileSlow(func() {
		evalJS[bool](b, `void addEventListener('hashchange', () => { window.hasLeft = true; }) ?? true`)
		evalJS[string](b, `location.hash = '#/uncertain?namespace=orders'`)
		b.waitUntil(`window.hasLeft`)
		evalJS[bool](b, `[1, 2].map(() => document.querySelector('input[data-id]').click()).length > 0`)
	})
	b.waitForPage("#/uncertain?namespace=orders")
	if !evalJS[bool](b, `document.querySelector('.tray').hidden && document.querySelector('option[value=payments]') !== null`) {
		t.Error("a tick on the former page has selected a key that the filter hides, or the menu lacks the former namespace")
	}
}

func TestPageOpenedDuringAnOutageLoadsByItself(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	f, node := startInterceptedNode(t, "no-majority", func(w http.ResponseWriter, _ *http.Request) bool {
		if !down.Load() {
			return false
		}
		w.WriteHeader(http.StatusBadGateway)
		return true
	})
	b := openTab(t, node, "#/")
	b.waitForPage("#/")
	down.Store(true)
	b.open("#/key/payments/charge-20391")
	b.waitForText("main h1", "Could not load this page")
	down.Store(false)
	b.waitForText("main", "This page may be out of date")
	f.markReachable("n2")
	f.setLeader("n2")
	b.waitUntil(`!document.querySelector('main').innerText.includes('out of date')`)
	b.waitForText("main h1", "charge-20391")
}

func TestFoldedAuditKeysOpenAndSignOutHasALabel(t *testing.T) {
	t.Parallel()
	f, node := startFakeNode(t, "long-names")
	oldest := f.audit[3].Key
	b := openTab(t, node, "#/audit")
	b.do(chromedp.EmulateViewport(390, 844))
	b.signIn("an-admin")
	b.waitForText("#who button", "Sign out")
	b.waitForText("td summary", "and 2 more")
	b.do(click("td summary"), click("td details li:last-child a"))
	b.waitForPage("#/key/" + longNamespace + "/" + oldest)
}

package main

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

// TestAnUnfinishedSearchNeverSaysNotFound: the scan shows its progress, can be stopped, and goes
// on after a stop or an error.
func TestAnUnfinishedSearchNeverSaysNotFound(t *testing.T) {
	t.Parallel()
	const hangs = -1
	var laterPages atomic.Int32 // their status; 0: they are served
	laterPages.Store(hangs)
	f, node := startInterceptedNode(t, "empty", func(w http.ResponseWriter, r *http.Request) bool {
		status := int(laterPages.Load())
		if status == 0 || r.URL.Path != "/v1/search" || r.FormValue("cursor") == "" {
			return false
		}
		if status == hangs {
			<-r.Context().Done()
			return true
		}
		w.Header().Set("Onced-Node", "n1")
		w.Header().Set("Onced-Leader", "n2")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(refusal{status, idem.CodeInternal, "it went wrong"}.problem())
		return true
	})

	f.mu.Lock()
	f.addNamespace("shop")
	for i := range 2500 {
		f.addRecord("shop", fmt.Sprintf("basket-%05d", i), "orders.place", "committed", time.Minute)
	}
	f.mu.Unlock()

	b := openTab(t, node, "#/find/02499")
	unfinished := func(says string) {
		t.Helper()
		b.waitForText("main", says)
		if text := b.pageText(); strings.Contains(text, "No such") || strings.Contains(text, "Not found") || strings.Contains(text, "None of") {
			t.Errorf("the page says that nothing was found before the search is complete:\n%s", text)
		}
	}
	unfinished("1,000 of 2,500 records")
	// On a slow machine the page has given up by itself.
	evalJS[bool](b, `((button) => Boolean(button.textContent === 'Stop' && button.click()))(document.querySelector('.search button'))`)
	unfinished("The search is not complete")

	laterPages.Store(http.StatusInternalServerError)
	b.do(click(".search button"))
	unfinished("it went wrong")

	laterPages.Store(0)
	b.do(click(".search button"))
	b.waitForText("main", "Searched all 2,500 records, and found 1 key.")
	b.waitForText("main td", "basket-02499")

	const hostile = `<img src=x>&text=basket#?%`
	evalJS[string](b, `location.hash = '#/find/`+url.QueryEscape(hostile)+`'.replaceAll('+', '%20')`)
	b.waitForText("main", "None of the 2,500 records has "+hostile)

	evalJS[string](b, `location.hash = '#/find/basket-'`)
	b.waitForText("main", "Stopped after 100 of 2,500 records")
	b.do(click(".search button"))
	b.waitUntil(`document.querySelectorAll('.search tbody tr').length === 200`)
}

// testFindByOrderNumber: support has only the order's number, and a token for one namespace.
func (c *testCluster) testFindByOrderNumber(t *testing.T) {
	c.t = t
	const receipt = `{"order":880077,"to":"Zoë","note":"<img src=x>"}`
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, _ = w.Write([]byte(receipt))
	w.Close()
	coded := func(text string) string {
		s := base64.StdEncoding.EncodeToString([]byte(text))
		return s[:12] + " " + s[12:]
	}

	c.createNamespace("orders")
	for key, response := range map[string]any{
		"caller:plain":  map[string]any{"status": 201, "headersBase64": []string{coded("Location: /orders/880077")}, "bodyBase64": coded(receipt)},
		"caller:zipped": map[string]any{"status": 402, "headersBase64": []string{coded("content-encoding: gzip")}, "bodyBase64": coded(zipped.String())},
		"order-880077":  map[string]any{"status": 201, "bodyBase64": "?"},
	} {
		for _, namespace := range []string{"orders", "default"} {
			var granted idem.Answer
			c.callAsAdmin(0, "/v1/namespaces/"+namespace+"/reserve", map[string]any{"key": key, "operation": "POST /order-880077/pay"}, &granted)
			c.callAsAdmin(0, "/v1/namespaces/"+namespace+"/commit", map[string]any{"key": key, "token": granted.Token, "response": response}, nil)
		}
	}

	var support, onCall idem.Credential
	c.callAsAdmin(0, "/v1/tokens", map[string]any{"name": "order-on-call", "role": "operator", "namespaces": []string{"orders"}}, &onCall)
	c.callAsAdmin(0, "/v1/tokens", map[string]any{"name": "order-support", "role": "read", "namespaces": []string{"orders"}}, &support)
	c.callAsAdmin(0, "/v1/uncertain?limit=1", nil, nil) // a strong read waits until a follower has applied it

	b := openTab(t, c.url(0), "#/find/880077")
	b.signIn(support.Secret)
	b.waitForText("main h1", "3 keys")
	evalJS[string](b, `location.hash = '#/key/orders/caller:plain'`)
	b.waitForText("main", "A response is stored. The role read does not see it")
	b.waitForText(".retry dd:first-of-type", "the stored response")

	b.do(click("#who button"))
	b.signIn(onCall.Secret)
	for key, status := range map[string]string{"caller:plain": "HTTP 201", "caller:zipped": "HTTP 402"} {
		evalJS[string](b, `location.hash = '#/key/orders/`+key+`'`)
		b.waitForText("main h1", key)
		b.waitForText(".retry dd:first-of-type", status)
		b.do(click(`[aria-expanded]`))
		b.waitForText("main pre", receipt)
	}

	evalJS[string](b, `location.hash = '#/find/order-880077'`)
	b.waitForText("main h1", "3 keys") // the key of that name hides no other
	b.do(click(".search tbody tr:first-child a"))
	b.waitForPage("#/key/orders/order-880077")
	b.waitForText(".retry dd:first-of-type", "HTTP 200")
	b.do(click(`main a[href$="all=1"]`))
	b.waitForText("main h1", "3 keys")
}

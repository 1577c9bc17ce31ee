//go:build long

package shops

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/onced/onced/internal/lab/nodetest"
)

// Texts of the shops' pages.
const (
	loginPage   = "Please log in"
	paymentPage = "Pay your order"
	paidPage    = "The order is paid"
)

// formResponse is what a payment has got.
type formResponse struct {
	status  int
	outcome string // Onced-Outcome, "replayed", "dropped" by the browser, or "" if the request has not claimed the key
	turbo   bool   // Turbo has sent the request
	empty   bool   // an error without a body
}

// formCustomer is a browser behind a TLS proxy of its own, which sees the responses to its payments.
type formCustomer struct {
	*browserTab
	url, email, order string
	turbo             bool
	responses         chan formResponse
	buttons           [2]struct{ X, Y float64 }
}

// newFormVisitor opens the login page at the gateway, or at the shop itself.
func newFormVisitor(t *testing.T, browser context.Context, upstream string, turbo bool) *formCustomer {
	t.Helper()
	c := &formCustomer{turbo: turbo, responses: make(chan formResponse, 10)}
	c.url = c.startTLSProxy(t, upstream)
	c.browserTab = openTab(t, browser)
	c.openPage("/login", loginPage)
	return c
}

func (c *formCustomer) startTLSProxy(t *testing.T, upstream string) string {
	t.Helper()
	target, err := url.Parse(upstream)
	if err != nil {
		t.Fatal(err)
	}

	quiet := log.New(io.Discard, "", 0) // the browser drops handshakes and requests
	mux := http.NewServeMux()
	mux.Handle("/", &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.SetXForwarded()
			r.Out.Host = r.In.Host
		},
		ModifyResponse: func(r *http.Response) error {
			outcome := r.Header.Get("Onced-Outcome")
			if r.Header.Get("Idempotent-Replayed") == "true" {
				outcome = "replayed"
			}
			c.noteResponse(r.Request, formResponse{status: r.StatusCode, outcome: outcome, empty: r.StatusCode >= 400 && r.ContentLength == 0})
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, _ error) {
			c.noteResponse(r, formResponse{outcome: "dropped"})
			w.WriteHeader(http.StatusBadGateway)
		},
		ErrorLog: quiet,
	})
	mux.HandleFunc("/turbo.js", func(w http.ResponseWriter, r *http.Request) {
		if c.turbo {
			http.ServeFile(w, r, filepath.Join(os.Getenv("NODE_PATH"), "@hotwired/turbo/dist/turbo.es2017-umd.js"))
		}
	})

	server := httptest.NewUnstartedServer(mux)
	server.Config.ErrorLog = quiet
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.URL
}

func (c *formCustomer) noteResponse(r *http.Request, response formResponse) {
	if r.Method == http.MethodPost && strings.Contains(r.URL.Path, "/payments") {
		response.turbo = strings.Contains(r.Header.Get("Accept"), "turbo-stream")
		c.responses <- response
	}
}

func (c *formCustomer) openPage(path, text string) {
	c.t.Helper()
	c.runBrowserActions(chromedp.Navigate(c.url + path))
	c.awaitText(text)
}

func (c *formCustomer) openPaymentForm() {
	c.t.Helper()
	c.openPage("/orders/"+c.order+"/payments/new", paymentPage)
}

// logIn leads from the login page to the form for the customer's order.
func (c *formCustomer) logIn() {
	c.t.Helper()
	c.fillIn(c.email)
	c.clickButton(0)
	c.awaitText(paymentPage)
}

func (c *formCustomer) runScript(script string) {
	c.t.Helper()
	if _, err := chromedp.Run(c.ctx, chromedp.Evaluate[bool]("(async () => { "+script+"; return true })()", chromedp.EvalAwaitPromise)); err != nil {
		c.t.Fatalf("the script %s failed: %v", script, err)
	}
}

// fillIn sets the form's only field. It removes the page's text, so that awaitText can find only that of the next page.
func (c *formCustomer) fillIn(value string) {
	c.t.Helper()
	c.runScript(fmt.Sprintf(`document.querySelector("input:not([type=hidden])").value = %q; document.body.id = "filled";
		document.querySelectorAll("p").forEach(p => p.remove())`, value))

	const centers = `[...document.querySelectorAll("button")].map(b => b.getBoundingClientRect()).map(r => [r.x + r.width / 2, r.y + r.height / 2])`
	found, err := chromedp.Run(c.ctx, chromedp.Evaluate[[][2]float64](centers))
	if err != nil {
		c.t.Fatal(err)
	}
	for i, at := range found {
		c.buttons[i].X, c.buttons[i].Y = at[0], at[1]
	}
}

// clickButton clicks by position, because a page cannot be searched while its form is being sent.
// The form has a second button, because Turbo disables the one that was clicked.
func (c *formCustomer) clickButton(i int) {
	c.t.Helper()
	c.runBrowserActions(chromedp.MouseClickXY(c.buttons[i].X, c.buttons[i].Y))
}

// pointFormAt sends the form elsewhere. Rails binds a form's CSRF token to its path, so the form gets the token of the page.
func (c *formCustomer) pointFormAt(path string) {
	c.t.Helper()
	c.runScript(fmt.Sprintf(`const form = document.forms[0]; form.action = %q;
		form.querySelector("[name$=token]").value = document.querySelector("[name=csrf-token]").content`, path))
}

// awaitResponse also waits until the browser shows the response, which would otherwise abort the next navigation.
func (c *formCustomer) awaitResponse() formResponse {
	c.t.Helper()
	response := nodetest.Receive(c.t, c.responses)
	if response.outcome == "dropped" || c.turbo && response.empty { // Turbo leaves the page as it is
		return response
	}

	nodetest.Eventually(c.t, "the browser has left the form", func() bool {
		ctx, cancel := nodetest.WithElasticTimeout(c.ctx, 5*time.Second)
		defer cancel()
		left, _ := chromedp.Run(ctx, chromedp.Evaluate[bool](`document.readyState === "complete" && document.body.id !== "filled"`))
		return left
	})
	return response
}

func (c *formCustomer) wantResponse(status int, outcome string) {
	c.t.Helper()
	if got := c.awaitResponse(); got.status != status || got.outcome != outcome || got.turbo != c.turbo {
		c.t.Fatalf("payment: response = %+v, want status %d, outcome %q, turbo %t", got, status, outcome, c.turbo)
	}
}

// payAndExpect sends the form, and checks the response and the text of the next page.
func (c *formCustomer) payAndExpect(card string, status int, outcome, text string) {
	c.t.Helper()
	c.fillIn(card)
	c.clickButton(0)
	c.wantResponse(status, outcome)
	c.awaitText(text)
}

func (c *formCustomer) readSessionCookie() string {
	c.t.Helper()
	found, err := chromedp.Call(c.ctx, network.GetCookies, network.GetCookiesParams{})
	if err != nil {
		c.t.Fatal(err)
	}
	for _, cookie := range found.Cookies {
		if strings.HasSuffix(cookie.Name, "_session") {
			return cookie.Value
		}
	}
	return ""
}

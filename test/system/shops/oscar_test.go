//go:build long

package shops

import (
	"context"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/onced/onced/internal/lab/nodetest"
)

const orderConfirmation = "Your order has been placed"

// oscarCustomer is a browser at django-oscar. It runs no scripts, because Oscar's own script
// disables the button after a click, and so would hide a double submit.
type oscarCustomer struct {
	t      *testing.T
	ctx    context.Context
	url    string
	email  string
	button struct{ X, Y float64 } // "Place order"
}

func newOscarCustomer(t *testing.T, url string) *oscarCustomer {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"),
		chromedp.WindowSize(1200, 2000), // the button is visible without scrolling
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
	if _, err := chromedp.Call(ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}); err != nil {
		t.Fatal(err)
	}
	return &oscarCustomer{t: t, ctx: ctx, url: url, email: newEmail()}
}

func (c *oscarCustomer) runBrowserActions(steps ...chromedp.Action[chromedp.Void]) {
	c.t.Helper()
	ctx, cancel := nodetest.WithElasticTimeout(c.ctx, 2*time.Minute)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		c.t.Fatalf("a step in the browser failed: %v\nThe page says:\n%s", err, c.currentPageText())
	}
}

// currentPageText returns "" while the browser changes the page.
func (c *oscarCustomer) currentPageText() string {
	ctx, cancel := nodetest.WithElasticTimeout(c.ctx, 5*time.Second)
	defer cancel()
	text, _ := chromedp.Run(ctx, chromedp.Evaluate[string](`document.readyState === "complete" ? document.body.innerText : ""`))
	return text
}

func (c *oscarCustomer) awaitText(text string) {
	c.t.Helper()
	var page string
	defer func() {
		if !strings.Contains(page, text) {
			c.t.Logf("The page says:\n%s", page)
		}
	}()
	nodetest.Eventually(c.t, "the page says "+text, func() bool {
		page = c.currentPageText()
		return strings.Contains(page, text)
	})
}

// registerAndFillCart registers, which logs the customer in, and puts an amount of 1000 into the cart.
func (c *oscarCustomer) registerAndFillCart() {
	c.t.Helper()
	field := func(name string) chromedp.CSS { return chromedp.CSS("#id_registration-" + name) }
	c.runBrowserActions(chromedp.Navigate(c.url+"/accounts/login/?next=/catalogue/book_1/"),
		chromedp.SetValue(field("email"), c.email),
		chromedp.SetValue(field("password1"), "correct horse"),
		chromedp.SetValue(field("password2"), "correct horse"),
		chromedp.Click(chromedp.CSS("[name=registration_submit]")))
	c.awaitText("Add to basket")
	c.runBrowserActions(chromedp.Click(chromedp.CSS("#add_to_basket_form button")))
	c.awaitText("has been added to your basket")
}

func (c *oscarCustomer) openPlaceOrderForm() {
	c.t.Helper()
	c.runBrowserActions(chromedp.Navigate(c.url+"/checkout/"), chromedp.Click(chromedp.CSS("#view_preview")))
	c.awaitText("Place order")
	const center = `{ const r = document.getElementById("place-order").getBoundingClientRect(); [r.x + r.width / 2, r.y + r.height / 2] }`
	at, err := chromedp.Run(c.ctx, chromedp.Evaluate[[2]float64](center))
	if err != nil {
		c.t.Fatal(err)
	}
	c.button.X, c.button.Y = at[0], at[1]
}

// placeOrder clicks by position, because a page cannot be searched while its form is being sent.
func (c *oscarCustomer) placeOrder() {
	c.t.Helper()
	c.runBrowserActions(chromedp.MouseClickXY(c.button.X, c.button.Y))
}

func TestOscarCheckoutChargesOnce(t *testing.T) {
	shop := startApplication(t, []string{"python", "testdata/oscar_shop.py", t.TempDir()}, func(a *shopApplication) bool {
		status, _ := httpGet(a.url + "/accounts/login/")
		return status != 0
	})
	if status, page := httpGet(shop.url + "/catalogue/book_1/"); status != http.StatusOK {
		t.Fatalf("GET of the product's page: status = %d, want 200: %.1000s", status, page)
	}
	provider := shop.provider
	g := startGateway(t, "A plain form", shop.url)
	// placeHeldOrder returns when the card is charged, and the shop waits for the provider.
	placeHeldOrder := func(t *testing.T, url string) (c *oscarCustomer, release func()) {
		c = newOscarCustomer(t, url)
		c.registerAndFillCart()
		c.openPlaceOrderForm()
		release = provider.holdResponses(t, c.email)
		c.placeOrder()
		provider.awaitCharge(t, c.email)
		return c, release
	}
	submitTwice := func(t *testing.T, url string) *oscarCustomer {
		c, release := placeHeldOrder(t, url)
		c.placeOrder()
		shop.awaitDuplicateBlockedOrCharged(t, g, c.email)
		release()
		return c
	}

	t.Run("a double submit without the gateway charges twice", func(t *testing.T) {
		c := submitTwice(t, shop.url)
		c.awaitText("A problem occurred while placing this order") // after its charge
		provider.wantCharges(t, c.email, 1000, 1000)
	})
	t.Run("a double submit", func(t *testing.T) {
		c := submitTwice(t, g.url)
		c.awaitText(orderConfirmation)
		provider.wantCharges(t, c.email, 1000)
	})
	t.Run("a lost response", func(t *testing.T) {
		c, release := placeHeldOrder(t, g.url)
		c.runBrowserActions(chromedp.Stop())
		release()
		nodetest.Eventually(t, "the order is placed", func() bool {
			const query = "SELECT FROM order_order o JOIN auth_user u ON u.id = o.user_id WHERE u.email = $1"
			return shop.database.QueryRow(t.Context(), query, c.email).Scan() == nil
		})
		c.placeOrder()
		c.awaitText(orderConfirmation)
		provider.wantCharges(t, c.email, 1000)
	})
	t.Run("a kill after the charge", func(t *testing.T) {
		c, release := placeHeldOrder(t, g.url)
		shop.process.Kill()
		release()
		c.awaitText(`"status":502`)
		shop.start(t)
		c.runBrowserActions(chromedp.Reload())
		c.awaitText(`"status":409`)
		c.awaitText("idempotency_uncertain")
		provider.wantCharges(t, c.email, 1000)

		c.openPlaceOrderForm() // the page's limit: a form that is opened again pays again
		c.placeOrder()
		c.awaitText(orderConfirmation)
		provider.wantCharges(t, c.email, 1000, 1000)
	})
}

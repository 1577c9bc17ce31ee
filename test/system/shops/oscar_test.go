//go:build long

package shops

import (
	"net/http"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/onced/onced/internal/lab/nodetest"
)

const orderConfirmation = "Your order has been placed"

// oscarCustomer is a browser at django-oscar. It runs no scripts, because Oscar's own script
// disables the button after a click, and so would hide a double submit.
type oscarCustomer struct {
	*browserTab
	url    string
	email  string
	button struct{ X, Y float64 } // "Place order"
}

func newOscarCustomer(t *testing.T, url string) *oscarCustomer {
	t.Helper()
	tab := openTab(t, startBrowser(t))
	if _, err := chromedp.Call(tab.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}); err != nil {
		t.Fatal(err)
	}
	return &oscarCustomer{browserTab: tab, url: url, email: newEmail()}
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
	g := startGateway(t, "Unchanged django-oscar", shop.url)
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
		c.awaitText("idempotency_uncertain")
		shop.start(t)
		if response, err := chromedp.RunResponse(c.ctx, chromedp.Reload()); err != nil || response.Status != http.StatusConflict {
			t.Fatalf("reload: response = %+v, %v, want status 409", response, err)
		}
		c.awaitText("idempotency_uncertain")
		provider.wantCharges(t, c.email, 1000)

		c.openPlaceOrderForm() // the page's limit: a form that is opened again pays again
		c.placeOrder()
		c.awaitText(orderConfirmation)
		provider.wantCharges(t, c.email, 1000, 1000)
	})
}

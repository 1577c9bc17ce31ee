//go:build long

package shops

import (
	"context"
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
)

func TestRailsFormChargesOnce(t *testing.T)   { testFormRecipe(t, rails) }
func TestLaravelFormChargesOnce(t *testing.T) { testFormRecipe(t, laravel) }

func TestRailsRefusesFormsBehindAnUntrustedProxy(t *testing.T) {
	shop := startFormShop(t, rails)
	g := startGateway(t, formRecipe, shop.url, "trusted-proxies", "# trusted-proxies")

	c := newFormVisitor(t, startBrowser(t), g.url, false)
	c.fillIn(newEmail())
	c.clickButton(0)
	shop.process.WaitForLine("didn't match request.base_url")
}

func testFormRecipe(t *testing.T, framework formFramework) {
	shop := startFormShop(t, framework)
	f := formScenarios{shop: shop, gateway: startGateway(t, formRecipe, shop.url), browser: startBrowser(t)}

	t.Run("plain", f.runAll)
	f.turbo = true
	t.Run("Turbo", f.runAll)
}

// formScenarios has what the scenarios share. Each scenario has an order of its own.
type formScenarios struct {
	shop    *formShop
	gateway *recipeGateway
	browser context.Context
	turbo   bool
}

func (f formScenarios) runAll(t *testing.T) {
	t.Run("a double click", f.clickTwice)
	t.Run("a lost response and a changed cookie", f.loseResponse)
	t.Run("a typo and a decline", f.correctForm)
	t.Run("an expired session", f.expireSession)
	t.Run("an expired login", f.expireLogin)
	t.Run("a stranger and another customer", f.payForAnother)
	t.Run("an order that was paid earlier", f.payPaidOrder)
	t.Run("the other path", f.payAtOtherPath)
	t.Run("a timeout of the provider", f.timeOutProvider)
	for fault, status := range map[string]int{"invalid": f.shop.invalidSave, "missing": 404, "forbidden": 403} {
		t.Run("a save that fails as "+fault, func(t *testing.T) { f.failSave(t, fault, status) })
	}
	t.Run("a failed save without the gateway charges twice", f.failSaveUnguarded)
	t.Run("a kill after the charge", f.killShop)
	t.Run("a maintenance page", f.payDuringMaintenance)
}

// newCustomerAt returns a customer who has logged in, and sees the form.
func (f formScenarios) newCustomerAt(t *testing.T, url string) *formCustomer {
	t.Helper()
	c := newFormVisitor(t, f.browser, url, f.turbo)
	c.email, c.order = f.shop.createOrder(t)
	c.logIn()
	return c
}

func (f formScenarios) newCustomer(t *testing.T) *formCustomer {
	t.Helper()
	return f.newCustomerAt(t, f.gateway.url)
}

// startHeldPayment returns when the card is charged, and the shop waits for the provider.
func (f formScenarios) startHeldPayment(c *formCustomer) (release func()) {
	c.t.Helper()
	release = f.shop.provider.holdResponses(c.t, c.order)
	c.fillIn(goodCard)
	c.clickButton(0)
	f.shop.provider.awaitCharge(c.t, c.order)
	return release
}

// wantPayable checks that nothing is charged yet, and that the form on the page pays.
func (f formScenarios) wantPayable(c *formCustomer) {
	c.t.Helper()
	f.shop.provider.wantCharges(c.t, c.order)
	c.payAndExpect(goodCard, 303, "committed", paidPage)
	f.shop.provider.wantCharges(c.t, c.order, 1000)
}

// wantNewFormRefused checks that a new form with another card gets the gateway's page, and charges nothing.
func (f formScenarios) wantNewFormRefused(c *formCustomer, charges ...int) {
	c.t.Helper()
	c.openPaymentForm()
	c.payAndExpect("tok_other", 422, "", "idempotency_key_conflict")
	f.shop.provider.wantCharges(c.t, c.order, charges...)
}

// The browser drops the first response, and with it the cookie.
func (f formScenarios) clickTwice(t *testing.T) {
	c := f.newCustomer(t)
	release := f.startHeldPayment(c)
	c.clickButton(1)
	c.wantResponse(0, "dropped")
	f.shop.awaitDuplicateBlockedOrCharged(t, f.gateway, c.order)
	release()

	c.wantResponse(303, "replayed")
	c.awaitText(paidPage)
	f.wantNewFormRefused(c, 1000)
}

func (f formScenarios) loseResponse(t *testing.T) {
	c := f.newCustomer(t)
	release := f.startHeldPayment(c)
	c.runBrowserActions(chromedp.Stop())
	c.wantResponse(0, "dropped")
	release()

	before := c.readSessionCookie()
	c.runScript(`await fetch("/login")`)
	if c.readSessionCookie() == before {
		t.Fatal("the session's cookie has not changed with a response")
	}

	c.clickButton(1)
	c.wantResponse(303, "replayed")
	c.awaitText(paidPage)
	f.shop.provider.wantCharges(t, c.order, 1000)
}

func (f formScenarios) correctForm(t *testing.T) {
	c := f.newCustomer(t)
	c.payAndExpect("tko_visa", f.shop.refusedForm, "released", paymentPage)
	c.payAndExpect(declinedCard, f.shop.refusedForm, "released", "Card declined")
	f.wantPayable(c)
}

// Without its session, the form's CSRF token is refused.
func (f formScenarios) expireSession(t *testing.T) {
	c := f.newCustomer(t)
	if _, err := chromedp.Call(c.ctx, network.ClearBrowserCookies, cdp.Empty{}); err != nil {
		t.Fatal(err)
	}
	c.payAndExpect(goodCard, f.shop.refusedToken, "released", f.shop.refusedTokenPage)

	c.openPage("/login", loginPage)
	c.logIn()
	f.wantPayable(c)
}

func (f formScenarios) expireLogin(t *testing.T) {
	c := f.newCustomer(t)
	c.runScript(`await fetch("/logout")`)
	c.payAndExpect(goodCard, 302, "released", loginPage)

	c.logIn()
	f.wantPayable(c)
}

func (f formScenarios) payForAnother(t *testing.T) {
	owner := f.newCustomer(t)
	path := "/orders/" + owner.order + "/payments"

	stranger := newFormVisitor(t, f.browser, f.gateway.url, f.turbo)
	stranger.pointFormAt(path)
	stranger.payAndExpect(goodCard, 302, "released", loginPage)

	other := f.newCustomer(t)
	other.pointFormAt(path)
	other.payAndExpect(goodCard, 404, "released", "")
	f.wantPayable(owner)

	// The recipe compares no cookie, so only the CSRF token keeps the owner's response from the other customer.
	other.openPaymentForm()
	other.pointFormAt(path)
	other.payAndExpect(goodCard, 422, "", "idempotency_key_conflict")
	f.shop.provider.wantCharges(t, owner.order, 1000)
}

func (f formScenarios) payPaidOrder(t *testing.T) {
	c := f.newCustomer(t)
	f.shop.runSQL(t, "UPDATE orders SET paid = true WHERE token = $1", c.order)
	c.payAndExpect(goodCard, 303, "committed", paidPage)
	f.shop.provider.wantCharges(t, c.order)
}

// The save fails, so only the gateway knows of the charge.
func (f formScenarios) payAtOtherPath(t *testing.T) {
	c := f.newCustomer(t)
	f.shop.setFault(t, c.order, "missing")
	c.pointFormAt(fmt.Sprintf(f.shop.otherPath, c.order))
	c.payAndExpect(goodCard, 404, "uncertain", "")
	f.wantNewFormRefused(c, 1000)

	for _, path := range []string{
		"/orders/%s/payments/", "/orders/%s/payments.html/", "/orders/%s/payments.turbo_stream", "/orders/%s/payments.", "/orders/%s.html/payments",
		"/index.php/orders/%s/payments/", "/index.php/index.php/orders/%s/payments", "/index.phporders/%s/payments", "/en/index.php/orders/%s/payments",
		"/index.php/%%6frders/%s/payments",
	} {
		c.openPaymentForm()
		c.pointFormAt(fmt.Sprintf(path, c.order))
		c.fillIn(goodCard)
		c.clickButton(0)
		response := c.awaitResponse()
		if charges := f.shop.provider.chargedAmounts(c.order); len(charges) != 1 {
			t.Fatalf("payment at %s: response = %+v, charges = %v, want only the first", path, response, charges)
		}
	}
}

func (f formScenarios) timeOutProvider(t *testing.T) {
	c := f.newCustomer(t)
	f.shop.setFault(t, c.order, "timeout")
	release := f.startHeldPayment(c)
	c.wantResponse(500, "uncertain")
	release()

	f.shop.setFault(t, c.order, "")
	f.wantNewFormRefused(c, 1000)
	f.gateway.wantListedAsUncertain(t, c.order)
}

// After the charge, the shop throws what the framework also throws for a refusal.
func (f formScenarios) failSave(t *testing.T, fault string, status int) {
	c := f.newCustomer(t)
	f.shop.setFault(t, c.order, fault)
	c.payAndExpect(goodCard, status, "uncertain", "")

	f.shop.setFault(t, c.order, "")
	f.wantNewFormRefused(c, 1000)
}

func (f formScenarios) failSaveUnguarded(t *testing.T) {
	c := f.newCustomerAt(t, f.shop.url)
	f.shop.setFault(t, c.order, "missing")
	c.payAndExpect(goodCard, 404, "", "")

	f.shop.setFault(t, c.order, "")
	c.openPaymentForm()
	c.payAndExpect(goodCard, 303, "", paidPage)
	f.shop.provider.wantCharges(t, c.order, 1000, 1000)
}

func (f formScenarios) killShop(t *testing.T) {
	c := f.newCustomer(t)
	release := f.startHeldPayment(c)
	f.shop.wantRequestIDLogged(t, f.gateway, c.order)
	f.shop.process.Kill()
	release()
	f.shop.start(t)

	c.wantResponse(502, "uncertain")
	c.awaitText("idempotency_uncertain")
	f.wantNewFormRefused(c, 1000)
}

// This is the page's warning: a response without the header locks the order.
func (f formScenarios) payDuringMaintenance(t *testing.T) {
	c := f.newCustomer(t)
	end := f.shop.showMaintenancePage(t)
	c.payAndExpect(goodCard, 503, "uncertain", "")
	end()
	f.wantNewFormRefused(c)

	f.gateway.resolveAsNotCharged(t, c.order)
	c.openPaymentForm()
	f.wantPayable(c)
}

//go:build long

package shops

import (
	"os/exec"
	"strings"
	"testing"
)

// What the storefront prints when it completes a cart.
const (
	medusaOrder        = "order_"
	medusaDecline      = "payment_authorization_error: card_declined"
	medusaChallenge    = "payment_requires_more_error: authentication_required"
	medusaUnknownError = "payment_authorization_error: Payment authorization failed"
)

// medusaCart is a guest's cart in a storefront that uses Medusa's SDK.
type medusaCart struct {
	url, publishableKey, id string
}

// startStep starts a step of the storefront. await checks how its output begins, and returns it.
func (c *medusaCart) startStep(t *testing.T, step string, args ...string) (await func(want string) string) {
	t.Helper()
	args = append([]string{"testdata/medusa/storefront.cjs", c.url, c.publishableKey, step, c.id}, args...)
	var stdout, stderr strings.Builder
	node := exec.CommandContext(t.Context(), "node", args...)
	node.Stdout, node.Stderr = &stdout, &stderr
	if err := node.Start(); err != nil {
		t.Fatal("the storefront does not start:", err)
	}

	return func(want string) string {
		t.Helper()
		if err := node.Wait(); err != nil || !strings.HasPrefix(stdout.String(), want) {
			t.Fatalf("%s: got %q (%v), want %q\n%s", step, &stdout, err, want, &stderr)
		}
		return stdout.String()
	}
}

func (c *medusaCart) runStep(t *testing.T, step string, args ...string) string {
	t.Helper()
	return c.startStep(t, step, args...)("")
}

func (c *medusaCart) completeAndExpect(t *testing.T, want string) string {
	t.Helper()
	return c.startStep(t, "complete")(want)
}

func TestMedusaCheckoutChargesOnce(t *testing.T) {
	shop := startApplication(t, []string{"node", "testdata/medusa/shop.cjs", t.TempDir()}, hasLoggedShopIsOpen)
	provider := shop.provider
	g := startGateway(t, "Medusa", shop.url)
	newCart := func(t *testing.T, url, card string) *medusaCart {
		c := &medusaCart{url: url}
		if err := shop.database.QueryRow(t.Context(), "SELECT token FROM api_key WHERE type = 'publishable'").Scan(&c.publishableKey); err != nil {
			t.Fatal("the shop has no publishable key:", err)
		}
		c.id = c.runStep(t, "createCart")
		c.runStep(t, "chooseCard", card)
		return c
	}

	t.Run("a double submit", func(t *testing.T) {
		c := newCart(t, g.url, goodCard)
		release := provider.holdResponses(t, c.id)
		awaitFirst := c.startStep(t, "complete")
		provider.awaitCharge(t, c.id)
		awaitSecond := c.startStep(t, "complete")
		shop.awaitDuplicateBlockedOrCharged(t, g, c.id)
		release()

		order := awaitFirst(medusaOrder)
		awaitSecond(order)
		c.completeAndExpect(t, order)
		provider.wantCharges(t, c.id, 1000)
	})
	t.Run("a decline, and then another cart and card", func(t *testing.T) {
		c := newCart(t, g.url, declinedCard)
		c.completeAndExpect(t, medusaDecline)
		c.completeAndExpect(t, medusaDecline)
		c.runStep(t, "addBook")
		c.runStep(t, "chooseCard", goodCard)
		c.completeAndExpect(t, medusaOrder)
		provider.wantCharges(t, c.id, 2000)
	})
	t.Run("3-D Secure", func(t *testing.T) {
		c := newCart(t, g.url, challengedCard)
		c.completeAndExpect(t, medusaChallenge)
		provider.wantCharges(t, c.id)

		provider.pass3DSecure(c.id)
		c.completeAndExpect(t, medusaOrder)
		provider.wantCharges(t, c.id, 1000)
	})
	t.Run("a provider that is down", func(t *testing.T) {
		c := newCart(t, g.url, goodCard)
		provider.dropNextConnection(c.id, beforeCharge)
		c.completeAndExpect(t, medusaUnknownError)
		c.completeAndExpect(t, "status 409")
		g.wantListedAsUncertain(t, c.id)
		provider.wantCharges(t, c.id)

		g.resolveAsNotCharged(t, c.id)
		c.completeAndExpect(t, medusaOrder)
		provider.wantCharges(t, c.id, 1000)
	})
	t.Run("the provider's lost response without the gateway charges twice", func(t *testing.T) {
		c := newCart(t, shop.url, goodCard)
		provider.dropNextConnection(c.id, afterCharge)
		c.completeAndExpect(t, medusaUnknownError)
		c.completeAndExpect(t, medusaOrder)
		provider.wantCharges(t, c.id, 1000, 1000)
	})
	t.Run("the provider's lost response", func(t *testing.T) {
		c := newCart(t, g.url, goodCard)
		provider.dropNextConnection(c.id, afterCharge)
		c.completeAndExpect(t, medusaUnknownError)
		c.runStep(t, "chooseCard", "tok_amex")
		c.completeAndExpect(t, "status 409")
		g.wantListedAsUncertain(t, c.id)

		g.mustRunRunbook(t, "An uncertain payment", c.id)
		c.completeAndExpect(t, "status 409")
		provider.wantCharges(t, c.id, 1000)
	})
	t.Run("a lost response after 3-D Secure has the error type of a challenge", func(t *testing.T) {
		c := newCart(t, g.url, challengedCard)
		c.completeAndExpect(t, medusaChallenge)
		provider.pass3DSecure(c.id)
		provider.dropNextConnection(c.id, afterCharge)
		c.completeAndExpect(t, "payment_requires_more_error: More information")
		c.completeAndExpect(t, "status 409")
		g.wantListedAsUncertain(t, c.id)
		provider.wantCharges(t, c.id, 1000)
	})
	t.Run("a cart that is not ready needs an operator", func(t *testing.T) {
		c := newCart(t, g.url, goodCard)
		c.runStep(t, "addBook") // that ends the payment session
		c.completeAndExpect(t, "status 400")
		g.wantListedAsUncertain(t, c.id)
		provider.wantCharges(t, c.id)
	})
	t.Run("a kill after the charge", func(t *testing.T) {
		c := newCart(t, g.url, goodCard)
		release := provider.holdResponses(t, c.id)
		await := c.startStep(t, "complete")
		provider.awaitCharge(t, c.id)
		shop.process.Kill()
		await("status 502")
		release()

		shop.start(t)
		c.completeAndExpect(t, "status 409")
		g.wantListedAsUncertain(t, c.id)

		c.url = shop.url // Medusa has created the order before it called the plugin
		c.completeAndExpect(t, medusaOrder)
		provider.wantCharges(t, c.id, 1000)
	})
}

//go:build long

package shops

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

const settledState = `"state":"PaymentSettled"`

// vendureCustomer is a session at Vendure's shop API.
type vendureCustomer struct {
	payingCustomer
	email string
}

// sendGraphQLMutation sends a mutation without a key. The test fails if it is refused.
func (c *vendureCustomer) sendGraphQLMutation(t *testing.T, mutation string) (orderCode string) {
	t.Helper()
	selection := "... on Order { code }"
	if strings.HasPrefix(mutation, "login") || strings.HasPrefix(mutation, "register") {
		selection = ""
	}
	query, _ := json.Marshal(map[string]string{"query": "mutation { result: " + mutation + " { " + selection + " ... on ErrorResult { errorCode message } } }"})

	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.url+"/shop-api", bytes.NewReader(query))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	if c.session != "" {
		request.Header.Set("Authorization", "Bearer "+c.session)
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)

	var got struct {
		Data struct {
			Result *struct{ Code, ErrorCode string }
		}
	}
	if err := json.Unmarshal(body, &got); err != nil || got.Data.Result == nil || got.Data.Result.ErrorCode != "" {
		t.Fatalf("mutation %s: got %s %s, want a result without an error code", mutation, response.Status, body)
	}

	c.session = cmp.Or(response.Header.Get("Vendure-Auth-Token"), c.session)
	return got.Data.Result.Code
}

func (c *vendureCustomer) registerAndLogIn(t *testing.T) {
	t.Helper()
	c.sendGraphQLMutation(t, fmt.Sprintf(`registerCustomerAccount(input: {emailAddress: %q, password: "correct horse"})`, c.email))
	c.logIn(t)
}

// logIn opens a new session.
func (c *vendureCustomer) logIn(t *testing.T) {
	t.Helper()
	c.session = ""
	c.sendGraphQLMutation(t, fmt.Sprintf(`login(username: %q, password: "correct horse")`, c.email))
}

// addBook adds an amount of 1000 to the cart.
func (c *vendureCustomer) addBook(t *testing.T) {
	t.Helper()
	c.order = c.sendGraphQLMutation(t, "addItemToOrder(productVariantId: 1, quantity: 1)")
}

func (c *vendureCustomer) goToPayment(t *testing.T) {
	t.Helper()
	c.sendGraphQLMutation(t, "setOrderShippingMethod(shippingMethodId: [1])")
	c.sendGraphQLMutation(t, `transitionOrderToState(state: "ArrangingPayment")`)
}

func (c *vendureCustomer) reopenCartAndAddBook(t *testing.T) {
	t.Helper()
	c.sendGraphQLMutation(t, `transitionOrderToState(state: "AddingItems")`)
	c.addBook(t)
	c.goToPayment(t)
}

func TestVendureCheckoutChargesOnce(t *testing.T) {
	shop := startApplication(t, []string{"node", "testdata/vendure.cjs"}, hasLoggedShopIsOpen)
	provider := shop.provider
	g := startGateway(t, "GraphQL", shop.url)
	newGuest := func(url string) *vendureCustomer {
		return &vendureCustomer{payingCustomer{gateway: g, heading: "GraphQL", url: url}, newEmail()}
	}
	readyToPay := func(t *testing.T, url string) *vendureCustomer {
		c := newGuest(url)
		c.registerAndLogIn(t)
		c.addBook(t)
		c.goToPayment(t)
		return c
	}
	// overlap sends the second payment while the provider holds the first.
	overlap := func(t *testing.T, a, b *vendureCustomer, edits ...string) (first, second *inFlightPayment) {
		release := provider.holdResponses(t, a.order)
		defer release()
		first = a.startPayment(t, edits...)
		provider.awaitCharge(t, a.order)
		second = b.startPayment(t, edits...)
		shop.awaitDuplicateBlockedOrCharged(t, g, a.order)
		return first, second
	}
	updateRow := func(t *testing.T, statement string, args ...any) {
		if tag, err := shop.database.Exec(t.Context(), statement, args...); err != nil || tag.RowsAffected() != 1 {
			t.Fatalf("executing %s: got %v, %v, want one changed row", statement, tag, err)
		}
	}
	method := func(name string) []string { return []string{`"method": "card"`, `"method": "` + name + `"`} }

	t.Run("a double submit without the gateway charges twice", func(t *testing.T) {
		c := readyToPay(t, shop.url)
		first, second := overlap(t, c, c)
		first.wantResponse(t, "200", "")
		second.wantResponse(t, "200", "")
		provider.wantCharges(t, c.order, 1000, 1000)
	})
	t.Run("a double submit without the key charges twice", func(t *testing.T) {
		c := readyToPay(t, g.url)
		first, second := overlap(t, c, c, `-H "Idempotency-Key: pay:$ORDER"`, "")
		first.wantResponse(t, "200", "")
		second.wantResponse(t, "200", "")
		provider.wantCharges(t, c.order, 1000, 1000)
	})
	t.Run("a double submit", func(t *testing.T) {
		c := readyToPay(t, g.url)
		first, second := overlap(t, c, c)
		first.wantResponse(t, "200", settledState)
		second.wantResponse(t, "200", settledState)
		provider.wantCharges(t, c.order, 1000)

		c.addBook(t) // the next order of the same session has its own key
		c.goToPayment(t)
		c.payAndExpect(t, "200", settledState)
		provider.wantCharges(t, c.order, 1000)
	})
	t.Run("a lost response", func(t *testing.T) {
		c := readyToPay(t, g.url)
		release := provider.holdResponses(t, c.order)
		lost := c.startPayment(t)
		provider.awaitCharge(t, c.order)
		lost.disconnect()
		release()
		c.payAndExpect(t, "200", settledState)
		c.payAndExpect(t, "200", replayedHeader, goodCard, "tok_amex")
		provider.wantCharges(t, c.order, 1000)
	})
	for name, edits := range map[string][]string{"card": {goodCard, "tok_amex"}, "method": method("wallet")} {
		t.Run("another "+name+" after a decline", func(t *testing.T) {
			c := readyToPay(t, g.url)
			c.payAndExpect(t, "200", "PAYMENT_DECLINED_ERROR", goodCard, declinedCard)
			c.payAndExpect(t, "200", settledState, edits...)
			c.payAndExpect(t, "200", replayedHeader)
			provider.wantCharges(t, c.order, 1000)
		})
	}
	t.Run("an expired session", func(t *testing.T) {
		c := readyToPay(t, g.url)
		updateRow(t, "UPDATE session SET expires = '2000-01-01' WHERE token = $1", c.session)
		c.payAndExpect(t, "200", "NO_ACTIVE_ORDER_ERROR")
		c.logIn(t)
		c.payAndExpect(t, "200", settledState)
		c.logIn(t)
		c.payAndExpect(t, "422", "idempotency_other_credentials")
		provider.wantCharges(t, c.order, 1000)
	})
	t.Run("a changed cart", func(t *testing.T) {
		c := readyToPay(t, g.url)
		c.payAndExpect(t, "200", "PAYMENT_DECLINED_ERROR", goodCard, declinedCard)
		c.reopenCartAndAddBook(t)
		c.payAndExpect(t, "200", settledState)
		provider.wantCharges(t, c.order, 2000)
	})
	t.Run("each other refusal leaves the order open", func(t *testing.T) {
		c := newGuest(g.url)
		c.registerAndLogIn(t)
		c.addBook(t)
		c.sendGraphQLMutation(t, `applyCouponCode(couponCode: "HALF")`)
		c.payAndExpect(t, "200", "ORDER_PAYMENT_STATE_ERROR")
		c.goToPayment(t)
		c.payAndExpect(t, "400", "BAD_USER_INPUT", `"method": "card",`, "")
		c.payAndExpect(t, "200", "INELIGIBLE_PAYMENT_METHOD_ERROR", method("invoice")...)
		updateRow(t, "UPDATE promotion SET enabled = false")
		c.payAndExpect(t, "200", "COUPON_REMOVED_DURING_CHECKOUT_ERROR")
		provider.wantCharges(t, c.order)
		c.payAndExpect(t, "200", settledState)
		provider.wantCharges(t, c.order, 1000)
	})
	t.Run("an error after the charge is uncertain", func(t *testing.T) {
		c := readyToPay(t, g.url)
		c.payAndExpect(t, "200", "PAYMENT_FAILED_ERROR", goodCard, failingCard)
		c.payAndExpect(t, "409", "idempotency_uncertain")
		g.wantListedAsUncertain(t, "pay:"+c.order)
		provider.wantCharges(t, c.order, 1000)
	})
	t.Run("an unknown method needs an operator", func(t *testing.T) {
		c := readyToPay(t, g.url)
		c.payAndExpect(t, "200", `"errors"`, method("unknown")...)
		c.payAndExpect(t, "409", "idempotency_uncertain")
		g.resolveAsNotCharged(t, "pay:"+c.order)
		c.payAndExpect(t, "200", settledState)
		provider.wantCharges(t, c.order, 1000)
	})
	t.Run("a payment that is only authorised", func(t *testing.T) {
		c := readyToPay(t, g.url)
		c.payAndExpect(t, "200", `"state":"PaymentAuthorized"`, goodCard, "tok_settled_later")
		c.payAndExpect(t, "200", replayedHeader)
		provider.wantCharges(t, c.order, 1000)
	})
	// Vendure 3.8 gives a guest's order also to the user who registers with the guest's address.
	// 3.9 does not, so the test writes that into the session.
	shareOrder := func(t *testing.T, url string) (guest, user *vendureCustomer) {
		guest, user = newGuest(url), newGuest(url)
		guest.addBook(t)
		guest.sendGraphQLMutation(t, fmt.Sprintf(`setCustomerForOrder(input: {emailAddress: %q, firstName: "A", lastName: "B"})`, guest.email))
		guest.goToPayment(t)
		user.registerAndLogIn(t)
		updateRow(t, `UPDATE session SET "activeOrderId" = (SELECT id FROM "order" WHERE code = $1) WHERE token = $2`, guest.order, user.session)
		user.order = guest.order
		return guest, user
	}
	t.Run("two users on one order without the gateway pay twice", func(t *testing.T) {
		guest, user := shareOrder(t, shop.url)
		first, second := overlap(t, guest, user)
		first.wantResponse(t, "200", "")
		second.wantResponse(t, "200", "")
		provider.wantCharges(t, guest.order, 1000, 1000)
	})
	t.Run("two users on one order", func(t *testing.T) {
		guest, user := shareOrder(t, g.url)
		first, second := overlap(t, guest, user)
		first.wantResponse(t, "200", settledState)
		second.wantResponse(t, "422", "idempotency_other_credentials")
		provider.wantCharges(t, guest.order, 1000)
	})
	t.Run("a kill after the charge", func(t *testing.T) {
		c, unguarded := readyToPay(t, g.url), readyToPay(t, shop.url)
		release, releaseUnguarded := provider.holdResponses(t, c.order), provider.holdResponses(t, unguarded.order)
		interrupted, lost := c.startPayment(t), unguarded.startPayment(t)
		provider.awaitCharge(t, c.order)
		provider.awaitCharge(t, unguarded.order)
		shop.process.Kill()
		interrupted.wantResponse(t, "502", "idempotency_uncertain")
		lost.disconnect()
		release()
		releaseUnguarded()
		shop.start(t)

		unguarded.payAndExpect(t, "200", settledState)
		provider.wantCharges(t, unguarded.order, 1000, 1000)

		c.payAndExpect(t, "409", "idempotency_uncertain")
		firstSession := c.session
		c.logIn(t)
		c.reopenCartAndAddBook(t)
		c.payAndExpect(t, "409", "idempotency_uncertain", method("wallet")...)
		g.mustRunRunbook(t, "An uncertain payment", "pay:"+c.order)
		c.payAndExpect(t, "422", "idempotency_other_credentials")
		c.payAndExpect(t, "409", "idempotency_duplicate", "$SESSION", firstSession)
		provider.wantCharges(t, c.order, 1000)
	})
}

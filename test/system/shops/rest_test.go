package shops

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

const (
	replayedHeader = "Idempotent-Replayed: true"
	paidBody       = `{"state":"paid"}`
)

// Sessions and cards for which the REST shop does not simply charge.
const (
	expiredSession     = "expired"
	forbiddenSession   = "outsider"
	rateLimitedSession = "hasty"
	crashingCard       = "tok_crashing" // the shop drops the connection after the charge
)

// startRESTShop starts a shop that charges for each payment that it gets.
func startRESTShop(t *testing.T, provider *paymentProvider) (url string) {
	routes := http.NewServeMux()
	routes.HandleFunc("POST /cart", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "the cart at ", r.Host)
	})
	routes.Handle("POST /payments/{$}", http.RedirectHandler("/payments", http.StatusMovedPermanently))

	pay := func(w http.ResponseWriter, r *http.Request) {
		var p struct {
			Order, Card string
			Amount      int
			FailWith    int // the status of an error after the charge
		}
		err := json.NewDecoder(r.Body).Decode(&p)
		session := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")

		switch {
		case err != nil:
			w.WriteHeader(http.StatusBadRequest)
		case session == expiredSession:
			w.WriteHeader(http.StatusUnauthorized)
		case session == forbiddenSession:
			w.WriteHeader(http.StatusForbidden)
		case session == rateLimitedSession:
			w.WriteHeader(http.StatusTooManyRequests)
		case p.FailWith != 0:
			chargeAndRespond(httptest.NewRecorder(), provider, chargeRequest{p.Order, p.Card, p.Amount})
			http.Error(w, `{"state":"error"}`, p.FailWith)
		default:
			chargeAndRespond(w, provider, chargeRequest{cmp.Or(r.PathValue("id"), p.Order), p.Card, p.Amount})
		}
	}
	routes.HandleFunc("POST /payments", pay)
	routes.HandleFunc("POST /payments.json", pay)
	routes.HandleFunc("POST /orders/{id}/pay", pay)

	server := httptest.NewServer(routes)
	t.Cleanup(server.Close)
	return server.URL
}

func chargeAndRespond(w http.ResponseWriter, provider *paymentProvider, c chargeRequest) {
	body, _ := json.Marshal(c)
	response, err := http.Post(provider.url, "application/json", bytes.NewReader(body))
	if err != nil {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	response.Body.Close()
	if c.Card == crashingCard {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(response.StatusCode)
	if response.StatusCode == http.StatusOK {
		fmt.Fprint(w, paidBody)
	}
}

func TestRESTRecipeChargesOnce(t *testing.T) {
	provider := startProvider(t)
	shop := startRESTShop(t, provider)
	g := startGateway(t, "REST", shop)
	newOrder := func(url string) payingCustomer {
		return payingCustomer{gateway: g, heading: "REST", url: url, session: "alice", order: rand.Text()}
	}
	submitTwice := func(t *testing.T, p payingCustomer) {
		release := provider.holdResponses(t, p.order)
		first := p.startPayment(t)
		provider.awaitCharge(t, p.order)
		second := p.startPayment(t)
		nodetest.Eventually(t, "the second request waits", func() bool {
			return len(provider.chargedAmounts(p.order)) > 1 || g.hasWaitingDuplicate()
		})
		release()
		first.wantResponse(t, "200", paidBody)
		second.wantResponse(t, "200", paidBody)
	}

	t.Run("a double submit without the gateway charges twice", func(t *testing.T) {
		p := newOrder(shop)
		submitTwice(t, p)
		provider.wantCharges(t, p.order, 1000, 1000)
	})
	t.Run("a double submit", func(t *testing.T) {
		p := newOrder(g.url)
		submitTwice(t, p)
		provider.wantCharges(t, p.order, 1000)
	})
	t.Run("a lost response", func(t *testing.T) {
		p := newOrder(g.url)
		release := provider.holdResponses(t, p.order)
		lost := p.startPayment(t)
		provider.awaitCharge(t, p.order)
		lost.disconnect()
		release()
		p.payAndExpect(t, "200", replayedHeader, goodCard, "tok_amex")
		provider.wantCharges(t, p.order, 1000)
	})
	for card, status := range map[string]string{crashingCard: "502", failingCard: "500"} {
		t.Run("a "+status+" after the charge", func(t *testing.T) {
			p := newOrder(g.url)
			p.payAndExpect(t, status, "Onced-Outcome: uncertain", goodCard, card)
			p.payAndExpect(t, "409", "idempotency_uncertain")
			if out, err := g.runRunbook(t, "A changed amount", p.order); err == nil || !strings.Contains(out, "--token") {
				t.Fatalf("the commands for a released key must find no fencing token of an uncertain one: %v\n%s", err, out)
			}
			g.mustRunRunbook(t, "An uncertain payment", p.order)
			p.payAndExpect(t, "409", "idempotency_duplicate")
			provider.wantCharges(t, p.order, 1000)
		})
	}
	for _, status := range []string{"200", "302", "400", "404", "422"} {
		t.Run("an error after the charge with the status "+status, func(t *testing.T) {
			p := newOrder(g.url)
			failing := []string{`"amount"`, `"failWith":` + status + `,"amount"`}
			p.payAndExpect(t, status, `"state":"error"`, failing...)
			g.wantListedAsUncertain(t, p.order)
			p.payAndExpect(t, "409", "idempotency_uncertain", failing...)
			provider.wantCharges(t, p.order, 1000)
		})
	}
	t.Run("a provider that is down", func(t *testing.T) {
		p := newOrder(g.url)
		provider.dropNextConnection(p.order, beforeCharge)
		p.payAndExpect(t, "502", "Onced-Outcome: uncertain")
		g.resolveAsNotCharged(t, p.order)
		p.payAndExpect(t, "200", paidBody)
		provider.wantCharges(t, p.order, 1000)
	})
	t.Run("a refusal that is not listed needs an operator", func(t *testing.T) {
		p := newOrder(g.url)
		p.payAndExpect(t, "428", "Onced-Outcome: uncertain", goodCard, challengedCard)
		provider.pass3DSecure(p.order)
		p.payAndExpect(t, "409", "idempotency_uncertain", goodCard, challengedCard)
		provider.wantCharges(t, p.order)
	})
	t.Run("each listed refusal leaves the order open", func(t *testing.T) {
		p := newOrder(g.url)
		p.payAndExpect(t, "401", "", "$SESSION", expiredSession)
		p.payAndExpect(t, "402", "", goodCard, declinedCard)
		p.payAndExpect(t, "403", "", "$SESSION", forbiddenSession)
		p.payAndExpect(t, "429", "Onced-Outcome: released", "$SESSION", rateLimitedSession)
		provider.wantCharges(t, p.order)
		p.payAndExpect(t, "200", "", `"method":"card"`, `"method":"wallet","billingAddress":{"zip":"1010"}`)
		provider.wantCharges(t, p.order, 1000)
	})
	t.Run("a changed amount", func(t *testing.T) {
		p := newOrder(g.url)
		p.payAndExpect(t, "402", "", goodCard, declinedCard)
		p.payAndExpect(t, "422", "idempotency_key_conflict", "1000", "2000")
		g.mustRunRunbook(t, "A changed amount", p.order)
		p.payAndExpect(t, "200", "", "1000", "2000")
		p.payAndExpect(t, "422", "idempotency_key_conflict")
		provider.wantCharges(t, p.order, 2000)
	})
	t.Run("a redirect for the final slash leaves the order open", func(t *testing.T) {
		p := newOrder(g.url)
		p.payAndExpect(t, "301", "Onced-Outcome: released", "/payments", "/payments/")
		p.payAndExpect(t, "200", "Onced-Outcome: committed")
		p.payAndExpect(t, "200", replayedHeader, "/payments", "/payments/")
		provider.wantCharges(t, p.order, 1000)
	})
	t.Run("another user's 401 and 403 bind no key", func(t *testing.T) {
		p := newOrder(g.url)
		p.payAndExpect(t, "401", "", "$SESSION", expiredSession, "1000", "1")
		p.payAndExpect(t, "403", "", "$SESSION", forbiddenSession, "1000", "2")
		p.payAndExpect(t, "200", "")
		provider.wantCharges(t, p.order, 1000)
	})
	for _, id := range []string{"A1", "2026/7#1"} {
		t.Run("the operator's commands take the id "+id, func(t *testing.T) {
			p := newOrder(g.url)
			p.order = id
			p.payAndExpect(t, "402", "", goodCard, declinedCard)
			g.mustRunRunbook(t, "A changed amount", id)
			p.payAndExpect(t, "502", "", goodCard, crashingCard, "1000", "2000")
			g.mustRunRunbook(t, "An uncertain payment", id)
			p.payAndExpect(t, "409", "idempotency_duplicate", "1000", "2000")
			provider.wantCharges(t, id, 2000)
		})
	}
	t.Run("two users on one order", func(t *testing.T) {
		p := newOrder(g.url)
		p.payAndExpect(t, "200", "")
		p.payAndExpect(t, "422", "idempotency_other_credentials", "$SESSION", "bob")
		provider.wantCharges(t, p.order, 1000)
	})
	t.Run("a payment without an order is refused", func(t *testing.T) {
		newOrder(g.url).payAndExpect(t, "400", "idempotency_key_missing", `"order":`, `"basket":`)
		provider.wantCharges(t, "")
	})
	t.Run("other requests pass with their host", func(t *testing.T) {
		newOrder(g.url).payAndExpect(t, "200", "the cart at "+strings.TrimPrefix(g.url, "http://"), "/payments", "/cart")
	})
	t.Run("a key outlives its retention", func(t *testing.T) {
		if out, err := g.shellCommand(t, "onced ns set checkout --ttl 1ms --retention 0s").CombinedOutput(); err != nil {
			t.Fatalf("shortening the ttl and the retention: %v\n%s", err, out)
		}
		p := newOrder(g.url)
		p.payAndExpect(t, "200", "")
		nodetest.Eventually(t, "the record has lost its request", func() bool {
			out, err := g.shellCommand(t, "onced key get $KEY -n checkout -o json", "KEY="+p.order).Output()
			return err == nil && !bytes.Contains(out, []byte("sha256"))
		})
		p.payAndExpect(t, "410", "idempotency_key_expired")
		provider.wantCharges(t, p.order, 1000)
	})
}

func TestRESTRecipeAdaptsToOtherPaths(t *testing.T) {
	provider := startProvider(t)
	shop := startRESTShop(t, provider)
	t.Run("a route for the suffix guards it", func(t *testing.T) {
		g := startGateway(t, "REST", shop, `"/payments"`, `"/payments.{format}"`)
		p := payingCustomer{gateway: g, heading: "REST", url: g.url, session: "alice", order: rand.Text()}
		p.payAndExpect(t, "200", "", "/payments", "/payments.json")
		p.payAndExpect(t, "200", replayedHeader, "/payments", "/payments.json")
		provider.wantCharges(t, p.order, 1000)
	})
	t.Run("the order is in the path", func(t *testing.T) {
		g := startGateway(t, "REST", shop, `"/payments"`, `"/orders/{id}/pay"`, "body:/order", "path:id")
		p := payingCustomer{gateway: g, heading: "REST", url: g.url, session: "alice"}
		p.payAndExpect(t, "502", "idempotency_uncertain", "/payments", "/orders/R7/pay", goodCard, crashingCard)
		p.payAndExpect(t, "400", "idempotency_key_invalid", "/payments", "/orders/R7.json/pay")
		g.mustRunRunbook(t, "An uncertain payment", "R7")
		p.payAndExpect(t, "409", "idempotency_duplicate", "/payments", "/orders/R7/pay")
		provider.wantCharges(t, "R7", 1000)
	})
	t.Run("without the widest route it is refused", func(t *testing.T) {
		g := startGateway(t, "REST", shop, `"/*"`, `"/cart"`)
		p := payingCustomer{gateway: g, heading: "REST", url: g.url, session: "alice", order: rand.Text()}
		p.payAndExpect(t, "404", "", "/payments", "/payments.json")
		provider.wantCharges(t, p.order)
	})
}

func TestRESTRecipeChargesEachPartialPaymentOnce(t *testing.T) {
	const numbered = `key = ["join:body:/order + body:/payment"]`
	if !strings.Contains(printedSection(t, "Limits").Prose(), numbered) {
		t.Fatal("the page does not have", numbered)
	}
	provider := startProvider(t)
	g := startGateway(t, "REST", startRESTShop(t, provider), `key = ["body:/order"]`, numbered)
	p := payingCustomer{gateway: g, heading: "REST", url: g.url, session: "alice", order: rand.Text()}
	p.payAndExpect(t, "400", "idempotency_key_missing")
	for _, part := range []string{`"payment":1,"amount":300`, `"payment":2,"amount":700`} {
		p.payAndExpect(t, "200", "Onced-Outcome: committed", `"amount":1000`, part)
		p.payAndExpect(t, "200", replayedHeader, `"amount":1000`, part)
	}
	provider.wantCharges(t, p.order, 300, 700)
}

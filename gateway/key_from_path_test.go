package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/sentkey"
)

func newRuleWithPathKey(path string) gateway.Rule {
	return gateway.Rule{Path: path, Keys: []gateway.KeySource{{Kind: gateway.FromPath, Name: "id"}}}
}

func TestPathKey_IsTheDecodedSegment(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for _, placeholder := range []string{"{id}", "{id:[A-Z0-9]{2}}", ":id", "<id>", "<slug:id>", "[id]"} {
			var shop countingService
			gw, _ := guard(startCluster(t), shop.serveReceipt, newRuleWithPathKey("/{language}/orders/"+placeholder+"/pay"))

			first := gw.assertStatusAndCode(gw.post("/en/orders/R7/pay", "", ""), 200, "")
			gw.assertReplayed(first, gw.post("/en/orders/R7/pay", "a-new-click", ""))
			gw.assertReplayed(first, gw.post("/en/orders/%52%37/pay/", "", ""))
			gw.assertStatusAndCode(gw.post("/de/orders/R7/pay", "", ""), 422, "idempotency_key_conflict")
			gw.assertKeyStatus(t, sentkey.Key{Sent: "R7"}.Stored(), "committed")

			gw.assertStatusAndCode(gw.post("/en/orders/cart_01-Ab/pay", "", ""), 200, "")
			gw.assertKeyStatus(t, "cart_01-Ab", "committed")
			shop.assertRuns(t, 2)
		}
	})
}

func TestPathKey_RefusesSpecialCharactersAndOverlongIDs(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		rule := newRuleWithPathKey("/checkouts/{id}")
		rule.KeyOptional = true
		gw, _ := guard(startCluster(t), shop.serveReceipt, rule)

		for _, id := range []string{"R7.json", "R7%20", "+7", "R7%0A", "%2552", "R%EF%BC%97", "R7:pay", "R7,R8", "{id}", strings.Repeat("7", 256)} {
			gw.assertStatusAndCode(gw.post("/checkouts/"+id, "", ""), 400, "idempotency_key_invalid")
		}
		for _, id := range []string{"R7%2Ejson", "R7;a", "R7%2Fa", "/R7"} {
			gw.assertStatusAndCode(gw.post("/checkouts/"+id, "", ""), 400, "invalid_request")
		}
		shop.assertRuns(t, 0)
	})
}

func TestPathKey_SpecialCharactersPassInObserveMode(t *testing.T) {
	t.Parallel()
	var shop countingService
	rule := newRuleWithPathKey("/checkouts/{id}")
	rule.Mode = gateway.Observe
	gw := newTestGateway(t, rule, gateway.Rule{Methods: []string{}})
	gw.startServerAndClient(gw.guard.ProxyToHandler(http.HandlerFunc(shop.serveReceipt)))

	for id, want := range map[string]string{"R7": "committed", "R7.json": "refused idempotency_key_invalid", "R7%2Ejson": "refused invalid_request"} {
		gw.assertStatusAndCode(gw.post("/checkouts/"+id, "", ""), 200, "")
		if got := gw.nextObserveModeOutcome(t); got != want {
			t.Errorf("%s would be %s, want %s", id, got, want)
		}
	}
	shop.assertRuns(t, 3)
}

func TestPathKey_RuleNeedsOnePlaceholderThatFillsASegment(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t)
	for _, path := range []string{
		"/*", "/orders/id", "/orders/{ID}", "/orders/{order}", "/orders/<id:order>", "/orders/{id}.json", "/orders/R{id}", "/orders/:id.json",
		"/{id}/{id}", "/v{id}/{id}", "/orders/{id...}", "/orders/{id:path}", "/orders/<path:id>/pay", "/orders/[...id]",
	} {
		err := gw.guard.SetRules([]gateway.Rule{newRuleWithPathKey(path)})
		if !strings.Contains(fmt.Sprint(err), "path:id needs exactly one placeholder {id}") {
			t.Errorf("%s: error = %v, want a refusal of path:id", path, err)
		}
	}

	unguarded := newRuleWithPathKey("/*")
	unguarded.Methods = []string{}
	if err := gw.guard.SetRules([]gateway.Rule{newRuleWithPathKey("/orders/{id}"), unguarded}); err != nil {
		t.Error("a route that guards nothing is refused:", err)
	}
}

func TestPathKey_CanBePartOfACompositeKey(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		var joined gateway.KeySource
		if err := joined.UnmarshalText([]byte("join:path:shop + path:id + body:/payment")); err != nil {
			t.Fatal("the source is refused:", err)
		}
		gw, _ := guard(startCluster(t), shop.serveReceipt,
			gateway.Rule{Path: "/{shop}/orders/{id}", Keys: []gateway.KeySource{joined}})

		gw.assertReplayed(gw.post("/books/orders/R7", "", `{"payment":1}`), gw.post("/books/orders/R7", "", `{"payment":1}`))
		gw.assertStatusAndCode(gw.post("/books/orders/R7", "", "payment=2", "Content-Type", "application/x-www-form-urlencoded"), 200, "")
		gw.assertStatusAndCode(gw.post("/books/orders/R7", "", "{}"), 400, "idempotency_key_missing")
		gw.assertStatusAndCode(gw.post("/books/orders/R7.json", "", `{"payment":1}`), 400, "idempotency_key_invalid")

		gw.assertKeyStatus(t, "books:R7:1", "committed")
		gw.assertKeyStatus(t, "books:R7:2", "committed")
		shop.assertRuns(t, 2)
	})
}

func TestPathKey_BehindStripPrefixIsStillFound(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ prefix, route string }{
		{"/api", "/orders/{id}/pay"},
		{"/api", "/api/orders/{id}/pay"},
		{"/api/", "/api/orders/{id}/pay"},
		{"/api/orders", "/{id}/*"},
		{"/api/orders/order-0001", "/api/orders/{id}/*"},
	} {
		var shop countingService
		gw := newTestGateway(t, newRuleWithPathKey(c.route))
		gw.startServerAndClient(http.StripPrefix(c.prefix, gw.guard.Middleware(http.HandlerFunc(shop.serveReceipt))))

		gw.assertReplayed(gw.post("/api/orders/order-0001/pay", "", ""), gw.post("/api/orders/order-0001/pay", "", ""))
		gw.assertKeyStatus(t, "order-0001", "committed")
		shop.assertRuns(t, 1)
	}
}

func TestPathKey_PathsOfOneActionShareAnOperation(t *testing.T) {
	t.Parallel()
	var shop countingService
	plain, translated := newRuleWithPathKey("/orders/{id}/pay"), newRuleWithPathKey("/{language}/orders/{id}/pay")
	plain.Operation, translated.Operation = "pay", "pay"
	gw, log := startCluster(t).upgradeAndNewGatewayWithLog(t, plain, translated)
	gw.startServerAndClient(gw.guard.Middleware(http.HandlerFunc(shop.serveReceipt)))

	gw.assertReplayed(gw.post("/orders/R7/pay", "", ""), gw.post("/de/orders/R7/pay", "", ""))
	shop.assertRuns(t, 1)
	log.assertTimesLogged(t, 0, "an operation covers")

	plain.Path = "/orders/{id}/*" // that is more than one action
	_, log = gw.upgradeAndNewGatewayWithLog(t, plain)
	log.assertTimesLogged(t, 1, "an operation covers")
}

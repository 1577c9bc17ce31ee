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
	bothGuards(t, func(t *testing.T, guard guarding) {
		for _, placeholder := range []string{"{id}", "{id:[A-Z0-9]{2}}", ":id", "<id>", "<slug:id>", "[id]"} {
			var shop till
			f, _ := guard(newCluster(t), shop.ring, newRuleWithPathKey("/{language}/orders/"+placeholder+"/pay"))

			first := f.is(f.post("/en/orders/R7/pay", "", ""), 200, "")
			f.same(first, f.post("/en/orders/R7/pay", "a-new-click", ""))
			f.same(first, f.post("/en/orders/%52%37/pay/", "", ""))
			f.is(f.post("/de/orders/R7/pay", "", ""), 422, "idempotency_key_conflict")
			f.want(t, sentkey.Key{Sent: "R7"}.Stored(), "committed")

			f.is(f.post("/en/orders/cart_01-Ab/pay", "", ""), 200, "")
			f.want(t, "cart_01-Ab", "committed")
			shop.ran(t, 2)
		}
	})
}

func TestPathKey_RefusesOtherCharacters(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		rule := newRuleWithPathKey("/checkouts/{id}")
		rule.KeyOptional = true
		f, _ := guard(newCluster(t), shop.ring, rule)

		for _, id := range []string{"R7.json", "R7%20", "+7", "R7%0A", "%2552", "R%EF%BC%97", "R7:pay", "R7,R8", "{id}", strings.Repeat("7", 256)} {
			f.is(f.post("/checkouts/"+id, "", ""), 400, "idempotency_key_invalid")
		}
		for _, id := range []string{"R7%2Ejson", "R7;a", "R7%2Fa", "/R7"} {
			f.is(f.post("/checkouts/"+id, "", ""), 400, "invalid_request")
		}
		shop.ran(t, 0)
	})
}

func TestPathKey_OtherCharactersPassWhenObserved(t *testing.T) {
	t.Parallel()
	var shop till
	rule := newRuleWithPathKey("/checkouts/{id}")
	rule.Mode = gateway.Observe
	f := frontOf(t, rule, gateway.Rule{Methods: []string{}})
	f.serve(f.guard.AsGateway(http.HandlerFunc(shop.ring)))

	for id, want := range map[string]string{"R7": "committed", "R7.json": "refused idempotency_key_invalid", "R7%2Ejson": "refused invalid_request"} {
		f.is(f.post("/checkouts/"+id, "", ""), 200, "")
		if got := f.would(t); got != want {
			t.Errorf("%s would be %s, want %s", id, got, want)
		}
	}
	shop.ran(t, 3)
}

func TestPathKey_NeedsOneWholeSegment(t *testing.T) {
	t.Parallel()
	f := frontOf(t)
	for _, path := range []string{
		"/*", "/orders/id", "/orders/{ID}", "/orders/{order}", "/orders/<id:order>", "/orders/{id}.json", "/orders/R{id}", "/orders/:id.json",
		"/{id}/{id}", "/v{id}/{id}", "/orders/{id...}", "/orders/{id:path}", "/orders/<path:id>/pay", "/orders/[...id]",
	} {
		err := f.guard.SetRules([]gateway.Rule{newRuleWithPathKey(path)})
		if !strings.Contains(fmt.Sprint(err), "path:id needs exactly one placeholder {id}") {
			t.Errorf("%s: error = %v, want a refusal of path:id", path, err)
		}
	}

	unguarded := newRuleWithPathKey("/*")
	unguarded.Methods = []string{}
	if err := f.guard.SetRules([]gateway.Rule{unguarded}); err != nil {
		t.Error("a route that guards nothing is refused:", err)
	}
}

func TestPathKey_InAJoin(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		var joined gateway.KeySource
		if err := joined.UnmarshalText([]byte("join:path:shop + path:id + body:/payment")); err != nil {
			t.Fatal("the source is refused:", err)
		}
		f, _ := guard(newCluster(t), shop.ring, gateway.Rule{Path: "/{shop}/orders/{id}", Keys: []gateway.KeySource{joined}})

		f.same(f.post("/books/orders/R7", "", `{"payment":1}`), f.post("/books/orders/R7", "", `{"payment":1}`))
		f.is(f.post("/books/orders/R7", "", "payment=2", "Content-Type", "application/x-www-form-urlencoded"), 200, "")
		f.is(f.post("/books/orders/R7", "", "{}"), 400, "idempotency_key_missing")
		f.is(f.post("/books/orders/R7.json", "", `{"payment":1}`), 400, "idempotency_key_invalid")

		f.want(t, "books:R7:1", "committed")
		f.want(t, "books:R7:2", "committed")
		shop.ran(t, 2)
	})
}

func TestPathKey_BehindStripPrefix(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ prefix, route string }{
		{"/api", "/orders/{id}/pay"},
		{"/api", "/api/orders/{id}/pay"},
		{"/api/", "/api/orders/{id}/pay"},
		{"/api/orders", "/{id}/*"},
		{"/api/orders/order-0001", "/api/orders/{id}/*"},
	} {
		var shop till
		f := frontOf(t, newRuleWithPathKey(c.route))
		f.serve(http.StripPrefix(c.prefix, f.guard.Middleware(http.HandlerFunc(shop.ring))))

		f.same(f.post("/api/orders/order-0001/pay", "", ""), f.post("/api/orders/order-0001/pay", "", ""))
		f.want(t, "order-0001", "committed")
		shop.ran(t, 1)
	}
}

func TestPathKey_PathsOfOneActionShareAnOperation(t *testing.T) {
	t.Parallel()
	var shop till
	plain, translated := newRuleWithPathKey("/orders/{id}/pay"), newRuleWithPathKey("/{language}/orders/{id}/pay")
	plain.Operation, translated.Operation = "pay", "pay"
	f, log := newCluster(t).logging(t, plain, translated)
	f.serve(f.guard.Middleware(http.HandlerFunc(shop.ring)))

	f.same(f.post("/orders/R7/pay", "", ""), f.post("/de/orders/R7/pay", "", ""))
	shop.ran(t, 1)
	log.has(t, 0, "an operation covers")

	plain.Path = "/orders/{id}/*" // that is more than one action
	_, log = f.logging(t, plain)
	log.has(t, 1, "an operation covers")
}

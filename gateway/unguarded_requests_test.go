package gateway_test

import (
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestUnguarded_WarnsOfAKeyInAnotherHeader(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for _, c := range []struct {
			rule   gateway.Rule
			header string
			warns  int
		}{
			{gateway.Rule{KeyOptional: true}, "X-Idempotency-Key", 1},
			{gateway.Rule{KeyOptional: true}, "Paypal-Request-Id", 1},
			{gateway.Rule{KeyOptional: true}, "X-Request-Id", 0},
			{gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{{Kind: "body", Name: "/key"}}}, "Idempotency-Key", 1},
			{gateway.Rule{Methods: []string{"PUT"}}, "X-Idempotency-Token", 1},
			{gateway.Rule{Methods: []string{"PUT"}, Keys: []gateway.KeySource{{Kind: "header", Name: "X-Order"}}}, "X-Order", 1},
		} {
			var shop countingService
			gw, log := guard(startCluster(t), shop.serveReceipt, c.rule)
			method := "POST"
			if c.header == "X-Order" {
				method = "MERGE"
			}

			for range 2 {
				gw.assertStatusAndCode(gw.send(method, "/pay", "", "{}", c.header, "order-0001"), 200, "")
				if ev := nodetest.Receive(t, gw.events); ev.Unguarded != (c.warns > 0) {
					t.Errorf("key in the header %s: event = %+v, want Unguarded = %t", c.header, ev, c.warns > 0)
				}
			}
			log.assertTimesLogged(t, c.warns, "has the header "+c.header)
			log.assertTimesLogged(t, 0, "order-0001")
		}
	})
}

func TestUnguarded_WriteWithAKeyIsCountedAndLogged(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		gw, log := guard(startCluster(t), new(countingService).serveReceipt, gateway.Rule{Methods: []string{"PUT"}})
		for _, c := range []struct {
			method, path, key string
			counted           bool
		}{
			{"POST", "/v1/orders/7", "k", true},
			{"POST", "/v1/orders/8", "k", true},
			{"POST", "/v2/orders/8", "k", true},
			{"POST", "/login", "", false},
			{"GET", "/orders", "k", false},
			{"PUT", "/orders", "k", false},
		} {
			if gw.assertStatusAndCode(gw.send(c.method, c.path, c.key, ""), 200, ""); nodetest.Receive(t, gw.events).Unguarded != c.counted {
				t.Errorf("request %+v: the event has Unguarded = %t, want %t", c, !c.counted, c.counted)
			}
		}
		log.assertTimesLogged(t, 2, "Idempotency-Key")
	})
}

func TestUnguarded_ExactPathWithoutMethodsIsNeitherCountedNorLogged(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		none := []string{}
		gw, log := guard(startCluster(t), new(countingService).serveReceipt,
			gateway.Rule{Path: "/login", Methods: none},
			gateway.Rule{Path: "/api", Query: "action=login", Methods: none},
			gateway.Rule{Path: "/v2/{name}", Methods: none},
			gateway.Rule{Path: "/carts", Methods: []string{"PUT"}},
			gateway.Rule{Path: "/*", Methods: none},
			gateway.Rule{Path: "/listed-last", Methods: none})
		warnings := 0
		for path, counted := range map[string]bool{
			"/login": false, "/Login/": false, "/api?action=login": false, "/listed-last": false,
			"/payments": true, "/login/pay": true, "/api?action=pay": true, "/v2/payments": true, "/carts": true,
		} {
			if gw.assertStatusAndCode(gw.post(path, "order-0001", ""), 200, ""); nodetest.Receive(t, gw.events).Unguarded != counted {
				t.Errorf("POST %s: the event has Unguarded = %t, want %t", path, !counted, counted)
			}
			if counted {
				warnings++
			}
			log.assertTimesLogged(t, warnings, "unguarded request")
		}
	})
}

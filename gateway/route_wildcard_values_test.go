package gateway_test

import (
	"net/http"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestOperation_RoutesShareKeysIfTheirWildcardsMatchTheSame(t *testing.T) {
	t.Parallel()
	var shop countingService
	var rules []gateway.Rule
	for _, path := range []string{"/pay", "/v2/pay", "/orders/{id}/capture", "/v2/orders/{order}:capture"} {
		rules = append(rules, gateway.Rule{Path: path, Operation: "pay"})
	}
	gw, _ := startCluster(t).upgradeAndNewGatewayWithLog(t, rules...)
	gw.startServerAndClient(http.StripPrefix("/api", gw.guard.Middleware(http.HandlerFunc(shop.serveReceipt))))

	gw.assertReplayed(gw.post("/api/pay", "order-0001", ""), gw.post("/api/v2/pay", "order-0001", ""))
	gw.assertReplayed(gw.post("/api/orders/Ab/capture", "order-0002", ""), gw.post("/api/v2/orders/Ab:Capture", "order-0002", ""))
	gw.assertRefusedWithoutLeak(gw.post("/api/v2/orders/ab:capture", "order-0002", ""), 422, "idempotency_key_conflict")
	shop.assertRuns(t, 2)
}

func TestOperation_GainedOrRenamedStillComparesThePath(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ before, now gateway.Rule }{
		{gateway.Rule{}, gateway.Rule{Operation: "pay"}},
		{gateway.Rule{Operation: "charge"}, gateway.Rule{Operation: "pay", FormerOperations: []string{"charge"}}},
		{gateway.Rule{Operation: "charge"}, gateway.Rule{FormerOperations: []string{"charge"}}},
	} {
		var shop countingService
		before, _ := middlewareStarter(t)(startCluster(t), shop.serveReceipt, c.before)
		first := before.post("/orders/1", "cart-0001", "")
		gw, _ := middlewareStarter(t)(before.testCluster, shop.serveReceipt, c.now)
		gw.assertReplayed(first, gw.post("/orders/1", "cart-0001", ""))
		gw.assertRefusedWithoutLeak(gw.post("/orders/2", "cart-0001", ""), 422, "idempotency_key_conflict")
		gw.assertRefusedWithoutLeak(gw.send("DELETE", "/orders/1", "cart-0001", ""), 422, "idempotency_key_conflict")
		shop.assertRuns(t, 1)
	}
}

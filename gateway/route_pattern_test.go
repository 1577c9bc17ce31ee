package gateway_test

import (
	"net/http"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestPathPattern_PlaceholderMatchesPartOfASegment(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{ // the route, a path that it guards, and one that it does not
		{"/orders/{id}:capture", "/Orders/a:b:Capture/", "/orders/:capture"},
		{"/orders/{id:[0-9]{3}}:capture", "/orders/777:capture", "/orders/7:cancel"},
		{"/files/{name}.{type}", "/files/a.json", "/files/a"},
		{"/files/:id.json", "/files/7.json", "/files/7.xml"},
		{"/v{version}/pay/*", "/v2/pay/x", "/w2/pay/x"},
		{"/orders/[id]/pay", "/orders/7/pay", "/orders/7/8/pay"},
		{"/api/[...rest]", "/api/a/b", "/apis/a"},
	} {
		var shop countingService
		gw, log := middlewareStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{Path: c[0]})
		log.assertTimesLogged(t, 0, "WARN")
		gw.assertReplayed(gw.post(c[1], "order-0001", ""), gw.post(c[1], "order-0001", ""))
		gw.assertStatusAndCode(gw.post(c[2], "order-0001", ""), 200, "")
		shop.assertRuns(t, 2)
	}
}

// 0.1.0 has guarded these requests by the wider rule, whose namespace has their records.
func TestPathPattern_WiderRuleWinsOverAPartialSegmentPattern(t *testing.T) {
	t.Parallel()
	for _, wide := range []gateway.Rule{{Path: "/api/orders/{id}"}, {Path: "/api/*", Methods: []string{"*"}}} {
		tc := startCluster(t)
		tc.setPolicy(t, "captures", "{}")
		gw, _ := tc.upgradeAndNewGatewayWithLog(t, gateway.Rule{Path: "/orders/{id}:capture", Namespace: "captures"}, wide)
		gw.startServerAndClient(http.StripPrefix("/api", gw.guard.Middleware(http.HandlerFunc(new(countingService).serveReceipt))))
		gw.assertStatusAndCode(gw.post("/api/orders/7:capture", "order-0001", ""), 200, "")
		gw.assertKeyStatus(t, "order-0001", "committed")
	}
}

package gateway_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestRoutes_MatchByPathAndMethod(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		routes      string // PATH, or PATH=METHODS
		request, by string // by is the route that guards it, "" for none, or "refused"
	}{
		{"/o/{id}/refund /*=", "POST /o/7/refund/", "/o/{id}/refund"},
		{"/o/:id", "PUT /O/7", "/o/:id"},
		{"/o/<int:id>/*", "POST /o/7/a/b", "/o/<int:id>/*"},
		{"/o/{rest...}", "POST /o/7/a", "/o/{rest...}"},
		{"/o/{id}", "POST /o/", ""},
		{"/o/{id}", "POST /o/7/a", ""},
		{"/o/a:cancel", "POST /o/b", ""},
		{"/*=ALL", "DELETE /o", "/*"},
		{"/*=*", "GET /o", ""},
		{"/*= /o/*", "POST /o/7", "/o/*"},
		{"/*=POST /o/*", "PUT /o/7", "/o/*"},
		{"/*=* /o/{id}", "POST /o/7", "/o/{id}"},
		// A request that is guarded by the literal reading stays with that rule.
		{"/* /o/*", "POST /o/7", "/*"},
		{"/o/{id} /*", "POST /o/7", "/*"},
		// Narrower routes exempt.
		{"/o/search= /o/*", "POST /o/search", ""},
		{"/o/{id} /o/search=", "POST /o/search", ""},
		{"/*=ALL /login=", "POST /login", ""},
		// /api is stripped before the guard.
		{"/api/o/*", "POST /api/o/7", "/api/o/*"},
		{"/api/o/* /o/*", "POST /api/o/7", "/o/*"},
		{"/login= /api/*", "POST /api/login", ""},
		// Paths with several readings.
		{"/o/*", "GET /o/a%2Fb", ""},
		{"/o/*", "POST /files/a%2Fb;c", ""},
		{"/o/*", "POST /x/%2e%2e/o/7", "refused"},
		{"/o/*", "POST /x/..;/o/7", "refused"},
		{"/o/*", "POST //o/", "refused"},
		{"/o", "POST /o;a/b", "refused"},
		{"/o/{id}/refund", "POST /o/a%2Fb/refund", "refused"},
	} {
		var rules []gateway.Rule
		for route := range strings.FieldsSeq(c.routes) {
			path, methods, limited := strings.Cut(route, "=")
			if rules = append(rules, gateway.Rule{Path: path}); limited {
				rules[len(rules)-1].Methods = strings.Fields(methods)
			}
		}

		var shop countingService
		gw, _ := startCluster(t).upgradeAndNewGatewayWithLog(t, rules...)
		h := gw.guard.Middleware(http.HandlerFunc(shop.serveReceipt))
		method, path, _ := strings.Cut(c.request, " ")
		if strings.HasPrefix(path, "/api") {
			h = http.StripPrefix("/api", h)
		}
		gw.startServerAndClient(h)

		gw.send(method, path, "order-0001", "")
		ev := nodetest.Receive(t, gw.events)
		again := gw.send(method, path, "order-0001", "")
		if by := []string{"refused", ev.Rule, ""}[shop.runs.Load()]; by != c.by || (again.header.Get("X-Correlation-Id") == "") != (by == "") {
			t.Errorf("%s with %s: guarded by %q, want %q; %v", c.request, c.routes, by, c.by, again.header)
		}
	}
}

func TestRoutes_OneAfterAWiderOneCausesAWarning(t *testing.T) {
	t.Parallel()
	_, log := startCluster(t).upgradeAndNewGatewayWithLog(t,
		gateway.Rule{Path: "/a/b"}, gateway.Rule{Path: "/a/{id}/c"}, gateway.Rule{Path: "/a/*"},
		gateway.Rule{Path: "/a"},
		gateway.Rule{Methods: []string{}}, gateway.Rule{Path: "/d"})
	log.assertTimesLogged(t, 1, "WARN")
	log.assertTimesLogged(t, 1, "route=/d wider=/*")
}

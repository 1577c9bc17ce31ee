package gateway_test

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestAmbiguousPath_PassesOnlyIfEveryReadingIsUnguarded(t *testing.T) {
	t.Parallel()
	var reached atomic.Int64
	shop := parseURLOrFail(t, startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		reached.Add(1)
		w.Header().Set("Seen-Target", r.RequestURI)
	}))
	gw := newTestGateway(t,
		gateway.Rule{Upstream: shop, Path: "/payments"},
		gateway.Rule{Upstream: shop, Path: "/orders/{id}/confirm", Methods: []string{"GET"}},
		gateway.Rule{Upstream: shop, Path: "/admin/*", Methods: []string{}},
		gateway.Rule{Upstream: shop, Methods: []string{"PUT"}})
	gw.startServerAndClient(gw.guard.Proxy())

	for _, target := range []string{
		"/_ipx/w_300/https://cdn.example/shoe.jpg", "/products/BOLT-3%2F8?size=a%2fb;c", "/products/a%2fb", "/cart;jsessionid=0A1B",
		"//logo.png", "//", "/files//.well-known/a..b", "/shoe%2Ejpg",
	} {
		for _, method := range []string{"GET", "HEAD"} {
			if got := gw.assertStatusAndCode(gw.send(method, target, "", ""), 200, "").header.Get("Seen-Target"); got != target {
				t.Errorf("%s %s reached the service as %s, want it unchanged", method, target, got)
			}
		}
	}

	fromBrowser, _ := http.NewRequest("GET", gw.server.URL, nil)
	fromBrowser.URL.Opaque = "/img/w|300/a%2Fb"
	if got := gw.doRequest(fromBrowser).header.Get("Seen-Target"); got != "/img/w%7C300/a%2Fb" {
		t.Errorf("%s reached the shop as %s, want its slash still escaped", fromBrowser.URL.Opaque, got)
	}
	gw.assertStatusAndCode(gw.send("POST", "/notes/a%0A", "", ""), 200, "")

	reached.Store(0)
	gw.assertStatusAndCode(gw.send("POST", "/payments%0A", "order-0001", ""), 400, "invalid_request")
	gw.assertStatusAndCode(gw.send("GET", "/orders/7/confirm/%0D%0A", "order-0001", ""), 400, "invalid_request")
	for _, target := range []string{
		"//payments", "/payments;a", "/payments;a/b", "/payments//", "/admin//users", "/admin%2Fusers",
		"/orders//7/confirm", "/orders/7%2F8/confirm", "/orders%2F7/confirm", "/orders;a/7/confirm", "/orders;a%2Fb/7%2Fconfirm",
		"//shop.example/orders/7/confirm", "/%2Fshop.example/orders/7/confirm",
		"/a/../b", "/a/./b", "/a//..", "/a/%2e%2E/b", "/a%2F..%2Fb", "/a/..;x/b", "/a;x%2F../b", "/a%5Cb", "/a%00b", "/a;%00",
	} {
		if got := gw.send("GET", target, "", ""); got.status != 400 {
			t.Errorf("GET %s: status = %d, want 400", target, got.status)
		}
	}
	gw.assertStatusAndCode(gw.send("POST", "/cart;a", "", ""), 400, "invalid_request")
	gw.assertStatusAndCode(gw.send("GET", "/cart;a", "", "", "X-HTTP-Method-Override", "PUT"), 400, "invalid_request")

	for _, rules := range [][]gateway.Rule{
		{{Upstream: shop, Path: "/payments"}},
		{{Upstream: shop, Path: "/cart/*"}},
		{{Upstream: shop, Path: "/payments"}, {Upstream: shop, Methods: []string{"GET"}}},
	} {
		if err := gw.guard.SetRules(rules); err != nil {
			t.Fatal("the rules are refused:", err)
		}
		gw.assertStatusAndCode(gw.send("GET", "/cart/7;a", "order-0001", ""), 400, "invalid_request")
	}
	if n := reached.Load(); n != 0 {
		t.Errorf("%d refused requests reached the shop", n)
	}
}

package gateway_test

import (
	"cmp"
	"fmt"
	"net/http"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestProxy_Location(t *testing.T) {
	t.Parallel()
	redirect := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", r.Header.Get("To"))
		w.WriteHeader(307)
	}
	at := startQuietServer(t, redirect)
	host := parseURL(t, at).Host
	gw := startProxy(t, at+"/base/", gateway.Rule{})
	raw, _ := middlewareStarter(t)(gw.testCluster, redirect, gateway.Rule{}) // records it unchanged

	for to, want := range map[string]string{
		at + "/base/a%2Fb?c=%zz#d": "/a%2Fb?c=%zz#d", "HTTPS://" + host + "/base?a": "/?a", "//" + host + "/base/base/100%25": "/base/100%25",
		at + "/base//shop.example": "/shop.example", at + `/base/\shop.example`: "/shop.example",
		at + "/basement": "", at + "0/base/a": "", at + "@shop.example/base/a": "", "/base/thanks": "",
	} {
		raw.post("/pay", "old "+to, "", "To", to)
		for i, resp := range []testResponse{
			gw.send("GET", "/pay", "", "", "To", to),
			gw.post("/pay", to, "", "To", to),
			gw.post("/pay", to, ""),
			gw.post("/pay", "old "+to, ""),
		} {
			if got := resp.header.Get("Location"); got != cmp.Or(want, to) {
				t.Errorf("redirect to %s, response %d: Location = %q, want %q", to, i, got, cmp.Or(want, to))
			}
		}
	}

	if resp := gw.post("/pay", "order-0001", "", "To", "/base/pay/"); resp.header.Get("Location") != "/pay/" || resp.header.Get("Onced-Outcome") != "released" {
		t.Errorf("redirect that adds a slash: headers = %v, want Location: /pay/ and Onced-Outcome: released", resp.header)
	}
}

func TestProxy_Forwarded(t *testing.T) {
	t.Parallel()
	at := startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header["Forwarded"], r.Header["X-Forwarded-Proto"], r.Header["X-Forwarded-Host"])
	})
	for _, rule := range []gateway.Rule{{}, {TrustedProxies: loopbackNetworks}, {TrustedProxies: loopbackNetworks, Mode: gateway.Observe}} {
		gw := startProxy(t, at, rule)
		want := "[proto=https] [https] [shop.example]"
		if rule.TrustedProxies == nil {
			want = "[] [http] [" + gw.server.Listener.Addr().String() + "]"
		}
		resp := gw.post("/", "order-0001", "",
			"Forwarded", "proto=https", "X-Forwarded-Proto", "https", "X-Forwarded-Host", "shop.example")
		if string(resp.body) != want {
			t.Errorf("the service got the forwarding headers %s, want %s", resp.body, want)
		}
	}
}

func TestProxy_PagesReadRefusals(t *testing.T) {
	t.Parallel()
	const shop = "https://shop.example"
	var asked countingService
	gw, _ := proxyStarter(t)(startCluster(t), func(w http.ResponseWriter, r *http.Request) {
		if r.Method != "OPTIONS" {
			panic(http.ErrAbortHandler)
		}
		if r.Header.Get("Origin") == shop && r.Header.Get("Access-Control-Request-Method") == "POST" && r.URL.Path != "/private" {
			w.Header().Set("Access-Control-Allow-Origin", shop)
			w.Header().Set("Access-Control-Allow-Credentials", "true")
		}
		asked.serveReceipt(w, r)
	}, gateway.Rule{})

	gw.send("OPTIONS", "/seen", "", "", "Origin", shop, "Access-Control-Request-Method", "POST")
	for _, c := range [][3]string{
		{"/seen", shop, shop + "trueRetry-After"},
		{"/pay", shop, shop + "trueRetry-After"},
		{"/pay", "null", ""},
		{"/private", shop, ""},
	} {
		for _, key := range []string{"", "order-0001", "order-0001"} {
			h := gw.post(c[0], key, "", "Origin", c[1]).header
			if h.Get("Access-Control-Allow-Origin")+h.Get("Access-Control-Allow-Credentials")+
				h.Get("Access-Control-Expose-Headers") != c[2] || h.Get("Vary") != "Origin" {
				t.Errorf("refusal at %s for the origin %s: headers = %v, want the CORS values %q and Vary: Origin",
					c[0], c[1], h, c[2])
			}
		}
	}
	asked.assertRuns(t, 4)
}

package gateway_test

import (
	"cmp"
	"net/http"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestProxy_RewritesUpstreamURLsInLocation(t *testing.T) {
	t.Parallel()
	redirect := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", r.Header.Get("To"))
		w.WriteHeader(307)
	}
	at := startQuietServer(t, redirect)
	host := parseURLOrFail(t, at).Host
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
		t.Errorf("redirect that adds a slash: headers = %v, want Location: /pay/ and Onced-Outcome: released",
			resp.header)
	}
}

func TestProxy_RemovesTheBasePathFromALocationAtTheCallersHost(t *testing.T) {
	t.Parallel()
	at := startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "http://"+r.Host+r.URL.Path+"/")
		w.WriteHeader(308)
	})
	for base, want := range map[string]string{"/base": "/pay/", "": "http://shop.example/pay/"} {
		gw := startProxy(t, at+base, gateway.Rule{PreserveHost: true})
		resp := gw.postToHost("shop.example", "/pay", "order-0001")
		if resp.header.Get("Location") != want || resp.header.Get("Onced-Outcome") != "released" {
			t.Errorf("base path %q: headers = %v, want Location: %s and Onced-Outcome: released", base, resp.header, want)
		}
	}
}

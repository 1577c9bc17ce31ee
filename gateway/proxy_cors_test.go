package gateway_test

import (
	"net/http"
	"testing"

	"github.com/onced/onced/gateway"
)

func TestProxy_RefusalsHaveTheServicesCORSHeaders(t *testing.T) {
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

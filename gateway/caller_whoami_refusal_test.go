package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

const staleNonceBody = `{"code":"rest_cookie_invalid_nonce"}`

// whoamiRequiringCookieAndNonce knows its user by a cookie together with a nonce, as WordPress does.
func whoamiRequiringCookieAndNonce(shop *countingService) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
		if r.Method == http.MethodOptions {
			return
		}
		if r.Method == http.MethodPost {
			shop.serveReceipt(w, r)
			return
		}

		w.Header().Set("Content-Type", "application/json; charset=UTF-8")
		w.Header().Set("Set-Cookie", "login=gone")
		w.Header().Set("X-Internal", "7")
		w.Header()["Www-Authenticate"] = []string{`Bearer realm="shop"`, "Basic"}

		switch r.Header.Get("X-Wp-Nonce") {
		case "fresh":
			fmt.Fprint(w, `{"id":1}`)
		case "stale":
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(w, staleNonceBody)
		case "endless":
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(w, strings.Repeat("x", 70_000))
		case "redirect":
			http.Redirect(w, r, "/login", http.StatusFound)
		default:
			w.WriteHeader(http.StatusUnauthorized)
		}
	}
}

func TestWhoami_RefusalLogsTheHeadersNotForwardedToIt(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := proxyStarter(t)(startCluster(t), whoamiRequiringCookieAndNonce(&shop),
		gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/id")})
	for i := range 3 {
		gw.assertStatusAndCode(gw.post("/posts", "post-0001", "{}",
			"Cookie", "login=opensesame", "X-WP-Nonce", "fresh", "X-Other"+strings.Repeat("s", i), "1"), 401, "caller_unknown")
	}
	log.assertTimesLogged(t, 1, "WARN")
	log.assertTimesLogged(t, 1, `notSent="X-Other X-Wp-Nonce"`)
	log.assertTimesLogged(t, 1, "must then list all credentials")

	gw.assertStatusAndCode(gw.post("/posts", "post-0001", "{}"), 401, "caller_unknown")
	log.assertTimesLogged(t, 1, "WARN")
	for range 2 {
		gw.assertStatusAndCode(gw.post("/posts", "post-0001", "{}", "X-Pass", "opensesame"), 401, "caller_unknown")
	}
	log.assertTimesLogged(t, 1, "headers=X-Pass ")
	log.assertTimesLogged(t, 0, "opensesame")
	log.assertTimesLogged(t, 0, "fresh")
	shop.assertRuns(t, 0)
}

func TestWhoami_WarnsIfTheJSONPointerFindsNoIdentity(t *testing.T) {
	t.Parallel()
	for rule, pointer := range map[string]string{"whoami:/me#/uid": "/uid", "whoami:/me#/user": "/user"} {
		service := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"user":{"id":"alice"}}`) }
		gw, log := proxyStarter(t)(startCluster(t), service, gateway.Rule{Caller: parseCallerRule(t, rule)})
		for range 2 {
			gw.assertStatusAndCode(gw.post("/posts", "post-0001", "{}", "Cookie", "login=1"), 401, "caller_unknown")
		}
		log.assertTimesLogged(t, 1, "has no identity at the JSON pointer")
		log.assertTimesLogged(t, 1, "pointer="+pointer+" ")
		log.assertTimesLogged(t, 0, "has refused")
		log.assertTimesLogged(t, 0, "alice")
	}
}

func TestWhoami_RefusalReachesTheCaller(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, _ := proxyStarter(t)(startCluster(t), whoamiRequiringCookieAndNonce(&shop), gateway.Rule{
		Caller: parseCallerRule(t, "whoami:/me#/id"), Credentials: []gateway.Credential{{Kind: "header", Name: "X-WP-Nonce"}},
	})
	post := func(nonce string) testResponse {
		resp := gw.post("/posts", "post-0001", "{}", "Cookie", "login=1", "X-WP-Nonce", nonce, "Origin", "https://shop.example")
		if resp.header["Set-Cookie"] != nil || resp.header["X-Internal"] != nil || resp.header["Location"] != nil ||
			fmt.Sprint(resp.header["Access-Control-Allow-Origin"]) != "[https://shop.example]" {
			t.Errorf("nonce %s: headers = %v, want the CORS origin once, and no Set-Cookie, X-Internal or Location",
				nonce, resp.header)
		}
		return resp
	}

	resp := gw.assertStatusAndCode(post("stale"), 403, "")
	if string(resp.body) != staleNonceBody || resp.header.Get("Content-Type") != "application/json; charset=UTF-8" {
		t.Errorf("whoami's 403 reached the caller as %v %s, want its Content-Type and the body %s",
			resp.header, resp.body, staleNonceBody)
	}
	if ev := nodetest.Receive(t, gw.events); ev.Outcome != "refused" || ev.Code != "caller_unknown" || ev.Status != 403 {
		t.Errorf("event after whoami's 403 = %+v, want refused, caller_unknown and 403", ev)
	}

	for _, nonce := range []string{"unknown", "redirect", "endless"} {
		resp := gw.assertStatusAndCode(post(nonce), 401, "caller_unknown")
		if fmt.Sprint(resp.header["Www-Authenticate"]) != `[Bearer realm="shop" Basic]` {
			t.Errorf("nonce %s: the refusal has the headers %v, want both of whoami's Www-Authenticate lines",
				nonce, resp.header)
		}
	}
	shop.assertRuns(t, 0)

	first := gw.assertStatusAndCode(post("fresh"), 200, "")
	gw.assertStatusAndCode(post("stale"), 403, "")
	gw.assertReplayed(first, post("fresh"))
	shop.assertRuns(t, 1)
}

package gateway_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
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
		w.Header().Set("Retry-After", "60")

		nonce, number, _ := strings.Cut(r.Header.Get("X-Wp-Nonce"), " ")
		status, _ := strconv.Atoi(number)
		switch nonce {
		case "fresh":
			fmt.Fprint(w, `{"id":1}`)
		case "stale":
			w.WriteHeader(status)
			fmt.Fprint(w, staleNonceBody)
		case "endless":
			w.WriteHeader(status)
			fmt.Fprint(w, strings.Repeat("x", 70_000))
		default:
			http.Redirect(w, r, "/login", http.StatusFound)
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
	gw, log := proxyStarter(t)(startCluster(t), whoamiRequiringCookieAndNonce(&shop), gateway.Rule{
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

	for _, c := range []struct {
		nonce          string
		status         int
		code           string // of the event
		isServicesBody bool
	}{
		{"stale 401", 401, "caller_unknown", true},
		{"stale 403", 403, "caller_unknown", true},
		{"stale 429", 429, "caller_rate_limited", true},
		{"endless 401", 401, "caller_unknown", false},
		{"endless 403", 401, "caller_unknown", false},
		{"endless 429", 429, "caller_rate_limited", false},
		{"redirect", 401, "caller_unknown", false},
	} {
		resp := post(c.nonce)
		if !c.isServicesBody {
			gw.assertStatusAndCode(resp, c.status, c.code)
		} else if resp.status != c.status || string(resp.body) != staleNonceBody ||
			resp.header.Get("Content-Type") != "application/json; charset=UTF-8" {
			t.Errorf("nonce %s: the caller got %d %v %s, want whoami's status, Content-Type and body", c.nonce, resp.status, resp.header, resp.body)
		}
		if got := fmt.Sprint(resp.header["Www-Authenticate"], resp.header["Retry-After"]); got != `[Bearer realm="shop" Basic] [60]` {
			t.Errorf("nonce %s: Www-Authenticate and Retry-After = %s, want those of whoami", c.nonce, got)
		}
		if ev := nodetest.Receive(t, gw.events); ev.Outcome != "refused" || ev.Code != c.code || ev.Status != c.status {
			t.Errorf("nonce %s: event = %+v, want refused, %s and %d", c.nonce, ev, c.code, c.status)
		}
	}
	shop.assertRuns(t, 0)
	log.assertTimesLogged(t, 1, "whoami with 429")

	first := gw.assertStatusAndCode(post("fresh"), 200, "")
	gw.assertStatusAndCode(post("stale 403"), 403, "")
	gw.assertReplayed(first, post("fresh"))
	shop.assertRuns(t, 1)
}

func TestWhoami_RateLimitEndsWhenTheServiceLiftsIt(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		var asked atomic.Int32
		accounts := startQuietServer(t, func(w http.ResponseWriter, _ *http.Request) {
			if asked.Add(1) == 1 {
				w.WriteHeader(http.StatusTooManyRequests)
			}
			fmt.Fprint(w, `{"id":1}`)
		})
		gw, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Caller: parseCallerRule(t, fmt.Sprint("whoami:", accounts, "/me#/id"))})

		gw.assertStatusAndCode(gw.postPayment("order-0001", "Authorization: Bearer alice"), 429, "")
		shop.assertRuns(t, 0)
		gw.assertStatusAndCode(gw.postPayment("order-0001", "Authorization: Bearer alice"), 200, "")
		shop.assertRuns(t, 1)
	})
}

package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// sessionHeaderNames has a header for each word that marks a session.
var sessionHeaderNames = []string{"X-Auth", "Shop-Token", "X-Sessionid", "Client-Secret", "X-One-Time-Password", "X-Jwt"}

func serveSessionHeaders(w http.ResponseWriter, _ *http.Request) {
	for _, name := range sessionHeaderNames {
		w.Header().Set(name, "opensesame")
	}
	w.Header().Set("X-Customer-Id", "17")
	w.Header().Set("X-Api-Key-Id", "4")
	w.Header().Set("Www-Authenticate", "Bearer")
	w.Header().Set("Trailer", "X-Next-Token")
	fmt.Fprint(w, "welcome")
	w.Header().Set("X-Next-Token", "opensesame")
}

func TestSessionHeaders_AreStoredOrDroppedWithAWarning(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		all := len(sessionHeaderNames) + 1 // with the trailer
		for name, c := range map[string]struct {
			rule                      gateway.Rule
			stored, kept, notRecorded int // sessions in the record, and warnings of each kind
		}{
			"whole":           {gateway.Rule{}, all, all, 0},
			"status":          {gateway.Rule{StatusOnly: true}, 0, 0, all},
			"status, named":   {gateway.Rule{StatusOnly: true, Headers: []string{"shop-token", "X-Customer-Id", "X-Api-Key-Id"}}, 1, 0, 0},
			"whole, unlisted": {gateway.Rule{Headers: []string{"X-Customer-Id", "X-Api-Key-Id"}}, 0, 0, 0},
		} {
			gw, log := guard(startCluster(t), serveSessionHeaders, c.rule)
			for _, key := range []string{"login-0001", "login-0002"} {
				first, again := gw.assertStatusAndCode(gw.post("/login", key, "{}"), 200, ""),
					gw.assertStatusAndCode(gw.post("/login", key, "{}"), 200, "")
				if first.header.Get("X-Jwt") != "opensesame" || again.header.Get("X-Customer-Id") != "17" ||
					again.header.Get("X-Api-Key-Id") != "4" {
					t.Errorf("%s: first headers %v, replayed %v; want X-Jwt in the first, and both ids in the replay",
						name, first.header, again.header)
				}
				if replayed := again.header.Get("Shop-Token") != ""; replayed != (c.stored > 0) {
					t.Errorf("%s: replayed headers = %v, want Shop-Token: %t", name, again.header, c.stored > 0)
				}
				if stored := string(gw.getRecord(t, key).Response); strings.Count(stored, "opensesame") != c.stored {
					t.Errorf("%s: stored response = %s, want %d session values in it", name, stored, c.stored)
				}
			}

			log.assertTimesLogged(t, c.kept, "looks like a session and is recorded")
			log.assertTimesLogged(t, c.notRecorded, "looks like a session and is not recorded")
			log.assertTimesLogged(t, min(1, c.kept+c.notRecorded), "header=Shop-Token")
			log.assertTimesLogged(t, 0, "opensesame")
		}
	})
}

// A record that has a session header is replayed as it is, also after the route has begun to drop it.
func TestSessionHeaders_FullRecordIsReplayedByAStatusOnlyRoute(t *testing.T) {
	t.Parallel()
	tc := startCluster(t)
	whole, _ := proxyStarter(t)(tc, serveSessionHeaders, gateway.Rule{})
	status, _ := proxyStarter(t)(tc, serveSessionHeaders, gateway.Rule{StatusOnly: true})
	first := whole.assertStatusAndCode(whole.post("/login", "login-0001", "{}"), 200, "")
	whole.assertReplayed(first, status.post("/login", "login-0001", "{}"))
}

func serveWithSetCookie(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, &http.Cookie{Name: "cart", Value: "opensesame"})
	if r.URL.Path == "/refused" {
		writeOwnStatus(w, http.StatusUnauthorized)
	}
}

func TestCookies_SetByTheServiceCauseOneWarningPerRoute(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for _, mode := range []gateway.Mode{gateway.Enforce, gateway.Observe} {
			gw, log := guard(startCluster(t), serveWithSetCookie, gateway.Rule{Mode: mode})
			for i, path := range []string{"/carts/7/items", "/carts/8/items", "/login", "/login", "/refused"} {
				if first := gw.post(path, fmt.Sprintf("order-%04d", i), ""); first.header.Get("Set-Cookie") == "" {
					t.Errorf("%s: the first caller has no cookie", path)
				}
				nodetest.Receive(t, gw.events)
			}
			gw.send("GET", "/page", "", "")
			log.assertTimesLogged(t, 2, "sets a cookie")
			log.assertTimesLogged(t, 1, "route=/carts/*/items")
			log.assertTimesLogged(t, 0, "opensesame")
		}
	})
}

func TestSessions_CookieOrTokenOfAnOuterHandlerCausesNoWarning(t *testing.T) {
	t.Parallel()
	for _, mode := range []gateway.Mode{gateway.Enforce, gateway.Observe} {
		var shop countingService
		gw, log := startCluster(t).upgradeAndNewGatewayWithLog(t, gateway.Rule{Mode: mode})
		guarded := gw.guard.Middleware(http.HandlerFunc(shop.serveReceipt))
		gw.startServerAndClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			serveWithSetCookie(w, r)
			w.Header().Set("X-Csrf-Token", "7")
			guarded.ServeHTTP(w, r)
		}))
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", ""), 200, "")
		nodetest.Receive(t, gw.events)
		log.assertTimesLogged(t, 0, "WARN")
	}
}

func TestSessions_CookieAndHeaderWarningsAreCappedPerRule(t *testing.T) {
	t.Parallel()
	gw, log := startCluster(t).upgradeAndNewGatewayWithLog(t, gateway.Rule{Path: "/login"}, gateway.Rule{})
	gw.startServerAndClient(gw.guard.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		serveWithSetCookie(w, r)
		w.Header().Set("X-Token-"+r.URL.Path[1:], "7")
	})))
	for i := range 30 {
		gw.assertStatusAndCode(gw.post("/"+strings.Repeat("a", i+1), fmt.Sprintf("order-%04d", i), ""), 200, "")
	}
	log.assertTimesLogged(t, 20, "sets a cookie")
	log.assertTimesLogged(t, 20, "looks like a session")
	log.assertTimesLogged(t, 2, "Further ones are not reported")
	gw.assertStatusAndCode(gw.post("/login", "login-0001", ""), 200, "")
	log.assertTimesLogged(t, 2, "rule=/login")
}

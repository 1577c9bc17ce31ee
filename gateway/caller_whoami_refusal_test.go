package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

const staleNonce = `{"code":"rest_cookie_invalid_nonce"}`

// nonceSite knows its user by a cookie together with a nonce, as WordPress does.
func nonceSite(shop *till) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
		if r.Method == http.MethodOptions {
			return
		}
		if r.Method == http.MethodPost {
			shop.ring(w, r)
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
			fmt.Fprint(w, staleNonce)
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

func TestWhoami_WarnsOfHeadersThatWereNotSent(t *testing.T) {
	t.Parallel()
	var shop till
	f, log := asProxy(t)(newCluster(t), nonceSite(&shop), gateway.Rule{Caller: callerOf(t, "whoami:/me#/id")})
	for i := range 3 {
		f.is(f.post("/posts", "post-0001", "{}",
			"Cookie", "login=opensesame", "X-WP-Nonce", "fresh", "X-Other"+strings.Repeat("s", i), "1"), 401, "caller_unknown")
	}
	log.has(t, 1, "WARN")
	log.has(t, 1, `notSent="X-Other X-Wp-Nonce"`)
	log.has(t, 1, "must then list all credentials")

	f.is(f.post("/posts", "post-0001", "{}"), 401, "caller_unknown")
	log.has(t, 1, "WARN")
	for range 2 {
		f.is(f.post("/posts", "post-0001", "{}", "X-Pass", "opensesame"), 401, "caller_unknown")
	}
	log.has(t, 1, "headers=X-Pass ")
	log.has(t, 0, "opensesame")
	log.has(t, 0, "fresh")
	shop.ran(t, 0)
}

func TestWhoami_WarnsOfAWrongPointer(t *testing.T) {
	t.Parallel()
	for rule, pointer := range map[string]string{"whoami:/me#/uid": "/uid", "whoami:/me#/user": "/user"} {
		service := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"user":{"id":"alice"}}`) }
		f, log := asProxy(t)(newCluster(t), service, gateway.Rule{Caller: callerOf(t, rule)})
		for range 2 {
			f.is(f.post("/posts", "post-0001", "{}", "Cookie", "login=1"), 401, "caller_unknown")
		}
		log.has(t, 1, "has no identity at the JSON pointer")
		log.has(t, 1, "pointer="+pointer+" ")
		log.has(t, 0, "has refused")
		log.has(t, 0, "alice")
	}
}

func TestWhoami_RefusalReachesTheCaller(t *testing.T) {
	t.Parallel()
	var shop till
	f, _ := asProxy(t)(newCluster(t), nonceSite(&shop), gateway.Rule{
		Caller: callerOf(t, "whoami:/me#/id"), Credentials: []gateway.Credential{{Kind: "header", Name: "X-WP-Nonce"}},
	})
	post := func(nonce string) got {
		g := f.post("/posts", "post-0001", "{}", "Cookie", "login=1", "X-WP-Nonce", nonce, "Origin", "https://shop.example")
		if g.header["Set-Cookie"] != nil || g.header["X-Internal"] != nil || g.header["Location"] != nil ||
			fmt.Sprint(g.header["Access-Control-Allow-Origin"]) != "[https://shop.example]" {
			t.Errorf("nonce %s: headers = %v, want the CORS origin once, and no Set-Cookie, X-Internal or Location",
				nonce, g.header)
		}
		return g
	}

	g := f.is(post("stale"), 403, "")
	if string(g.body) != staleNonce || g.header.Get("Content-Type") != "application/json; charset=UTF-8" {
		t.Errorf("whoami's 403 reached the caller as %v %s, want its Content-Type and the body %s",
			g.header, g.body, staleNonce)
	}
	if ev := nodetest.Receive(t, f.events); ev.Outcome != "refused" || ev.Code != "caller_unknown" || ev.Status != 403 {
		t.Errorf("event after whoami's 403 = %+v, want refused, caller_unknown and 403", ev)
	}

	for _, nonce := range []string{"unknown", "redirect", "endless"} {
		if g := f.is(post(nonce), 401, "caller_unknown"); fmt.Sprint(g.header["Www-Authenticate"]) != `[Bearer realm="shop" Basic]` {
			t.Errorf("nonce %s: the refusal has the headers %v, want both of whoami's Www-Authenticate lines",
				nonce, g.header)
		}
	}
	shop.ran(t, 0)

	first := f.is(post("fresh"), 200, "")
	f.is(post("stale"), 403, "")
	f.same(first, post("fresh"))
	shop.ran(t, 1)
}

package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

// Nobody gets another caller's response because a service's session cookie has an unusual
// name, or a value that net/http does not accept in a cookie.
func TestCredentials_OfAnyName(t *testing.T) {
	t.Parallel()
	upstream := startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"receipt":%q}`, fmt.Sprint(r.Header))
	})
	usual := new(bankService).startProxy(t, upstream, nil, gateway.Rule{})
	named := new(bankService).startProxy(t, upstream, usual, gateway.Rule{
		Credentials: []gateway.Credential{{Kind: "header", Name: "X-Shopper"}, {Kind: "cookie", Name: "shop"}},
	})

	for i, c := range []struct {
		gw    *testGateway
		shown string
	}{
		{usual, "Cookie: SESSION=%s"},
		{usual, "Cookie: laravel_session=%s"},
		{usual, "Cookie: __Secure-next-auth.session-token=%s"},
		{usual, "Cookie: wordpress_logged_in_5f3=%s"},
		{usual, `Cookie: session={"user":"%s"}`},
		{usual, `Cookie: _ga=1; session="%s\`},
		{usual, "X-Forwarded-User: %s"},
		{usual, "X-Auth-Request-Email: %s"},
		{usual, "X-Goog-Iap-Jwt-Assertion: %s"},
		{usual, "X-Consumer-Id: %s"},
		{usual, "DD-API-KEY: %s"},
		{usual, "X_Api_Key: %s"},
		{named, "X-Shopper: %s"},
		{named, "X_Shopper: %s"},
		{named, `Cookie: Shop={"%s"}`},
	} {
		key, alice := fmt.Sprintf("order-%04d", i), fmt.Sprintf(c.shown, "alice")
		first := c.gw.assertStatus(c.gw.postPayment(key, alice), 200, "")
		c.gw.assertReplayed(first, c.gw.postPayment(key, alice))
		c.gw.assertRefused(c.gw.postPayment(key, fmt.Sprintf(c.shown, "bob")), 422, "idempotency_other_credentials")
	}

	// Values that change with each request, and headers that browsers add, are not
	// credentials.
	for i, name := range []string{"X-Csrf-Token", "User-Agent", "Sec-Fetch-User", "Stripe-Signature", "X-Request-Id", "Traceparent"} {
		key := fmt.Sprintf("order-1%03d", i)
		first := usual.assertStatus(usual.postPayment(key, name+": 1"), 200, "")
		usual.assertReplayed(first, usual.postPayment(key, name+": 2"))
	}
}

// A replay suits callers that accept fewer encodings than the first one. A method in a
// header makes a different request.
func TestReplaysSuitEveryCaller(t *testing.T) {
	t.Parallel()
	upstream := startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			w.Header().Set("Content-Encoding", "gzip")
		}
		fmt.Fprint(w, `{"receipt":1}`)
	})
	gw := new(bankService).startProxy(t, upstream, nil, gateway.Rule{})
	first := gw.assertStatus(gw.postPayment("order-0001", "Accept-Encoding: gzip, br"), 200, "")
	gw.assertReplayed(first, gw.postPayment("order-0001", "Accept-Encoding: identity"))
	if e := first.header.Get("Content-Encoding"); e != "" {
		t.Errorf("the response is stored with Content-Encoding %s, which the next caller may not accept", e)
	}
	gw.assertRefused(gw.postPayment("order-0001", "X-HTTP-Method-Override: DELETE"), 422, "idempotency_key_conflict")
}

// Clients use a new multipart boundary for each try.
func TestFormsWithFiles(t *testing.T) {
	t.Parallel()
	upstream := startQuietServer(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"receipt":1}`) })
	gw := new(bankService).startProxy(t, upstream, nil, gateway.Rule{})
	send := func(boundary, file string) testResponse {
		body := fmt.Sprintf("--%[1]s\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\n%[2]s\r\n--%[1]s--\r\n", boundary, file)
		return gw.post("/pay", "order-0001", body, "Content-Type", "multipart/form-data; boundary="+boundary)
	}
	first := gw.assertStatus(send("one", "a file"), 200, "")
	gw.assertReplayed(first, send("another", "a file"))
	gw.assertRefused(send("one", "b file"), 422, "idempotency_key_conflict")
	gw.assertRefused(send("one", "one"), 422, "idempotency_key_conflict")
}

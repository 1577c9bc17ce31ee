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
	upstream := newQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"receipt":%q}`, fmt.Sprint(r.Header))
	})
	usual := new(bank).front(t, upstream, nil, gateway.Rule{})
	named := new(bank).front(t, upstream, usual, gateway.Rule{
		Credentials: []gateway.Credential{{Kind: "header", Name: "X-Shopper"}, {Kind: "cookie", Name: "shop"}},
	})

	for i, c := range []struct {
		f     *front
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
		first := c.f.is(c.f.pay(key, alice), 200, "")
		c.f.same(first, c.f.pay(key, alice))
		c.f.refused(c.f.pay(key, fmt.Sprintf(c.shown, "bob")), 422, "idempotency_other_credentials")
	}

	// Values that change with each request, and headers that browsers add, are not
	// credentials.
	for i, name := range []string{"X-Csrf-Token", "User-Agent", "Sec-Fetch-User", "Stripe-Signature", "X-Request-Id", "Traceparent"} {
		key := fmt.Sprintf("order-1%03d", i)
		first := usual.is(usual.pay(key, name+": 1"), 200, "")
		usual.same(first, usual.pay(key, name+": 2"))
	}
}

// A replay suits callers that accept fewer encodings than the first one. A method in a
// header makes a different request.
func TestReplaysSuitEveryCaller(t *testing.T) {
	t.Parallel()
	upstream := newQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			w.Header().Set("Content-Encoding", "gzip")
		}
		fmt.Fprint(w, `{"receipt":1}`)
	})
	f := new(bank).front(t, upstream, nil, gateway.Rule{})
	first := f.is(f.pay("order-0001", "Accept-Encoding: gzip, br"), 200, "")
	f.same(first, f.pay("order-0001", "Accept-Encoding: identity"))
	if e := first.header.Get("Content-Encoding"); e != "" {
		t.Errorf("the response is stored with Content-Encoding %s, which the next caller may not accept", e)
	}
	f.refused(f.pay("order-0001", "X-HTTP-Method-Override: DELETE"), 422, "idempotency_key_conflict")
}

// Clients use a new multipart boundary for each try.
func TestFormsWithFiles(t *testing.T) {
	t.Parallel()
	upstream := newQuietServer(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"receipt":1}`) })
	f := new(bank).front(t, upstream, nil, gateway.Rule{})
	send := func(boundary, file string) got {
		body := fmt.Sprintf("--%[1]s\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\n%[2]s\r\n--%[1]s--\r\n", boundary, file)
		return f.post("/pay", "order-0001", body, "Content-Type", "multipart/form-data; boundary="+boundary)
	}
	first := f.is(send("one", "a file"), 200, "")
	f.same(first, send("another", "a file"))
	f.refused(send("one", "b file"), 422, "idempotency_key_conflict")
	f.refused(send("one", "one"), 422, "idempotency_key_conflict")
}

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
func TestCredentials_AreRecognisedUnderUnusualNames(t *testing.T) {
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
		first := c.gw.assertStatusAndCode(c.gw.postPayment(key, alice), 200, "")
		c.gw.assertReplayed(first, c.gw.postPayment(key, alice))
		c.gw.assertRefusedWithoutLeak(c.gw.postPayment(key, fmt.Sprintf(c.shown, "bob")), 422, "idempotency_other_credentials")
	}

	// Values that change with each request, and headers that browsers add, are not
	// credentials.
	for i, name := range []string{"X-Csrf-Token", "User-Agent", "Sec-Fetch-User", "Stripe-Signature", "X-Request-Id", "Traceparent"} {
		key := fmt.Sprintf("order-1%03d", i)
		first := usual.assertStatusAndCode(usual.postPayment(key, name+": 1"), 200, "")
		usual.assertReplayed(first, usual.postPayment(key, name+": 2"))
	}
}

// Without a caller rule, credentials decide who may see an outcome, on every
// gateway. They decide nothing else: a changed token does not execute a request again.
func TestCredentials_OnlyTheSameOnesGetTheReplay(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	one := b.startProxy(t, at, nil, gateway.Rule{})
	two := b.startProxy(t, at, one, gateway.Rule{})

	for i, c := range []struct{ owner, stranger string }{
		{"Authorization: Bearer alice-1", "Authorization: Bearer bob-1"},
		{"Authorization: Bearer alice-1", "Authorization: Bearer alice-2"}, // a refreshed token
		{"Authorization: Bearer alice-1", "X-Nothing: "},
		{"Authorization: Basic YWxpY2U6MQ==", "Authorization: Basic YWxpY2U6Mg=="},
		{"Cookie: session=alice-1; _ga=1", "Cookie: session=bob-1; _ga=1"},
		{"X-User-Id: alice", "X-Api-Key: bob"},
	} {
		key := fmt.Sprintf("order-%04d", i)
		first := one.assertStatusAndCode(one.postPayment(key, c.owner), 200, "")
		two.assertReplayed(first, two.postPayment(key, c.owner))
		for _, gw := range []*testGateway{one, two} {
			resp := gw.postPayment(key, c.stranger)
			gw.assertRefusedWithoutLeak(resp, 422, "idempotency_other_credentials")
			if !strings.Contains(string(resp.body), `"retryable":false,"safeNewKey":false`) {
				t.Errorf("refusal of other credentials = %s, want retryable and safeNewKey both false", resp.body)
			}
		}
		b.assertPayments(t, "alice", key, 1)
		b.assertPayments(t, "bob", key, 0)
	}

	// Other cookies come and go.
	first := one.assertStatusAndCode(one.postPayment("order-0100", "Cookie: session=alice-1; _ga=1"), 200, "")
	two.assertReplayed(first, two.postPayment("order-0100", "Cookie: _ga=2; session=alice-1"))
}

// A response that refuses the caller releases the key, and any request may use
// it next.
func TestCredentials_A401ReleasesTheKeyForAnyCaller(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{})
	gw.assertStatusAndCode(gw.postPayment("order-0001", "Authorization: Bearer alice-expired"), 401, "")
	gw.assertKeyStatus(t, "order-0001", "released")
	gw.assertStatusAndCode(gw.postPayment("order-0001", "Authorization: Bearer alice-2"), 200, "")
	b.assertPayments(t, "alice", "order-0001", 1)

	gw.assertStatusAndCode(gw.post("/pay", "order-0002", `{"amount":"a guess"}`), 401, "")
	gw.assertStatusAndCode(gw.postPayment("order-0002", "Authorization: Bearer alice-2"), 200, "")
	b.assertPayments(t, "alice", "order-0002", 1)
}

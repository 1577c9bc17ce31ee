package gateway_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
)

func parseCallerRule(t testing.TB, text string) (c gateway.Caller) {
	t.Helper()
	if err := c.UnmarshalText([]byte(text)); err != nil {
		t.Fatal(err)
	}
	return c
}

// loopbackNetworks are where the callers of a test come from.
var loopbackNetworks = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}

// startProxy puts a gateway in front of the bank.
func (b *bankService) startProxy(t testing.TB, upstreamURL string, sharesClusterWith *testGateway, rule gateway.Rule) *testGateway {
	t.Helper()
	rule.Upstream, _ = url.Parse(upstreamURL)
	var gw *testGateway
	if sharesClusterWith == nil {
		gw = newTestGateway(t, rule)
	} else {
		gw = sharesClusterWith.newGatewayOnSameCluster(rule)
	}
	gw.serve(gw.guard.Proxy())
	return gw
}

func (gw *testGateway) postPayment(key, credential string) testResponse {
	gw.t.Helper()
	name, value, _ := strings.Cut(credential, ": ")
	return gw.post("/pay", key, `{"amount":7}`, name, value)
}

// assertRefused checks that a response is a refusal that shows nothing of an outcome.
func (gw *testGateway) assertRefused(resp testResponse, status int, code string) {
	gw.t.Helper()
	if gw.assertStatus(resp, status, code); strings.Contains(string(resp.body), "receipt") {
		gw.t.Errorf("the refusal shows the outcome: %s", resp.body)
	}
}

// Without a caller rule, credentials decide who may see an outcome, on every
// gateway. They decide nothing else: a changed token does not execute a request again.
func TestCredentials_DecideWhoIsShown(t *testing.T) {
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
		first := one.assertStatus(one.postPayment(key, c.owner), 200, "")
		two.assertReplayed(first, two.postPayment(key, c.owner))
		for _, gw := range []*testGateway{one, two} {
			resp := gw.postPayment(key, c.stranger)
			gw.assertRefused(resp, 422, "idempotency_other_credentials")
			if !strings.Contains(string(resp.body), `"retryable":false,"safeNewKey":false`) {
				t.Errorf("refusal of other credentials = %s, want retryable and safeNewKey both false", resp.body)
			}
		}
		b.assertPayments(t, "alice", key, 1)
		b.assertPayments(t, "bob", key, 0)
	}

	// Other cookies come and go.
	first := one.assertStatus(one.postPayment("order-0100", "Cookie: session=alice-1; _ga=1"), 200, "")
	two.assertReplayed(first, two.postPayment("order-0100", "Cookie: _ga=2; session=alice-1"))
}

// A response that refuses the caller releases the key, and any request may use
// it next.
func TestCredentials_RefusedOnesBlockNobody(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{})
	gw.assertStatus(gw.postPayment("order-0001", "Authorization: Bearer alice-expired"), 401, "")
	gw.assertKeyStatus(t, "order-0001", "released")
	gw.assertStatus(gw.postPayment("order-0001", "Authorization: Bearer alice-2"), 200, "")
	b.assertPayments(t, "alice", "order-0001", 1)

	gw.assertStatus(gw.post("/pay", "order-0002", `{"amount":"a guess"}`), 401, "")
	gw.assertStatus(gw.postPayment("order-0002", "Authorization: Bearer alice-2"), 200, "")
	b.assertPayments(t, "alice", "order-0002", 1)
}

// The caller header is accepted only from trusted proxies, and each customer has keys
// of its own.
func TestCaller_Header(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	rule := gateway.Rule{Caller: parseCallerRule(t, "header:x-user-id"), TrustedProxies: loopbackNetworks}
	gw := b.startProxy(t, at, nil, rule)
	alice := gw.assertStatus(gw.postPayment("order-0001", "X-User-Id: alice"), 200, "")
	bob := gw.assertStatus(gw.postPayment("order-0001", "X-User-Id: bob"), 200, "")
	gw.assertReplayed(alice, gw.postPayment("order-0001", "X-User-Id: alice"))
	gw.assertReplayed(bob, gw.postPayment("order-0001", "X-User-Id: bob"))
	gw.assertKeyStatus(t, idem.StoredKey("order-0001", "alice"), "committed")
	for name, headers := range map[string][]string{
		"missing":                    {"X-User-Id", ""},
		"a variable without a value": {"X-User-Id", "(null)"},
		"named in Connection":        {"X-User-Id", "alice", "Connection", "X-User-Id"},
		"another spelling":           {"X-User-Id", "alice", "X_User_Id", "bob"},
	} {
		if resp := gw.post("/pay", "order-0002", "{}", headers...); resp.status != 401 && resp.status != 400 {
			t.Errorf("unusable caller header (%s): response = %d %s, want 400 or 401", name, resp.status, resp.body)
		}
	}
	rule.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	untrusting := b.startProxy(t, at, gw, rule)
	untrusting.assertRefused(untrusting.postPayment("order-0001", "X-User-Id: alice"), 401, "caller_unknown")
	b.assertPayments(t, "alice", "order-0001", 1)
	b.assertPayments(t, "bob", "order-0001", 1)
	b.assertPayments(t, "alice", "order-0002", 0)
}

// With whoami, a refreshed token belongs to the same customer. The service is
// asked once for each token, and every time for a cookie.
func TestCaller_Whoami(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/user/id")})
	first := gw.assertStatus(gw.postPayment("order-0001", "Authorization: Bearer alice-1"), 200, "")
	gw.assertReplayed(first, gw.postPayment("order-0001", "Authorization: Bearer alice-2"))
	gw.assertReplayed(first, gw.postPayment("order-0001", "Authorization: Bearer alice-2"))
	if b.whoamiRequests != 2 {
		t.Errorf("%d whoami requests for 2 bearer tokens, want one for each token", b.whoamiRequests)
	}
	gw.assertReplayed(first, gw.postPayment("order-0001", "Cookie: session=alice-3"))
	gw.assertReplayed(first, gw.postPayment("order-0001", "Cookie: session=alice-3"))
	if b.whoamiRequests != 4 {
		t.Errorf("%d whoami requests for 2 requests with a cookie, want 2: cookies must not be cached", b.whoamiRequests-2)
	}
	gw.assertStatus(gw.postPayment("order-0001", "Authorization: Bearer bob-1"), 200, "")
	gw.assertRefused(gw.postPayment("order-0001", "Authorization: Bearer alice-expired"), 401, "caller_unknown")
	gw.assertRefused(gw.postPayment("order-0001", "X-Nothing: alice"), 401, "caller_unknown")
	b.assertPayments(t, "alice", "order-0001", 1)
	b.assertPayments(t, "bob", "order-0001", 1)
}

// If the caller cannot be identified, nothing is claimed.
func TestCaller_WhoamiFails(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, answer := range map[string]http.HandlerFunc{
		"status 500":          func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) },
		"an error with an id": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, `{"id":"error-7"}`, 500) },
		"no JSON":             func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<p>alice") },
		"a null id":           func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"id":null}`) },
		"an object":           func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"id":{}}`) },
		"no member":           func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{}`) },
		"empty":               func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"id":""}`) },
		"zero":                func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"id":0}`) },
		"a zero UUID": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"id":"00000000-0000-0000-0000-000000000000"}`)
		},
		"a redirect":  func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/login", http.StatusFound) },
		"aborted":     func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"no response": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := &tcpUpstream{effects: map[string]int{}}
			upstream := startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/me" {
					answer(w, r)
					return
				}
				u.recordEffect("order-0001")
			})

			gw := new(bankService).startProxy(t, upstream, nil, gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/id")})
			gw.guard.ExpectTimeout(gateway.RealWhoamiTimeout)
			if resp := gw.postPayment("order-0001", "Authorization: Bearer alice-1"); resp.status != 401 && resp.status != 503 {
				t.Errorf("payment after a failed whoami: response = %d %s, want 401 or 503", resp.status, resp.body)
			}
			// The only decision was the one about the namespace's caller rule.
			if n := u.effectCount("order-0001"); n != 0 || gw.appliedIndex() != 1 {
				t.Errorf("after a failed whoami: %d runs and %d log entries, want no run and 1 entry (no claim)",
					n, gw.appliedIndex())
			}
		})
	}
}

// The middleware calls a function, and signed-in users have keys of their own.
func TestCaller_Function(t *testing.T) {
	t.Parallel()
	b := &bankService{payments: map[string]int{}}
	gw := startMiddleware(t, b.ServeHTTP, gateway.Rule{Caller: gateway.CallerFunc(func(r *http.Request) (string, error) {
		if r.Header.Get("X-User-Id") == "mallory" {
			return "", errors.New("not signed in")
		}
		return authenticatedUser(r)
	})})
	alice := gw.assertStatus(gw.postPayment("order-0001", "Cookie: session=alice-1"), 200, "")
	bob := gw.assertStatus(gw.postPayment("order-0001", "Cookie: session=bob-1"), 200, "")
	gw.assertReplayed(alice, gw.postPayment("order-0001", "Cookie: session=alice-2"))
	gw.assertReplayed(bob, gw.postPayment("order-0001", "Cookie: session=bob-2"))
	gw.assertRefused(gw.postPayment("order-0001", "X-Nothing: "), 401, "caller_unknown")
	gw.assertRefused(gw.postPayment("order-0001", "X-User-Id: mallory"), 401, "caller_unknown")
	b.assertPayments(t, "alice", "order-0001", 1)
}

// A namespace has one caller rule. The first gateway stores it there, gateways
// without a rule use it, and one with a different rule is refused.
func TestCaller_OneRuleANamespace(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	one := b.startProxy(t, at, nil, gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/user/id")})
	if err := one.guard.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	two := b.startProxy(t, at, one, gateway.Rule{})
	first := one.assertStatus(one.postPayment("order-0001", "Authorization: Bearer alice-1"), 200, "")
	two.assertReplayed(first, two.postPayment("order-0001", "Authorization: Bearer alice-2"))
	two.assertStatus(two.postPayment("order-0001", "Authorization: Bearer bob-1"), 200, "")

	three := b.startProxy(t, at, one, gateway.Rule{Caller: parseCallerRule(t, "none")})
	var policy *gateway.PolicyError
	if err := three.guard.Check(t.Context()); !errors.As(err, &policy) || !strings.Contains(err.Error(), "whoami:/me#/user/id") {
		t.Errorf("Check with another caller rule than the namespace's = %v, want a PolicyError that names the latter",
			err)
	}
	three.assertRefused(three.postPayment("order-0001", "Authorization: Bearer alice-1"), 503, "idempotency_unavailable")
	b.assertPayments(t, "alice", "order-0001", 1)
}

// After the rule has changed, the same key of the same customer is found under
// its former name, and its outcome is shown to the same callers as before.
func TestCaller_ChangedRuleRunsNothingTwice(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{TrustedProxies: loopbackNetworks})
	const alice, bob = "Authorization: Bearer alice-1", "Authorization: Bearer bob-1"
	pay := func(key, credential string) testResponse {
		gw.t.Helper()
		name, value, _ := strings.Cut(credential, ": ")
		user, _, _ := strings.Cut(strings.TrimPrefix(value, "Bearer "), "-")
		return gw.post("/pay", key, "{}", name, value, "X-User-Id", user)
	}

	receipts := map[string]testResponse{}
	for i, rule := range []string{"", "header:X-User-Id", "whoami:/me#/user/id", "none", ""} {
		if i > 0 {
			gw.setPolicy(t, "default", fmt.Sprintf(`{"caller":%q}`, rule))
		}
		for key, first := range receipts {
			gw.assertReplayed(first, pay(key, alice))
			if resp := pay(key, bob); strings.Contains(string(resp.body), "alice") {
				t.Errorf("%s was recorded before the caller rule %q: bob gets alice's response %s", key, rule, resp.body)
			}
		}
		if rule == "none" { // otherwise everybody could see every outcome from here on
			break
		}
		key := fmt.Sprintf("order-%04d", i)
		receipts[key] = gw.assertStatus(pay(key, alice), 200, "")
	}

	for key := range receipts {
		b.assertPayments(t, "alice", key, 1)
	}
}

// The creation time of a key is known although its stored name does not show
// it.
func TestCaller_KeyBorn(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/user/id")})
	// A key that was created a month from now is refused.
	ms := time.Now().AddDate(0, 1, 0).UnixMilli()
	born := fmt.Sprintf("%08x-%04x", ms>>16, ms&0xffff)
	gw.assertStatus(gw.postPayment(born+"-7000-8000-000000000001", "Authorization: Bearer alice-1"), 400, "idempotency_key_invalid")
	gw.assertStatus(gw.postPayment(born+"-4000-8000-000000000001", "Authorization: Bearer alice-1"), 200, "")
}

// A request for another account is a different request. So is one for another
// host, if the service sees the host.
func TestAccounts(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{})
	gw.assertStatus(gw.post("/pay", "order-0001", "{}", "X-User-Id", "alice", "Stripe-Account", "acct_1"), 200, "")
	gw.assertStatus(gw.post("/pay", "order-0001", "{}", "X-User-Id", "alice", "Stripe-Account", "acct_2"), 422, "idempotency_key_conflict")
	gw.assertStatus(gw.post("/pay", "order-0001", "{}", "X-User-Id", "alice"), 422, "idempotency_key_conflict")

	w := startMiddleware(t, b.ServeHTTP, gateway.Rule{})
	to := func(host string) testResponse {
		req, _ := http.NewRequest("POST", w.server.URL+"/pay", nil)
		req.Host = host
		req.Header.Set("Idempotency-Key", "order-0002")
		req.Header.Set("X-User-Id", "alice")
		return w.doRequest(req)
	}
	w.assertStatus(to("shop-a.example"), 200, "")
	w.assertStatus(to("Shop-A.example"), 200, "")
	w.assertStatus(to("shop-b.example"), 422, "idempotency_key_conflict")
}

// Every key that clients send is accepted, and different keys stay different.
func TestKeys_AnyCharacters(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{})
	seven := idem.StoredKey("7", "")
	for _, key := range []string{"7", "12345", "dGhlIGtleQ+/==", "{0192f1a0-7b3c-4def-8123-456789abcdef}", seven, strings.Repeat("/", 255)} {
		first := gw.assertStatus(gw.postPayment(key, "X-User-Id: alice"), 200, "")
		gw.assertReplayed(first, gw.postPayment(key, "X-User-Id: alice"))
		gw.assertKeyStatus(t, idem.StoredKey(key, ""), "committed")
		b.assertPayments(t, "alice", key, 1)
	}
}

// A trade without a key belongs to its customer, and stays the same trade when the
// caller rule changes.
func TestCaller_Trades(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	rule := gateway.TradingWebhook()
	gw := b.startProxy(t, at, nil, rule)
	gw.withLock(func() { gw.frozenTime = time.Now() })
	send := func(user string) testResponse {
		return gw.post("/pay", "", tradeBody, "Authorization", "Bearer "+user+"-1")
	}
	gw.setPolicy(t, "default", `{"caller":"header:Authorization"}`)
	for _, user := range []string{"alice", "carol"} {
		gw.assertStatus(send(user), 200, "")
		gw.assertStatus(send(user), 409, "idempotency_duplicate")
	}
	gw.setPolicy(t, "default", `{"caller":"whoami:/me#/user/id"}`)
	for _, user := range []string{"alice", "carol"} {
		gw.assertStatus(send(user), 409, "idempotency_duplicate")
		b.assertPayments(t, user, "", 1)
	}
}

// If a guard cannot apply its namespace's caller rule, the error names only a remedy that would help.
func TestCaller_RefusalNamesWhatIsNeeded(t *testing.T) {
	t.Parallel()
	const middleware = "a middleware that has the caller function"
	none := gateway.Caller{Kind: gateway.CallerNone}
	for _, c := range []struct {
		name, former, now string
		guard             func(*testing.T) guardStarter
		own               gateway.Caller
		want              string
	}{
		{"function, and no rule", "", "function", proxyStarter, gateway.Caller{}, middleware},
		{"function, and another rule", "", "function", proxyStarter, none, middleware},
		{"a former function", "function", "none", proxyStarter, none, middleware},
		{"a header", "", "header:X-User-Id", proxyStarter, gateway.Caller{}, "--trusted-proxies"},
		{"whoami in a middleware", "", "whoami:/me#/id", middlewareStarter, gateway.Caller{}, "a gateway"},
		{"a rule that a flag can set", "", "whoami:/me#/id", proxyStarter, none, "--caller whoami:/me#/id"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var shop countingService
			tc := startCluster(t)
			if c.former != "" {
				gw, _ := middlewareStarter(t)(tc, shop.serveReceipt, gateway.Rule{Caller: callerFromWhoHeader})
				gw.assertStatus(gw.postPayment("order-0001", "Who: ann"), 200, "")
			}
			tc.setPolicy(t, "default", fmt.Sprintf(`{"caller":%q}`, c.now))

			gw, _ := c.guard(t)(tc, shop.serveReceipt, gateway.Rule{Caller: c.own})
			err := gw.guard.Check(t.Context())
			if policy, ok := errors.AsType[*gateway.PolicyError](err); !ok || !strings.HasPrefix(policy.Command, c.want) {
				t.Errorf("Check = %v, want a PolicyError with the remedy %q", err, c.want)
			}
		})
	}
}

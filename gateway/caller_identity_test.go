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

func callerOf(t testing.TB, text string) (c gateway.Caller) {
	t.Helper()
	if err := c.UnmarshalText([]byte(text)); err != nil {
		t.Fatal(err)
	}
	return c
}

// loopback is where the callers of a test come from.
var loopback = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}

// front puts a gateway in front of the bank.
func (b *bank) front(t testing.TB, at string, beside *front, rule gateway.Rule) *front {
	t.Helper()
	rule.Upstream, _ = url.Parse(at)
	var f *front
	if beside == nil {
		f = frontOf(t, rule)
	} else {
		f = beside.beside(rule)
	}
	f.serve(f.guard.Proxy())
	return f
}

func (f *front) pay(key, credential string) got {
	f.t.Helper()
	name, value, _ := strings.Cut(credential, ": ")
	return f.post("/pay", key, `{"amount":7}`, name, value)
}

// refused checks that a response is a refusal that shows nothing of an outcome.
func (f *front) refused(g got, status int, code string) {
	f.t.Helper()
	if f.is(g, status, code); strings.Contains(string(g.body), "receipt") {
		f.t.Errorf("the refusal shows the outcome: %s", g.body)
	}
}

// Without a caller rule, credentials decide who may see an outcome, on every
// gateway. They decide nothing else: a changed token does not execute a request again.
func TestCredentials_DecideWhoIsShown(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	one := b.front(t, at, nil, gateway.Rule{})
	two := b.front(t, at, one, gateway.Rule{})

	for i, c := range []struct{ owner, stranger string }{
		{"Authorization: Bearer alice-1", "Authorization: Bearer bob-1"},
		{"Authorization: Bearer alice-1", "Authorization: Bearer alice-2"}, // a refreshed token
		{"Authorization: Bearer alice-1", "X-Nothing: "},
		{"Authorization: Basic YWxpY2U6MQ==", "Authorization: Basic YWxpY2U6Mg=="},
		{"Cookie: session=alice-1; _ga=1", "Cookie: session=bob-1; _ga=1"},
		{"X-User-Id: alice", "X-Api-Key: bob"},
	} {
		key := fmt.Sprintf("order-%04d", i)
		first := one.is(one.pay(key, c.owner), 200, "")
		two.same(first, two.pay(key, c.owner))
		for _, f := range []*front{one, two} {
			g := f.pay(key, c.stranger)
			f.refused(g, 422, "idempotency_other_credentials")
			if !strings.Contains(string(g.body), `"retryable":false,"safeNewKey":false`) {
				t.Errorf("refusal of other credentials = %s, want retryable and safeNewKey both false", g.body)
			}
		}
		b.want(t, "alice", key, 1)
		b.want(t, "bob", key, 0)
	}

	// Other cookies come and go.
	first := one.is(one.pay("order-0100", "Cookie: session=alice-1; _ga=1"), 200, "")
	two.same(first, two.pay("order-0100", "Cookie: _ga=2; session=alice-1"))
}

// A response that refuses the caller releases the key, and any request may use
// it next.
func TestCredentials_RefusedOnesBlockNobody(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	f := b.front(t, at, nil, gateway.Rule{})
	f.is(f.pay("order-0001", "Authorization: Bearer alice-expired"), 401, "")
	f.want(t, "order-0001", "released")
	f.is(f.pay("order-0001", "Authorization: Bearer alice-2"), 200, "")
	b.want(t, "alice", "order-0001", 1)

	f.is(f.post("/pay", "order-0002", `{"amount":"a guess"}`), 401, "")
	f.is(f.pay("order-0002", "Authorization: Bearer alice-2"), 200, "")
	b.want(t, "alice", "order-0002", 1)
}

// The caller header is accepted only from trusted proxies, and each customer has keys
// of its own.
func TestCaller_Header(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	rule := gateway.Rule{Caller: callerOf(t, "header:x-user-id"), TrustedProxies: loopback}
	f := b.front(t, at, nil, rule)
	alice := f.is(f.pay("order-0001", "X-User-Id: alice"), 200, "")
	bob := f.is(f.pay("order-0001", "X-User-Id: bob"), 200, "")
	f.same(alice, f.pay("order-0001", "X-User-Id: alice"))
	f.same(bob, f.pay("order-0001", "X-User-Id: bob"))
	f.want(t, idem.StoredKey("order-0001", "alice"), "committed")
	for name, headers := range map[string][]string{
		"missing":                    {"X-User-Id", ""},
		"a variable without a value": {"X-User-Id", "(null)"},
		"named in Connection":        {"X-User-Id", "alice", "Connection", "X-User-Id"},
		"another spelling":           {"X-User-Id", "alice", "X_User_Id", "bob"},
	} {
		if g := f.post("/pay", "order-0002", "{}", headers...); g.status != 401 && g.status != 400 {
			t.Errorf("unusable caller header (%s): response = %d %s, want 400 or 401", name, g.status, g.body)
		}
	}
	rule.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	far := b.front(t, at, f, rule)
	far.refused(far.pay("order-0001", "X-User-Id: alice"), 401, "caller_unknown")
	b.want(t, "alice", "order-0001", 1)
	b.want(t, "bob", "order-0001", 1)
	b.want(t, "alice", "order-0002", 0)
}

// With whoami, a refreshed token belongs to the same customer. The service is
// asked once for each token, and every time for a cookie.
func TestCaller_Whoami(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	f := b.front(t, at, nil, gateway.Rule{Caller: callerOf(t, "whoami:/me#/user/id")})
	first := f.is(f.pay("order-0001", "Authorization: Bearer alice-1"), 200, "")
	f.same(first, f.pay("order-0001", "Authorization: Bearer alice-2"))
	f.same(first, f.pay("order-0001", "Authorization: Bearer alice-2"))
	if b.asked != 2 {
		t.Errorf("%d whoami requests for 2 bearer tokens, want one for each token", b.asked)
	}
	f.same(first, f.pay("order-0001", "Cookie: session=alice-3"))
	f.same(first, f.pay("order-0001", "Cookie: session=alice-3"))
	if b.asked != 4 {
		t.Errorf("%d whoami requests for 2 requests with a cookie, want 2: cookies must not be cached", b.asked-2)
	}
	f.is(f.pay("order-0001", "Authorization: Bearer bob-1"), 200, "")
	f.refused(f.pay("order-0001", "Authorization: Bearer alice-expired"), 401, "caller_unknown")
	f.refused(f.pay("order-0001", "X-Nothing: alice"), 401, "caller_unknown")
	b.want(t, "alice", "order-0001", 1)
	b.want(t, "bob", "order-0001", 1)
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
			x := &exchange{effects: map[string]int{}}
			upstream := newQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/me" {
					answer(w, r)
					return
				}
				x.did("order-0001")
			})

			f := new(bank).front(t, upstream, nil, gateway.Rule{Caller: callerOf(t, "whoami:/me#/id")})
			f.guard.ExpectTimeout(gateway.OfWhoami)
			if g := f.pay("order-0001", "Authorization: Bearer alice-1"); g.status != 401 && g.status != 503 {
				t.Errorf("payment after a failed whoami: response = %d %s, want 401 or 503", g.status, g.body)
			}
			// The only decision was the one about the namespace's caller rule.
			if n := x.count("order-0001"); n != 0 || f.index() != 1 {
				t.Errorf("after a failed whoami: %d runs and %d log entries, want no run and 1 entry (no claim)",
					n, f.index())
			}
		})
	}
}

// The middleware calls a function, and signed-in users have keys of their own.
func TestCaller_Function(t *testing.T) {
	t.Parallel()
	b := &bank{paid: map[string]int{}}
	f := newWrapped(t, b.ServeHTTP, gateway.Rule{Caller: gateway.CallerFunc(func(r *http.Request) (string, error) {
		if r.Header.Get("X-User-Id") == "mallory" {
			return "", errors.New("not signed in")
		}
		return userOf(r)
	})})
	alice := f.is(f.pay("order-0001", "Cookie: session=alice-1"), 200, "")
	bob := f.is(f.pay("order-0001", "Cookie: session=bob-1"), 200, "")
	f.same(alice, f.pay("order-0001", "Cookie: session=alice-2"))
	f.same(bob, f.pay("order-0001", "Cookie: session=bob-2"))
	f.refused(f.pay("order-0001", "X-Nothing: "), 401, "caller_unknown")
	f.refused(f.pay("order-0001", "X-User-Id: mallory"), 401, "caller_unknown")
	b.want(t, "alice", "order-0001", 1)
}

// A namespace has one caller rule. The first gateway stores it there, gateways
// without a rule use it, and one with a different rule is refused.
func TestCaller_OneRuleANamespace(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	one := b.front(t, at, nil, gateway.Rule{Caller: callerOf(t, "whoami:/me#/user/id")})
	if err := one.guard.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	two := b.front(t, at, one, gateway.Rule{})
	first := one.is(one.pay("order-0001", "Authorization: Bearer alice-1"), 200, "")
	two.same(first, two.pay("order-0001", "Authorization: Bearer alice-2"))
	two.is(two.pay("order-0001", "Authorization: Bearer bob-1"), 200, "")

	three := b.front(t, at, one, gateway.Rule{Caller: callerOf(t, "none")})
	var policy *gateway.PolicyError
	if err := three.guard.Check(t.Context()); !errors.As(err, &policy) || !strings.Contains(err.Error(), "whoami:/me#/user/id") {
		t.Errorf("Check with another caller rule than the namespace's = %v, want a PolicyError that names the latter",
			err)
	}
	three.refused(three.pay("order-0001", "Authorization: Bearer alice-1"), 503, "idempotency_unavailable")
	b.want(t, "alice", "order-0001", 1)
}

// After the rule has changed, the same key of the same customer is found under
// its former name, and its outcome is shown to the same callers as before.
func TestCaller_ChangedRuleRunsNothingTwice(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	f := b.front(t, at, nil, gateway.Rule{TrustedProxies: loopback})
	const alice, bob = "Authorization: Bearer alice-1", "Authorization: Bearer bob-1"
	pay := func(key, credential string) got {
		f.t.Helper()
		name, value, _ := strings.Cut(credential, ": ")
		user, _, _ := strings.Cut(strings.TrimPrefix(value, "Bearer "), "-")
		return f.post("/pay", key, "{}", name, value, "X-User-Id", user)
	}

	receipts := map[string]got{}
	for i, rule := range []string{"", "header:X-User-Id", "whoami:/me#/user/id", "none", ""} {
		if i > 0 {
			f.policy(t, "default", fmt.Sprintf(`{"caller":%q}`, rule))
		}
		for key, first := range receipts {
			f.same(first, pay(key, alice))
			if g := pay(key, bob); strings.Contains(string(g.body), "alice") {
				t.Errorf("%s was recorded before the caller rule %q: bob gets alice's response %s", key, rule, g.body)
			}
		}
		if rule == "none" { // otherwise everybody could see every outcome from here on
			break
		}
		key := fmt.Sprintf("order-%04d", i)
		receipts[key] = f.is(pay(key, alice), 200, "")
	}

	for key := range receipts {
		b.want(t, "alice", key, 1)
	}
}

// The creation time of a key is known although its stored name does not show
// it.
func TestCaller_KeyBorn(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	f := b.front(t, at, nil, gateway.Rule{Caller: callerOf(t, "whoami:/me#/user/id")})
	// A key that was created a month from now is refused.
	ms := time.Now().AddDate(0, 1, 0).UnixMilli()
	born := fmt.Sprintf("%08x-%04x", ms>>16, ms&0xffff)
	f.is(f.pay(born+"-7000-8000-000000000001", "Authorization: Bearer alice-1"), 400, "idempotency_key_invalid")
	f.is(f.pay(born+"-4000-8000-000000000001", "Authorization: Bearer alice-1"), 200, "")
}

// A request for another account is a different request. So is one for another
// host, if the service sees the host.
func TestAccounts(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	f := b.front(t, at, nil, gateway.Rule{})
	f.is(f.post("/pay", "order-0001", "{}", "X-User-Id", "alice", "Stripe-Account", "acct_1"), 200, "")
	f.is(f.post("/pay", "order-0001", "{}", "X-User-Id", "alice", "Stripe-Account", "acct_2"), 422, "idempotency_key_conflict")
	f.is(f.post("/pay", "order-0001", "{}", "X-User-Id", "alice"), 422, "idempotency_key_conflict")

	w := newWrapped(t, b.ServeHTTP, gateway.Rule{})
	to := func(host string) got {
		req, _ := http.NewRequest("POST", w.server.URL+"/pay", nil)
		req.Host = host
		req.Header.Set("Idempotency-Key", "order-0002")
		req.Header.Set("X-User-Id", "alice")
		return w.do(req)
	}
	w.is(to("shop-a.example"), 200, "")
	w.is(to("Shop-A.example"), 200, "")
	w.is(to("shop-b.example"), 422, "idempotency_key_conflict")
}

// Every key that clients send is accepted, and different keys stay different.
func TestKeys_AnyCharacters(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	f := b.front(t, at, nil, gateway.Rule{})
	seven := idem.StoredKey("7", "")
	for _, key := range []string{"7", "12345", "dGhlIGtleQ+/==", "{0192f1a0-7b3c-4def-8123-456789abcdef}", seven, strings.Repeat("/", 255)} {
		first := f.is(f.pay(key, "X-User-Id: alice"), 200, "")
		f.same(first, f.pay(key, "X-User-Id: alice"))
		f.want(t, idem.StoredKey(key, ""), "committed")
		b.want(t, "alice", key, 1)
	}
}

// A trade without a key belongs to its customer, and stays the same trade when the
// caller rule changes.
func TestCaller_Trades(t *testing.T) {
	t.Parallel()
	b, at := newBank(t)
	rule := gateway.TradingWebhook()
	f := b.front(t, at, nil, rule)
	f.set(func() { f.at = time.Now() })
	send := func(user string) got {
		return f.post("/pay", "", trade, "Authorization", "Bearer "+user+"-1")
	}
	f.policy(t, "default", `{"caller":"header:Authorization"}`)
	for _, user := range []string{"alice", "carol"} {
		f.is(send(user), 200, "")
		f.is(send(user), 409, "idempotency_duplicate")
	}
	f.policy(t, "default", `{"caller":"whoami:/me#/user/id"}`)
	for _, user := range []string{"alice", "carol"} {
		f.is(send(user), 409, "idempotency_duplicate")
		b.want(t, user, "", 1)
	}
}

// If a guard cannot apply its namespace's caller rule, the error names only a remedy that would help.
func TestCaller_RefusalNamesWhatIsNeeded(t *testing.T) {
	t.Parallel()
	const middleware = "a middleware that has the caller function"
	none := gateway.Caller{Kind: gateway.CallerNone}
	for _, c := range []struct {
		name, former, now string
		guard             func(*testing.T) guarding
		own               gateway.Caller
		want              string
	}{
		{"function, and no rule", "", "function", asProxy, gateway.Caller{}, middleware},
		{"function, and another rule", "", "function", asProxy, none, middleware},
		{"a former function", "function", "none", asProxy, none, middleware},
		{"a header", "", "header:X-User-Id", asProxy, gateway.Caller{}, "--trusted-proxies"},
		{"whoami in a middleware", "", "whoami:/me#/id", asMiddleware, gateway.Caller{}, "a gateway"},
		{"a rule that a flag can set", "", "whoami:/me#/id", asProxy, none, "--caller whoami:/me#/id"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var shop till
			n := newCluster(t)
			if c.former != "" {
				f, _ := asMiddleware(t)(n, shop.ring, gateway.Rule{Caller: byWho})
				f.is(f.pay("order-0001", "Who: ann"), 200, "")
			}
			n.policy(t, "default", fmt.Sprintf(`{"caller":%q}`, c.now))

			f, _ := c.guard(t)(n, shop.ring, gateway.Rule{Caller: c.own})
			err := f.guard.Check(t.Context())
			if policy, ok := errors.AsType[*gateway.PolicyError](err); !ok || !strings.HasPrefix(policy.Command, c.want) {
				t.Errorf("Check = %v, want a PolicyError with the remedy %q", err, c.want)
			}
		})
	}
}

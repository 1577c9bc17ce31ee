package gateway_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/gateway"
)

// A namespace has one caller rule. The first gateway stores it there, gateways
// without a rule use it, and one with a different rule is refused.
func TestCaller_GatewaysOfANamespaceShareOneRule(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	one := b.startProxy(t, at, nil, gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/user/id")})
	if err := one.guard.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	two := b.startProxy(t, at, one, gateway.Rule{})
	first := one.assertStatusAndCode(one.postPayment("order-0001", "Authorization: Bearer alice-1"), 200, "")
	two.assertReplayed(first, two.postPayment("order-0001", "Authorization: Bearer alice-2"))
	two.assertStatusAndCode(two.postPayment("order-0001", "Authorization: Bearer bob-1"), 200, "")

	three := b.startProxy(t, at, one, gateway.Rule{Caller: parseCallerRule(t, "none")})
	var policy *gateway.PolicyError
	if err := three.guard.Check(t.Context()); !errors.As(err, &policy) || !strings.Contains(err.Error(), "whoami:/me#/user/id") {
		t.Errorf("Check with another caller rule than the namespace's = %v, want a PolicyError that names the latter",
			err)
	}
	three.assertRefusedWithoutLeak(three.postPayment("order-0001", "Authorization: Bearer alice-1"), 503, "idempotency_unavailable")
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
		receipts[key] = gw.assertStatusAndCode(pay(key, alice), 200, "")
	}

	for key := range receipts {
		b.assertPayments(t, "alice", key, 1)
	}
}

// A trade without a key belongs to its customer, and stays the same trade when the
// caller rule changes.
func TestCaller_KeylessTradeStaysADuplicateAfterARuleChange(t *testing.T) {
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
		gw.assertStatusAndCode(send(user), 200, "")
		gw.assertStatusAndCode(send(user), 409, "idempotency_duplicate")
	}
	gw.setPolicy(t, "default", `{"caller":"whoami:/me#/user/id"}`)
	for _, user := range []string{"alice", "carol"} {
		gw.assertStatusAndCode(send(user), 409, "idempotency_duplicate")
		b.assertPayments(t, user, "", 1)
	}
}

// If a guard cannot apply its namespace's caller rule, the error names only a remedy that would help.
func TestCaller_RuleMismatchErrorNamesTheRemedy(t *testing.T) {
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
				gw.assertStatusAndCode(gw.postPayment("order-0001", "Who: ann"), 200, "")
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

func TestMiddleware_SetsCallerRuleOnlyInAnUnusedNamespace(t *testing.T) {
	t.Parallel()
	for _, by := range []gateway.Caller{callerFromWhoHeader, {Kind: gateway.CallerNone}} {
		var shop countingService
		tc := startCluster(t)
		proxy, _ := proxyStarter(t)(tc, shop.serveReceipt, gateway.Rule{})
		first := proxy.postPayment("order-0001", "Authorization: ann")
		gw, log := middlewareStarter(t)(tc, shop.serveReceipt, gateway.Rule{Caller: by})
		gw.assertReplayed(first, gw.post("/pay", "order-0001", `{"amount":7}`, "Authorization", "ann", "Who", "ann"))
		own := gw.postPayment("order-0002", "Who: ann")
		if by.Func != nil {
			gw.assertRefusedWithoutLeak(gw.postPayment("order-0002", "Who: bob"), 422, "idempotency_other_credentials")
		}
		gw.assertStatusAndCode(proxy.postPayment("order-0003", "Authorization: ann"), 200, "")
		gw.assertRefusedWithoutLeak(proxy.postPayment("order-0003", "Authorization: bob"), 422, "idempotency_other_credentials")
		log.assertTimesLogged(t, 1, "onced ns set default --caller "+by.Kind)
		tc.setPolicy(t, "default", `{"caller":"`+by.Kind+`"}`)
		gw.assertReplayed(own, gw.postPayment("order-0002", "Who: ann"))
		shop.assertRuns(t, 3)

		fresh, _ := middlewareStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{Caller: by})
		fresh.postPayment("order-0001", "Who: ann")
		if ns, err := fresh.newClient(t).GetNamespace(t.Context()); err != nil || ns.Policy.Caller == nil || *ns.Policy.Caller != by.Kind {
			t.Errorf("unused namespace after the middleware's first request = %+v, %v; want the caller rule %s",
				ns, err, by.Kind)
		}
	}
}

func TestCallerRule_IsStoredOnceByConcurrentRequests(t *testing.T) {
	t.Parallel()
	for name, rule := range map[string]gateway.Rule{"middleware": {}, "gateway": {Upstream: parseURLOrFail(t, "http://127.0.0.1:1")}} {
		synctest.Test(t, func(t *testing.T) {
			var shop countingService
			rule.Caller = gateway.Caller{Kind: gateway.CallerNone}
			g := newGuardWithBlockingCluster(t, rule, name == "gateway", shop.serveReceipt, func(r *http.Request) bool { return r.Method == "PUT" })
			for i := range 20 {
				g.startPost(fmt.Sprintf("order-%04d", i), "{}")
			}
			close(g.resume)
			g.callers.Wait()
			shop.assertRuns(t, 20)
			if g.blockedCalls.Load() != 1 {
				t.Errorf("%s: 20 concurrent requests sent the caller rule to the cluster %d times, want once",
					name, g.blockedCalls.Load())
			}
		})
	}
}

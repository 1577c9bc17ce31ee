package gateway_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Two customers use the same keys through two gateways, in thousands of mixed calls.
// Neither gets a byte of the other's responses. Each order is placed exactly once,
// whichever token the customer uses to ask again.
func TestCustomers_WithTheSameKeysGetOnlyTheirOwnResponses(t *testing.T) {
	t.Parallel()
	calls, keys := nodetest.ShortOrLong(250, 2500), nodetest.ShortOrLong(10, 100)
	tokens := func(user string, n int) string { return fmt.Sprintf("Authorization: Bearer %s-%d", user, n) }
	for name, c := range map[string]struct {
		rule   gateway.Rule
		wrap   bool
		show   func(user string, n int) string // the n-th credential of a user
		shared bool                            // there is one order per key, and it belongs to the first customer
	}{
		"header": {
			rule: gateway.Rule{Caller: parseCallerRule(t, "header:X-User-Id"), TrustedProxies: loopbackNetworks},
			show: func(user string, _ int) string { return "X-User-Id: " + user },
		},
		"whoami":   {rule: gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/user/id")}, show: tokens},
		"function": {wrap: true, show: func(user string, n int) string { return fmt.Sprintf("Cookie: session=%s-%d", user, n) }},
		"credentials": {
			show:   func(user string, _ int) string { return tokens(user, 0) },
			shared: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, at := startBankService(t)
			var gates [2]*testGateway
			for i := range gates {
				if !c.wrap {
					gates[i] = b.startProxy(t, at, gates[0], c.rule)
					continue
				}
				c.rule.Caller = gateway.CallerFunc(authenticatedUser)
				if i == 0 {
					gates[i] = startMiddleware(t, b.ServeHTTP, c.rule)
				} else {
					gates[i] = gates[0].newGatewayOnSameCluster(c.rule)
					gates[i].startServerAndClient(gates[i].guard.Middleware(b))
				}
			}

			var wg sync.WaitGroup
			for worker := range 10 {
				random := rand.New(rand.NewPCG(1, uint64(worker)))
				wg.Go(func() {
					for n := range calls / 10 {
						user, other := "alice", "bob"
						if random.IntN(2) == 0 {
							user, other = other, user
						}
						key := fmt.Sprint(random.IntN(keys))
						resp := gates[random.IntN(2)].postPayment(key, c.show(user, n))
						if strings.Contains(string(resp.body), other) {
							t.Errorf("%s got the response of %s: %s", user, other, resp.body)
						}
						own := resp.status == 200 && string(resp.body) == fmt.Sprintf(`{"receipt":"of %s, for %s"}`, user, key)
						taken := c.shared && resp.code == "idempotency_other_credentials"
						if !own && !taken && resp.code != "idempotency_in_flight" {
							t.Errorf("%s with the key %s: %d %s (%v), want the own receipt, or a refusal of a key in use",
								user, key, resp.status, resp.body, resp.err)
						}
					}
				})
			}
			wg.Wait()

			for n := range keys {
				key := fmt.Sprint(n)
				a, o := gates[0].postPayment(key, c.show("alice", 1)), gates[1].postPayment(key, c.show("bob", 2))
				b.mu.Lock()
				alice, bob := b.payments["alice "+key], b.payments["bob "+key]
				b.mu.Unlock()
				if c.shared && (alice+bob != 1 || a.status+o.status != 200+422) || !c.shared && (alice != 1 || bob != 1 ||
					a.status != 200 || o.status != 200) {
					t.Errorf("key %s: alice paid %d times (status %d) and bob %d times (status %d); "+
						"want one payment and a 200 each, or with shared keys one payment in all and one 422",
						key, alice, a.status, bob, o.status)
				}
			}
		})
	}
}

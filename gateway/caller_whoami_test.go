package gateway_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/onced/onced/gateway"
)

// With whoami, a refreshed token belongs to the same customer. The service is
// asked once for each token, and every time for a cookie.
func TestCaller_WhoamiIdentifiesACustomerAcrossTokens(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/user/id")})
	first := gw.assertStatusAndCode(gw.postPayment("order-0001", "Authorization: Bearer alice-1"), 200, "")
	gw.assertReplayed(first, gw.postPayment("order-0001", "Authorization: Bearer alice-2"))
	gw.assertReplayed(first, gw.postPayment("order-0001", "Authorization: Bearer alice-2"))
	if b.whoamiRequests != 2 {
		t.Errorf("%d whoami requests for 2 bearer tokens, want one for each token", b.whoamiRequests)
	}
	gw.assertReplayed(first, gw.postPayment("order-0001", "Cookie: session=alice-3"))
	gw.assertReplayed(first, gw.postPayment("order-0001", "Cookie: session=alice-3"))
	if b.whoamiRequests != 4 {
		t.Errorf("%d whoami requests for 2 requests with a cookie, want 2: cookies must not be cached",
			b.whoamiRequests-2)
	}
	gw.assertStatusAndCode(gw.postPayment("order-0001", "Authorization: Bearer bob-1"), 200, "")
	gw.assertRefusedWithoutLeak(gw.postPayment("order-0001", "Authorization: Bearer alice-expired"), 401, "")
	gw.assertRefusedWithoutLeak(gw.postPayment("order-0001", "X-Nothing: alice"), 401, "caller_unknown")
	b.assertPayments(t, "alice", "order-0001", 1)
	b.assertPayments(t, "bob", "order-0001", 1)
}

// If the caller cannot be identified, nothing is claimed.
func TestCaller_FailedWhoamiClaimsNothing(t *testing.T) {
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

			gw := new(bankService).startProxy(t, upstream, nil,
				gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/id")})
			gw.guard.ExpectTimeout(gateway.SetRealWhoamiTimeout)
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

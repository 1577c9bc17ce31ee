package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
)

func TestSentKey_IsStoredUnlessDisabledOrCallerIsASecret(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for _, c := range []struct {
			key, header string
			keep        *bool
			shown       bool
		}{
			{"order-0001", "", nil, false},
			{"order 7/é", "", nil, true},
			{"order 7/é", "", new(false), false},
			{strings.Repeat("é", 255), "", nil, true},
			{"order-0001", "X-User-Id", nil, true},
			{"order-0001", "X-Auth-Request-User", nil, true},
			{"order-0001", "X-User-Id", new(false), false},
			{"order-0001", "Authorization", nil, false},
			{"order-0001", "X-Shop-Api-Token", nil, false},
			{"order-0001", "X-Shop-Auth", nil, false},
			{"order-0001", "X-Api-Key", new(true), true},
		} {
			var shop countingService
			tc, headers, caller := startCluster(t), []string{"Status", "500"}, ""
			if c.header != "" {
				caller, headers = "customer-4711", append(headers, c.header, "customer-4711")
				tc.setPolicy(t, "default", `{"caller":"header:`+c.header+`"}`)
			}
			gw, log := guard(tc, shop.serveRequestedStatus,
				gateway.Rule{TrustedProxies: loopbackNetworks, KeepSentKey: c.keep})

			gw.assertStatusAndCode(gw.post("/pay", c.key, "{}", headers...), 500, "")
			rec := gw.waitForDoubtReason(idem.StoredKey(c.key, caller))
			if want := map[bool]string{true: c.key}[c.shown]; rec.SentKey != want || strings.Contains(fmt.Sprint(rec), "customer") {
				t.Errorf("%q by %q: want the sent key %q, and no caller: %+v", c.key, c.header, want, rec)
			}
			log.assertTimesLogged(t, 0, c.key)

			again := gw.assertStatusAndCode(gw.post("/pay", c.key, "{}", headers...), 409, "idempotency_uncertain")
			if strings.Contains(string(again.body), "sentKey") {
				t.Errorf("the refusal shows sentKey to the caller: %s", again.body)
			}
		}
	})
}

func TestSentKey_IsOmittedIfCallerFunctionReturnsASecret(t *testing.T) {
	t.Parallel()
	var shop countingService
	rule := gateway.Rule{Caller: gateway.CallerFunc(func(*http.Request) (string, error) { return "4711", nil })}
	gw, _ := middlewareStarter(t)(startCluster(t), shop.serveRequestedStatus, rule)
	for i, c := range []struct {
		header, value string
		shown         bool
	}{
		{"X-User-Id", "4711", true},
		{"Authorization", "Bearer a4711", true},
		{"Cookie", "user=4711", true},
		{"Authorization", "Bearer 4711", false},
		{"X-Api-Key", "4711", false},
		{"Cookie", "theme=dark; session=4711", false},
	} {
		key := fmt.Sprintf("order-%04d", i)
		gw.assertStatusAndCode(gw.post("/pay", key, "{}", "Status", "500", c.header, c.value), 500, "")
		if got := gw.waitForDoubtReason(idem.StoredKey(key, "4711")).SentKey; (got == key) != c.shown {
			t.Errorf("with %s: %s, the record's sent key = %q, want it stored: %t", c.header, c.value, got, c.shown)
		}
	}
}

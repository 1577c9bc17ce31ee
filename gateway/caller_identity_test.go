package gateway_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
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

// The caller header is accepted only from trusted proxies, and each customer has keys
// of its own.
func TestCaller_HeaderFromATrustedProxySeparatesKeys(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	rule := gateway.Rule{Caller: parseCallerRule(t, "header:x-user-id"), TrustedProxies: loopbackNetworks}
	gw := b.startProxy(t, at, nil, rule)
	alice := gw.assertStatusAndCode(gw.postPayment("order-0001", "X-User-Id: alice"), 200, "")
	bob := gw.assertStatusAndCode(gw.postPayment("order-0001", "X-User-Id: bob"), 200, "")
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
	untrusting.assertRefusedWithoutLeak(untrusting.postPayment("order-0001", "X-User-Id: alice"), 401, "caller_unknown")
	b.assertPayments(t, "alice", "order-0001", 1)
	b.assertPayments(t, "bob", "order-0001", 1)
	b.assertPayments(t, "alice", "order-0002", 0)
}

// The middleware calls a function, and signed-in users have keys of their own.
func TestCaller_FunctionGivesEachUserSeparateKeys(t *testing.T) {
	t.Parallel()
	b := &bankService{payments: map[string]int{}}
	gw := startMiddleware(t, b.ServeHTTP, gateway.Rule{Caller: gateway.CallerFunc(func(r *http.Request) (string, error) {
		if r.Header.Get("X-User-Id") == "mallory" {
			return "", errors.New("not signed in")
		}
		return authenticatedUser(r)
	})})
	alice := gw.assertStatusAndCode(gw.postPayment("order-0001", "Cookie: session=alice-1"), 200, "")
	bob := gw.assertStatusAndCode(gw.postPayment("order-0001", "Cookie: session=bob-1"), 200, "")
	gw.assertReplayed(alice, gw.postPayment("order-0001", "Cookie: session=alice-2"))
	gw.assertReplayed(bob, gw.postPayment("order-0001", "Cookie: session=bob-2"))
	gw.assertRefusedWithoutLeak(gw.postPayment("order-0001", "X-Nothing: "), 401, "caller_unknown")
	gw.assertRefusedWithoutLeak(gw.postPayment("order-0001", "X-User-Id: mallory"), 401, "caller_unknown")
	b.assertPayments(t, "alice", "order-0001", 1)
}

// The creation time of a key is known although its stored name does not show
// it.
func TestCaller_FutureUUIDv7KeyIsRefused(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{Caller: parseCallerRule(t, "whoami:/me#/user/id")})
	// A key that was created a month from now is refused.
	ms := time.Now().AddDate(0, 1, 0).UnixMilli()
	born := fmt.Sprintf("%08x-%04x", ms>>16, ms&0xffff)
	gw.assertStatusAndCode(gw.postPayment(born+"-7000-8000-000000000001", "Authorization: Bearer alice-1"),
		400, "idempotency_key_invalid")
	gw.assertStatusAndCode(gw.postPayment(born+"-4000-8000-000000000001", "Authorization: Bearer alice-1"), 200, "")
}

var callerFromWhoHeader = gateway.CallerFunc(func(r *http.Request) (string, error) { return r.Header.Get("Who"), nil })

func TestCaller_StringifiedObjectIsRefusedAsIdentity(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := middlewareStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{Caller: callerFromWhoHeader})
	for _, who := range []string{"<nil>", "0xc000012340", "&{7 0x2f4a1c012348}", "[object Object]", "<shop.User object at 0x7f01>", "AnonymousUser"} {
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", "Who", who), 401, "caller_unknown")
	}
	for _, who := range []string{"7", "{7 ann}", "0x52908400098527886e0f7030069857d2e4169ee0", "object"} {
		gw.assertStatusAndCode(gw.post("/pay", "order-0001", "", "Who", who), 200, "")
	}
	shop.assertRuns(t, 4)
	log.assertTimesLogged(t, 1, "never changes")
}

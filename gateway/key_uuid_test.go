package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// numberedUUID returns a UUID in lower case, of a version that is not random.
func numberedUUID(n int) string { return fmt.Sprintf("abcdef09-0000-1000-8000-%012d", n) }

func TestUUIDKey_OtherCaseIsReplayedOnlyToItsCaller(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		byUser := gateway.Caller{Kind: gateway.CallerHeader, Name: "X-User-Id"}
		for name, rule := range map[string]gateway.Rule{
			"credentials": {},
			"key-mode":    {KeyMode: "/mode"},
			"caller rule": {Caller: byUser, TrustedProxies: loopbackNetworks, KeyMode: "/mode"},
		} {
			var shop countingService
			gw, _ := guard(startCluster(t), shop.serveReceipt, rule)
			pay := func(key, user string) testResponse { return gw.post("/pay", key, "{}", "X-User-Id", user) }
			mixed := func(key string) string { return "A" + key[1:] }
			for i, spell := range [][2]func(string) string{
				{strings.ToUpper, strings.ToLower}, {strings.ToLower, strings.ToUpper}, {strings.ToUpper, mixed}, {strings.ToLower, mixed},
			} {
				first, second := spell[0](numberedUUID(i)), spell[1](numberedUUID(i))
				gw.assertReplayed(gw.assertStatusAndCode(pay(first, "alice"), 200, ""), pay(second, "alice"))
				if resp := pay(second, "bob"); resp.header.Get("Idempotent-Replayed") == "true" {
					t.Errorf("%s: bob gets alice's response with the key %s", name, second)
				}
				if name == "credentials" {
					gw.assertKeyStatus(t, first, "committed")
					gw.assertKeyStatus(t, second, "")
				}
			}
		}
	})
}

func TestUUIDKey_OtherKeysKeepTheirCase(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw := startMiddleware(t, shop.serveReceipt, gateway.Rule{})
	id := numberedUUID(1)
	keys := []string{"order:" + id, "{" + id + "}", id + "0", id[1:], strings.ReplaceAll(id, "-", ""), strings.ReplaceAll(id, "-", "0")}
	for _, notHex := range "/:@`g{-" {
		keys = append(keys, id[:35]+string(notHex))
	}
	for _, dash := range []int{8, 13, 18, 23} {
		keys = append(keys, id[:dash]+"0"+id[dash+1:])
	}
	for _, key := range keys {
		lower, upper := key, strings.ToUpper(key)
		gw.post("/pay", lower, "")
		if resp := gw.post("/pay", upper, ""); resp.status != 200 || resp.header.Get("Idempotent-Replayed") == "true" {
			t.Errorf("the key %s is taken for %s: %d %s", upper, lower, resp.status, resp.body)
		}
	}
}

func TestUUIDKey_RunsOnceFromEverySource(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 250)
	for _, c := range []struct {
		source, operation string
		replays           bool
	}{
		{"path:id", "pay", true},
		{"path:id", "", false},
		{"query:id", "", false},
		{"body:/id", "", false},
		{"join:text:order + body:/id", "", false},
		{"join:text:" + long + " + header:Order", "", true},
		{"join:header:Shop + header:Order", "", true},
	} {
		var shop countingService
		var source gateway.KeySource
		if err := source.UnmarshalText([]byte(c.source)); err != nil {
			t.Fatal(err)
		}
		gw := startMiddleware(t, shop.serveReceipt, gateway.Rule{Path: "/{id}", Keys: []gateway.KeySource{source}, Operation: c.operation})
		pay := func(shopID, order string) testResponse {
			idIn := func(kind string) string {
				if strings.Contains(c.source, kind+":") {
					return order
				}
				return "none"
			}
			return gw.post("/"+idIn("path")+"?id="+idIn("query"), "", `{"id":"`+idIn("body")+`"}`,
				"Shop", shopID, "Order", order, "Authorization", "Bearer alice")
		}

		spell := [2]func(string) string{strings.ToLower, strings.ToUpper}
		for n := range 8 { // each spelling of the shop, then each of both in the retry
			shopID, order := numberedUUID(100), numberedUUID(n)
			first := gw.assertStatusAndCode(pay(spell[n&1](shopID), spell[n>>1&1](order)), 200, "")
			again := pay(spell[n>>2](shopID), spell[1-n>>1&1](order))
			if c.replays {
				gw.assertReplayed(first, again)
			} else {
				gw.assertStatusAndCode(again, 422, "idempotency_key_conflict")
			}
		}
		shop.assertRuns(t, 8)
	}
}

func TestUUIDKey_FormerCallerRulesComeFirst(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw := startMiddleware(t, shop.serveReceipt, gateway.Rule{TrustedProxies: loopbackNetworks})
	pay := func(key string) testResponse {
		return gw.post("/pay", key, "", "Authorization", "Bearer alice", "A", "1", "B", "2", "C", "3", "D", "4")
	}

	upper := func(n int) string { return strings.ToUpper(numberedUUID(n)) }
	receipts := []testResponse{pay(upper(0))}
	for i, header := range []string{"A", "B", "C", "D"} {
		gw.setPolicy(t, "default", `{"caller":"header:`+header+`"}`)
		receipts = append(receipts, gw.assertStatusAndCode(pay(upper(i+1)), 200, ""))
		for n, first := range receipts {
			gw.assertReplayed(first, pay(upper(n)))
			if i == 0 || i < 3 && n == i+1 { // the places that are left go to the current rule first
				gw.assertReplayed(first, pay(numberedUUID(n)))
			}
		}
	}
	shop.assertRuns(t, 5)
}

func TestUUIDKey_OtherCaseRedrivesWithTheSameEffectID(t *testing.T) {
	t.Parallel()
	seen := make(chan [2]string, 3)
	gw, _ := proxyStarter(t)(startCluster(t), effectIDRecordingHandler(seen), gateway.Rule{Path: "/pay", RedriveFor: time.Hour})
	lower, upper := numberedUUID(1), strings.ToUpper(numberedUUID(1))
	gw.assertStatusAndCode(gw.post("/pay", upper, "", "Status", "500", "Authorization", "alice"), 500, "")
	gw.withLock(func() { gw.clockOffset += 2 * time.Second })

	gw.assertStatusAndCode(gw.post("/pay", lower, "", "Status", "201", "Authorization", "bob"), 409, "idempotency_uncertain")
	redriven := gw.assertStatusAndCode(gw.post("/pay", lower, "", "Status", "201", "Authorization", "alice"), 201, "")
	if a, b := nodetest.Receive(t, seen), nodetest.Receive(t, seen); a != b {
		t.Errorf("attempt and redrive have the effect ids %q and %q, want the same", a, b)
	}
	gw.assertKeyStatus(t, upper, "committed")
	for _, key := range []string{lower, upper} {
		gw.assertReplayed(redriven, gw.post("/pay", key, "", "Authorization", "alice"))
	}
}

func TestUUIDKey_OtherCaseFindsARecordOfAnOlderRelease(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{})
	// Like 0.9.0, it compares only the session.
	older, _ := proxyStarter(t)(gw.asOlderRelease(), shop.serveReceipt,
		gateway.Rule{Credentials: []gateway.Credential{{Kind: "cookie", Name: "session"}}})

	first := older.assertStatusAndCode(older.post("/pay", numberedUUID(1), "", "Cookie", "session=alice; theme=dark"), 200, "")
	upper := strings.ToUpper(numberedUUID(1))
	gw.assertReplayed(first, gw.post("/pay", upper, "", "Cookie", "session=alice; theme=dark"))
	gw.assertRefusedWithoutLeak(gw.post("/pay", upper, "", "Cookie", "session=bob; theme=dark"), 422, "idempotency_other_credentials")
}

func TestUUIDKey_InnerGuardKnowsTheOuterClaimInTheOtherCase(t *testing.T) {
	t.Parallel()
	var shop countingService
	tc := startCluster(t)
	inner, _ := tc.upgradeAndNewGatewayWithLog(t, gateway.Rule{OnDuplicate: gateway.Wait, Wait: time.Hour})
	gw, _ := middlewareStarter(t)(tc, func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Idempotency-Key", strings.ToUpper(r.Header.Get("Idempotency-Key")))
		inner.guard.Middleware(http.HandlerFunc(shop.serveReceipt)).ServeHTTP(w, r)
	}, gateway.Rule{})

	gw.post("/pay", numberedUUID(1), "")
	gw.assertKeyStatus(t, numberedUUID(1), "released")
	shop.assertRuns(t, 0)
}

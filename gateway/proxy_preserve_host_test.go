package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestPreserveHost_TogglingItRunsNothingTwice(t *testing.T) {
	t.Parallel()
	var shop countingService
	tc := startCluster(t)
	replacing, _ := proxyStarter(t)(tc, shop.serveReceipt, gateway.Rule{})
	preserving, _ := proxyStarter(t)(tc, shop.serveReceipt, gateway.Rule{PreserveHost: true})
	pay := func(gw *testGateway, host, key string) testResponse { return gw.postToHost(host, "/pay", key) }
	for i, pair := range [][2]*testGateway{{replacing, preserving}, {preserving, replacing}} {
		before, after := pair[0], pair[1]
		byName, byAddress := fmt.Sprintf("name-%04d", i), fmt.Sprintf("address-%04d", i)
		before.assertStatusAndCode(pay(before, "shop.example", byName), 200, "")
		after.assertStatusAndCode(pay(after, "shop.example", byName), 422, "idempotency_key_conflict")
		after.assertReplayed(pay(before, "127.0.0.1", byAddress), pay(after, "127.0.0.1", byAddress))
	}
	shop.assertRuns(t, 4)
}

func (gw *testGateway) postToHost(host, path, key string) testResponse {
	req, _ := http.NewRequest("POST", gw.server.URL+path, nil)
	req.Host = host
	req.Header.Set("Idempotency-Key", key)
	req.Header.Set("Authorization", "Bearer session-1")
	return gw.doRequest(req)
}

func TestPreserveHost_ConflictNamesHostIfItMayDiffer(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		preserve           bool
		host, path, detail string
	}{
		{true, "shop.example:4790", "/pay", `"the key was used with another request; the Host header is compared too`},
		{true, "shop.example:4780", "/refund", `"the key was used with another operation"`},
		{false, "shop.example:4780", "/pay?a=1", `"the key was used with another request"`},
	} {
		var shop countingService
		gw, _ := proxyStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{PreserveHost: c.preserve})
		gw.assertStatusAndCode(gw.postToHost("shop.example:4780", "/pay", "order-0001"), 200, "")
		conflict := gw.assertStatusAndCode(gw.postToHost(c.host, c.path, "order-0001"), 422, "idempotency_key_conflict")
		if !strings.Contains(string(conflict.body), c.detail) {
			t.Errorf("conflict = %s, want the detail %s", conflict.body, c.detail)
		}
	}
}

func TestPreserveHost_WhoamiAtAnotherServiceGetsItsOwnHost(t *testing.T) {
	t.Parallel()
	asked := make(chan string, 1)
	identify := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/me" {
			asked <- r.Host
		}
		fmt.Fprint(w, `{"id":7}`)
	}
	shop, provider := startQuietServer(t, identify), startQuietServer(t, identify)

	for base, want := range map[string]string{"": "shop.example", shop: "shop.example", provider: parseURLOrFail(t, provider).Host} {
		gw := startProxy(t, shop,
			gateway.Rule{PreserveHost: true, Caller: gateway.Caller{Kind: gateway.CallerWhoami, Name: base + "/me#/id"}})
		gw.assertStatusAndCode(gw.postToHost("shop.example", "/pay", "order-0001"), 200, "")
		if got := nodetest.Receive(t, asked); got != want {
			t.Errorf("whoami at %s/me: Host = %s, want %s", base, got, want)
		}
	}
}

func TestPreserveHost_WhoamiAtAnotherRoutesUpstreamGetsTheCallersHostIfBothPreserveIt(t *testing.T) {
	t.Parallel()
	asked := make(chan string, 2)
	accounts := parseURLOrFail(t, startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		asked <- r.Host
		fmt.Fprint(w, `{"id":7}`)
	}))
	shop := parseURLOrFail(t, startQuietServer(t, new(countingService).serveReceipt))

	for preserves, want := range map[[2]bool]string{{true, true}: "shop.example", {true, false}: accounts.Host, {false, true}: accounts.Host} {
		gw := newTestGateway(t,
			gateway.Rule{Path: "/pay", Upstream: shop, PreserveHost: preserves[0], Caller: parseCallerRule(t, "whoami:"+accounts.String()+"/me#/id")},
			gateway.Rule{Path: "/accounts/*", Upstream: accounts, PreserveHost: preserves[1], Methods: []string{}})
		gw.startServerAndClient(gw.guard.Proxy())
		gw.assertStatusAndCode(gw.postToHost("shop.example", "/pay", "order-0001"), 200, "")
		if got := nodetest.Receive(t, asked); got != want || len(asked) > 0 {
			t.Errorf("with preserve-host = %v: whoami had the Host %s, want only %s", preserves, got, want)
		}
	}
}

package gateway_test

import (
	"cmp"
	"compress/gzip"
	"fmt"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
)

// capturedLog collects the warnings of a guard.
type capturedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *capturedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *capturedLog) warningLogger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (l *capturedLog) assertCount(t testing.TB, times int, words string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := strings.Count(l.text.String(), words); n != times {
		t.Errorf("the guard logged %q %d times, want %d:\n%.2000s", words, n, times, &l.text)
	}
}

// newGatewayWithLog returns a gateway for the cluster that does not serve yet, and its warnings. It
// raises the cluster to the newest feature level.
func (tc *testCluster) newGatewayWithLog(t testing.TB, rules ...gateway.Rule) (*testGateway, *capturedLog) {
	t.Helper()
	gw, log := &testGateway{testCluster: tc, t: t, events: make(chan gateway.Event, 10_000)}, &capturedLog{}
	_, err := tc.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	gw.guard, err = gateway.New(gateway.Config{
		Client: tc.newClient(t), Rules: rules, Observe: func(e gateway.Event) { gw.events <- e },
		Logger: log.warningLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return gw, log
}

// guardStarter puts one kind of guard before a handler.
type guardStarter func(*testCluster, http.HandlerFunc, gateway.Rule) (*testGateway, *capturedLog)

func middlewareStarter(t *testing.T) guardStarter {
	return func(tc *testCluster, h http.HandlerFunc, rule gateway.Rule) (*testGateway, *capturedLog) {
		gw, log := tc.newGatewayWithLog(t, rule)
		gw.serve(gw.guard.Middleware(h))
		return gw, log
	}
}

func proxyStarter(t *testing.T) guardStarter {
	return func(tc *testCluster, h http.HandlerFunc, rule gateway.Rule) (*testGateway, *capturedLog) {
		rule.Upstream = parseURL(t, startQuietServer(t, h))
		gw, log := tc.newGatewayWithLog(t, rule)
		gw.serve(gw.guard.Proxy())
		return gw, log
	}
}

func runAsMiddlewareAndProxy(t *testing.T, test func(*testing.T, guardStarter)) {
	t.Parallel()
	t.Run("middleware", func(t *testing.T) { test(t, middlewareStarter(t)) })
	t.Run("proxy", func(t *testing.T) { test(t, proxyStarter(t)) })
}

// countingService is a service that counts its runs.
type countingService struct{ runs atomic.Int64 }

func (s *countingService) serveReceipt(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprint(w, "receipt ", s.runs.Add(1))
}

func (s *countingService) assertRuns(t testing.TB, want int64) {
	t.Helper()
	if got := s.runs.Load(); got != want {
		t.Errorf("the service ran %d times, want %d", got, want)
	}
}

func TestCaller_ObjectTextNamesNobody(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := middlewareStarter(t)(startCluster(t), shop.serveReceipt, gateway.Rule{Caller: callerFromWhoHeader})
	for _, who := range []string{"<nil>", "0xc000012340", "&{7 0x2f4a1c012348}", "[object Object]", "<shop.User object at 0x7f01>", "AnonymousUser"} {
		gw.assertStatus(gw.post("/pay", "order-0001", "", "Who", who), 401, "caller_unknown")
	}
	for _, who := range []string{"7", "{7 ann}", "0x52908400098527886e0f7030069857d2e4169ee0", "object"} {
		gw.assertStatus(gw.post("/pay", "order-0001", "", "Who", who), 200, "")
	}
	shop.assertRuns(t, 4)
	log.assertCount(t, 1, "never changes")
}

var callerFromWhoHeader = gateway.CallerFunc(func(r *http.Request) (string, error) { return r.Header.Get("Who"), nil })

func TestKey_Readings(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Keys: []gateway.KeySource{
			{Kind: "header", Name: "Idempotency-Key"}, {Kind: "body", Name: "/id"},
		}})
		pay := func(key, who string) testResponse { return gw.post("/pay", key, "", "Authorization", who) }
		// The first is the record of a guard that has read the bytes of the second as Latin-1.
		gw.assertReplayed(pay("cafÃ©-1", "ann"), pay("café-1", "ann"))
		gw.assertReplayed(pay("voilÃ", "ann"), pay("voilà", "ann"))
		gw.assertStatus(pay("café-1", "bob"), 422, "idempotency_other_credentials")
		gw.assertReplayed(pay("café-2", "ann"), pay("caf\xe9-2", "ann"))
		gw.assertKeyStatus(t, idem.StoredKey("café-2", ""), "committed")
		for _, id := range []string{"9007199254740992", "9007199254740993", "-7"} {
			gw.assertReplayed(gw.post("/pay", "", `{"id":`+id+`}`), gw.post("/pay", "", `{"id": `+id+` }`))
			gw.assertKeyStatus(t, idem.StoredKey(id, ""), "committed")
		}
		for _, id := range []string{"7.0", "7e0", "7E3", strings.Repeat("9", 256)} {
			gw.assertStatus(gw.post("/pay", "", `{"id":`+id+`}`), 400, "idempotency_key_invalid")
		}
		shop.assertRuns(t, 6)
	})
}

func TestKey_ReadingsWithAMode(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw := startMiddleware(t, shop.serveReceipt, gateway.Rule{KeyMode: "/mode"})
	gw.assertReplayed(gw.post("/pay", "cafÃ©-1", `{"mode":"live"}`), gw.post("/pay", "café-1", `{"mode":"live"}`))
	gw.post("/pay", "café-1", `{"mode":"test"}`)
	shop.assertRuns(t, 2)
}

func TestKey_HeaderNameInAnyCase(t *testing.T) {
	t.Parallel()
	gw := startMiddleware(t, new(countingService).serveReceipt, gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{{Kind: "header", Name: "X-Request-ID"}}})
	gw.assertReplayed(gw.post("/", "", "", "X-Request-ID", "7"), gw.post("/", "", "", "X-Request-ID", "7"))
}

func TestOperation_Spellings(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{})
		long := "/" + strings.Repeat("x", 200)

		for i, c := range []struct {
			first, again string
			same         bool
		}{
			{"/pay", "/pay/", true},
			{"/p%61y/", "/pa%79", true},
			{"/a%2fb", "/a%2Fb", true},
			{long + "a", long + "%61/", true},
			{"/a%2Fb", "/a/b", false},
			{"/a%2Fb", "/a%252Fb", false},
			{"/pay", "/Pay", false},
			{"/pay", "/pay/?x", false},
			{long + "/b", long + "%2Fb", false},
		} {
			key := fmt.Sprint("order-000", i)
			first, again := gw.post(c.first, key, ""), gw.post(c.again, key, "")
			if c.same {
				gw.assertReplayed(first, again)
			} else {
				gw.assertStatus(again, 422, "idempotency_key_conflict")
			}
			gw.assertStatus(gw.send("PUT", c.first, key, ""), 422, "idempotency_key_conflict")
			shop.assertRuns(t, int64(i+1))
		}
	})
}

func TestRedirects(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		router := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/orders/" && r.Header.Get("Status") == "" {
				shop.serveReceipt(w, r)
				return
			}
			status, _ := strconv.Atoi(cmp.Or(r.Header.Get("Status"), "307"))
			w.Header().Set("Location", strings.Replace(cmp.Or(r.Header.Get("To"), "/orders/"), "HOST", r.Host, 1))
			w.WriteHeader(status)
		}

		gw, _ := guard(startCluster(t), router, gateway.Rule{})
		for i, c := range [][4]string{
			{"/orders", "307", "http://HOST/orders/", "released"},
			{"/orders/?a=%20", "308", "/orders?a=+", "released"},
			{"/orders", "308", "orders/", "released"},
			{"/orders", "303", "/orders/", "committed"},
			{"/orders", "307", "/orders/?done=1", "committed"},
			{"/orders", "307", "http://shop.example/orders/", "committed"},
			{"/orders", "307", "/orders", "committed"},
			{"/orders", "301", "/orders/", "committed"},
		} {
			gw.post(c[0], fmt.Sprint("order-000", i), "", "Status", c[1], "To", c[2])
			gw.assertKeyStatus(t, fmt.Sprint("order-000", i), c[3])
		}

		gw.assertReplayed(gw.post("/orders/", "order-0000", ""), gw.post("/orders", "order-0000", ""))
		// A released key keeps the spelling that has reached the handler.
		gw.assertStatus(gw.post("/orders/", "order-busy", "", "Status", "429"), 429, "")
		gw.assertStatus(gw.post("/orders", "order-busy", ""), 200, "")

		// A status setting wins, and a caller that follows the recorded redirect gets no replay of it.
		old, _ := guard(gw.testCluster, router, gateway.Rule{Statuses: []gateway.StatusRule{{Status: 3, Action: gateway.Commit}}})
		gw.assertReplayed(old.post("/orders", "order-kept", ""), gw.post("/orders", "order-kept", ""))
		gw.assertStatus(gw.post("/orders/", "order-kept", ""), 422, "idempotency_key_conflict")
		shop.assertRuns(t, 2)

		// A 301 that a status setting releases does not bind the key to the path without the slash.
		django, _ := guard(gw.testCluster, router, gateway.Rule{Statuses: []gateway.StatusRule{{Status: 301, Action: gateway.Release}}})
		gw.assertStatus(django.post("/orders", "order-moved", "", "Status", "301"), 301, "")
		gw.assertReplayed(gw.assertStatus(django.post("/orders/", "order-moved", ""), 200, ""), django.post("/orders", "order-moved", ""))
		shop.assertRuns(t, 3)
	})
}

func TestReplay_Encoding(t *testing.T) {
	t.Parallel()
	gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		fmt.Fprint(z, "paid")
		z.Close()
	}, gateway.Rule{})
	gw.post("/pay", "order-0001", "")
	for accept, zipped := range map[string]bool{"br, GZIP ; q=0.5": true, "*": true, "": false, "br": false, "*, gzip;q=0": false, "identity": false} {
		resp := gw.assertStatus(gw.post("/pay", "order-0001", "", "Accept-Encoding", accept), 200, "")
		if (resp.header.Get("Content-Encoding") == "gzip") != zipped || (string(resp.body) == "paid") == zipped {
			t.Errorf("replay for Accept-Encoding %q = %v %q, want gzip: %t", accept, resp.header, resp.body, zipped)
		}
	}
}

func TestMiddleware_LeavesNeighboursRule(t *testing.T) {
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
			gw.assertRefused(gw.postPayment("order-0002", "Who: bob"), 422, "idempotency_other_credentials")
		}
		gw.assertStatus(proxy.postPayment("order-0003", "Authorization: ann"), 200, "")
		gw.assertRefused(proxy.postPayment("order-0003", "Authorization: bob"), 422, "idempotency_other_credentials")
		log.assertCount(t, 1, "onced ns set default --caller "+by.Kind)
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

func TestTwoGuardsInARow(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		tc := startCluster(t)
		tc.setPolicy(t, "inner", `{}`)
		inner, _ := tc.newGatewayWithLog(t, gateway.Rule{Path: "/same", OnDuplicate: gateway.Wait, Wait: time.Hour}, gateway.Rule{Path: "/apart", Namespace: "inner"})
		gw, log := guard(tc, inner.guard.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/relay":
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(409)
				fmt.Fprint(w, `{"code":"idempotency_in_flight"}`)
			case "/mirror":
				w.Header().Set("Onced-Guard", r.Header.Get("Onced-Guard"))
			default:
				if shop.serveReceipt(w, r); r.Header.Get("Onced-Guard") != "" {
					t.Error("the internal header Onced-Guard reached the handler")
				}
			}
		})).ServeHTTP, gateway.Rule{})

		for path, status := range map[string]string{"same": "released", "apart": "committed", "relay": "uncertain", "mirror": "committed"} {
			if resp := gw.post("/"+path, "order-"+path, ""); resp.header.Get("Onced-Guard") != "" {
				t.Errorf("%s: the internal header Onced-Guard reached the caller", path)
			}
			gw.assertKeyStatus(t, "order-"+path, status)
		}
		shop.assertRuns(t, 1)
		log.assertCount(t, 1, "two namespaces")
	})
}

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

// logged collects the warnings of a guard.
type logged struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logged) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logged) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (l *logged) has(t testing.TB, times int, words string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := strings.Count(l.text.String(), words); n != times {
		t.Errorf("the guard logged %q %d times, want %d:\n%.2000s", words, n, times, &l.text)
	}
}

// logging returns a gateway for the cluster that does not serve yet, and its warnings. It
// raises the cluster to the newest feature level.
func (n *cluster) logging(t testing.TB, rules ...gateway.Rule) (*front, *logged) {
	t.Helper()
	f, log := &front{cluster: n, t: t, events: make(chan gateway.Event, 10_000)}, &logged{}
	_, err := n.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	f.guard, err = gateway.New(gateway.Config{
		Client: n.client(t), Rules: rules, Observe: func(e gateway.Event) { f.events <- e },
		Logger: log.logger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return f, log
}

// guarding puts one kind of guard before a handler.
type guarding func(*cluster, http.HandlerFunc, gateway.Rule) (*front, *logged)

func asMiddleware(t *testing.T) guarding {
	return func(n *cluster, h http.HandlerFunc, rule gateway.Rule) (*front, *logged) {
		f, log := n.logging(t, rule)
		f.serve(f.guard.Middleware(h))
		return f, log
	}
}

func asProxy(t *testing.T) guarding {
	return func(n *cluster, h http.HandlerFunc, rule gateway.Rule) (*front, *logged) {
		rule.Upstream = parseURL(t, newQuietServer(t, h))
		f, log := n.logging(t, rule)
		f.serve(f.guard.Proxy())
		return f, log
	}
}

func bothGuards(t *testing.T, test func(*testing.T, guarding)) {
	t.Parallel()
	t.Run("middleware", func(t *testing.T) { test(t, asMiddleware(t)) })
	t.Run("proxy", func(t *testing.T) { test(t, asProxy(t)) })
}

// till is a service that counts its runs.
type till struct{ runs atomic.Int64 }

func (c *till) ring(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "receipt ", c.runs.Add(1)) }

func (c *till) ran(t testing.TB, want int64) {
	t.Helper()
	if got := c.runs.Load(); got != want {
		t.Errorf("the service ran %d times, want %d", got, want)
	}
}

func TestCaller_ObjectTextNamesNobody(t *testing.T) {
	t.Parallel()
	var shop till
	f, log := asMiddleware(t)(newCluster(t), shop.ring, gateway.Rule{Caller: byWho})
	for _, who := range []string{"<nil>", "0xc000012340", "&{7 0x2f4a1c012348}", "[object Object]", "<shop.User object at 0x7f01>", "AnonymousUser"} {
		f.is(f.post("/pay", "order-0001", "", "Who", who), 401, "caller_unknown")
	}
	for _, who := range []string{"7", "{7 ann}", "0x52908400098527886e0f7030069857d2e4169ee0", "object"} {
		f.is(f.post("/pay", "order-0001", "", "Who", who), 200, "")
	}
	shop.ran(t, 4)
	log.has(t, 1, "never changes")
}

var byWho = gateway.CallerFunc(func(r *http.Request) (string, error) { return r.Header.Get("Who"), nil })

func TestKey_Readings(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		f, _ := guard(newCluster(t), shop.ring, gateway.Rule{Keys: []gateway.KeySource{
			{Kind: "header", Name: "Idempotency-Key"}, {Kind: "body", Name: "/id"},
		}})
		pay := func(key, who string) got { return f.post("/pay", key, "", "Authorization", who) }
		// The first is the record of a guard that has read the bytes of the second as Latin-1.
		f.same(pay("cafÃ©-1", "ann"), pay("café-1", "ann"))
		f.same(pay("voilÃ", "ann"), pay("voilà", "ann"))
		f.is(pay("café-1", "bob"), 422, "idempotency_other_credentials")
		f.same(pay("café-2", "ann"), pay("caf\xe9-2", "ann"))
		f.want(t, idem.StoredKey("café-2", ""), "committed")
		for _, id := range []string{"9007199254740992", "9007199254740993", "-7"} {
			f.same(f.post("/pay", "", `{"id":`+id+`}`), f.post("/pay", "", `{"id": `+id+` }`))
			f.want(t, idem.StoredKey(id, ""), "committed")
		}
		for _, id := range []string{"7.0", "7e0", "7E3", strings.Repeat("9", 256)} {
			f.is(f.post("/pay", "", `{"id":`+id+`}`), 400, "idempotency_key_invalid")
		}
		shop.ran(t, 6)
	})
}

func TestKey_ReadingsWithAMode(t *testing.T) {
	t.Parallel()
	var shop till
	f := newWrapped(t, shop.ring, gateway.Rule{KeyMode: "/mode"})
	f.same(f.post("/pay", "cafÃ©-1", `{"mode":"live"}`), f.post("/pay", "café-1", `{"mode":"live"}`))
	f.post("/pay", "café-1", `{"mode":"test"}`)
	shop.ran(t, 2)
}

func TestKey_HeaderNameInAnyCase(t *testing.T) {
	t.Parallel()
	f := newWrapped(t, new(till).ring, gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{{Kind: "header", Name: "X-Request-ID"}}})
	f.same(f.post("/", "", "", "X-Request-ID", "7"), f.post("/", "", "", "X-Request-ID", "7"))
}

func TestOperation_Spellings(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		f, _ := guard(newCluster(t), shop.ring, gateway.Rule{})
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
			first, again := f.post(c.first, key, ""), f.post(c.again, key, "")
			if c.same {
				f.same(first, again)
			} else {
				f.is(again, 422, "idempotency_key_conflict")
			}
			f.is(f.send("PUT", c.first, key, ""), 422, "idempotency_key_conflict")
			shop.ran(t, int64(i+1))
		}
	})
}

func TestRedirects(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		router := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/orders/" && r.Header.Get("Status") == "" {
				shop.ring(w, r)
				return
			}
			status, _ := strconv.Atoi(cmp.Or(r.Header.Get("Status"), "307"))
			w.Header().Set("Location", strings.Replace(cmp.Or(r.Header.Get("To"), "/orders/"), "HOST", r.Host, 1))
			w.WriteHeader(status)
		}

		f, _ := guard(newCluster(t), router, gateway.Rule{})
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
			f.post(c[0], fmt.Sprint("order-000", i), "", "Status", c[1], "To", c[2])
			f.want(t, fmt.Sprint("order-000", i), c[3])
		}

		f.same(f.post("/orders/", "order-0000", ""), f.post("/orders", "order-0000", ""))
		// A released key keeps the spelling that has reached the handler.
		f.is(f.post("/orders/", "order-busy", "", "Status", "429"), 429, "")
		f.is(f.post("/orders", "order-busy", ""), 200, "")

		// A status setting wins, and a caller that follows the recorded redirect gets no replay of it.
		old, _ := guard(f.cluster, router, gateway.Rule{Statuses: []gateway.StatusRule{{Status: 3, Action: gateway.Commit}}})
		f.same(old.post("/orders", "order-kept", ""), f.post("/orders", "order-kept", ""))
		f.is(f.post("/orders/", "order-kept", ""), 422, "idempotency_key_conflict")
		shop.ran(t, 2)

		// A 301 that a status setting releases does not bind the key to the path without the slash.
		django, _ := guard(f.cluster, router, gateway.Rule{Statuses: []gateway.StatusRule{{Status: 301, Action: gateway.Release}}})
		f.is(django.post("/orders", "order-moved", "", "Status", "301"), 301, "")
		f.same(f.is(django.post("/orders/", "order-moved", ""), 200, ""), django.post("/orders", "order-moved", ""))
		shop.ran(t, 3)
	})
}

func TestReplay_Encoding(t *testing.T) {
	t.Parallel()
	f := newWrapped(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		fmt.Fprint(z, "paid")
		z.Close()
	}, gateway.Rule{})
	f.post("/pay", "order-0001", "")
	for accept, zipped := range map[string]bool{"br, GZIP ; q=0.5": true, "*": true, "": false, "br": false, "*, gzip;q=0": false, "identity": false} {
		g := f.is(f.post("/pay", "order-0001", "", "Accept-Encoding", accept), 200, "")
		if (g.header.Get("Content-Encoding") == "gzip") != zipped || (string(g.body) == "paid") == zipped {
			t.Errorf("replay for Accept-Encoding %q = %v %q, want gzip: %t", accept, g.header, g.body, zipped)
		}
	}
}

func TestMiddleware_LeavesNeighboursRule(t *testing.T) {
	t.Parallel()
	for _, by := range []gateway.Caller{byWho, {Kind: gateway.CallerNone}} {
		var shop till
		n := newCluster(t)
		proxy, _ := asProxy(t)(n, shop.ring, gateway.Rule{})
		first := proxy.pay("order-0001", "Authorization: ann")
		f, log := asMiddleware(t)(n, shop.ring, gateway.Rule{Caller: by})
		f.same(first, f.post("/pay", "order-0001", `{"amount":7}`, "Authorization", "ann", "Who", "ann"))
		own := f.pay("order-0002", "Who: ann")
		if by.Func != nil {
			f.refused(f.pay("order-0002", "Who: bob"), 422, "idempotency_other_credentials")
		}
		f.is(proxy.pay("order-0003", "Authorization: ann"), 200, "")
		f.refused(proxy.pay("order-0003", "Authorization: bob"), 422, "idempotency_other_credentials")
		log.has(t, 1, "onced ns set default --caller "+by.Kind)
		n.policy(t, "default", `{"caller":"`+by.Kind+`"}`)
		f.same(own, f.pay("order-0002", "Who: ann"))
		shop.ran(t, 3)

		fresh, _ := asMiddleware(t)(newCluster(t), shop.ring, gateway.Rule{Caller: by})
		fresh.pay("order-0001", "Who: ann")
		if ns, err := fresh.client(t).GetNamespace(t.Context()); err != nil || ns.Policy.Caller == nil || *ns.Policy.Caller != by.Kind {
			t.Errorf("unused namespace after the middleware's first request = %+v, %v; want the caller rule %s",
				ns, err, by.Kind)
		}
	}
}

func TestTwoGuardsInARow(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		var shop till
		n := newCluster(t)
		n.policy(t, "inner", `{}`)
		inner, _ := n.logging(t, gateway.Rule{Path: "/same", OnDuplicate: gateway.Wait, Wait: time.Hour}, gateway.Rule{Path: "/apart", Namespace: "inner"})
		f, log := guard(n, inner.guard.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/relay":
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(409)
				fmt.Fprint(w, `{"code":"idempotency_in_flight"}`)
			case "/mirror":
				w.Header().Set("Onced-Guard", r.Header.Get("Onced-Guard"))
			default:
				if shop.ring(w, r); r.Header.Get("Onced-Guard") != "" {
					t.Error("the internal header Onced-Guard reached the handler")
				}
			}
		})).ServeHTTP, gateway.Rule{})

		for path, status := range map[string]string{"same": "released", "apart": "committed", "relay": "uncertain", "mirror": "committed"} {
			if g := f.post("/"+path, "order-"+path, ""); g.header.Get("Onced-Guard") != "" {
				t.Errorf("%s: the internal header Onced-Guard reached the caller", path)
			}
			f.want(t, "order-"+path, status)
		}
		shop.ran(t, 1)
		log.has(t, 1, "two namespaces")
	})
}

package gateway_test

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestFormerSettings(t *testing.T) {
	type ignore = []gateway.Pattern
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for name, c := range map[string]struct {
			before, now gateway.Rule
			same        bool
		}{
			"a new ignore": {gateway.Rule{}, gateway.Rule{Ignore: ignore{"/sentAt"}}, true},
			"two more":     {gateway.Rule{Ignore: ignore{"/trace"}}, gateway.Rule{Ignore: ignore{"/sentAt", "/trace", "/note"}}, true},
			"another ignore": {
				gateway.Rule{Ignore: ignore{"/trace", "/note"}},
				gateway.Rule{Ignore: ignore{"/sentAt", "/note"}, FormerIgnore: ignore{"/trace"}},
				true,
			},
			"one fewer": {
				gateway.Rule{Ignore: ignore{"/trace", "/note"}},
				gateway.Rule{Ignore: ignore{"/note"}, FormerIgnore: ignore{"/trace"}},
				true,
			},
			"one fewer, unnamed": {gateway.Rule{Ignore: ignore{"/trace"}}, gateway.Rule{}, false},
			"a first operation":  {gateway.Rule{}, gateway.Rule{Operation: "pay"}, true},
			"renamed, and ignore": {
				gateway.Rule{Operation: "charge"},
				gateway.Rule{Operation: "pay", FormerOperations: []string{"charge"}, Ignore: ignore{"/note"}},
				true,
			},
			"renamed, but unnamed": {gateway.Rule{Operation: "charge"}, gateway.Rule{Operation: "pay"}, false},
		} {
			const body = `{"amount":10,"sentAt":1,"trace":2,"note":3}`
			var shop countingService
			before, _ := guard(startCluster(t), shop.echoBody, c.before)
			first := before.assertStatus(before.post("/pay", "order-0001", body), 202, "")
			before.assertStatus(before.post("/pay", "order-0002", body, "Status", "429"), 429, "")

			gw, _ := guard(before.testCluster, shop.echoBody, c.now)
			for _, key := range []string{"order-0001", "order-0002"} {
				gw.assertStatus(gw.post("/pay", key, strings.Replace(body, "10", "11", 1)), 422, "idempotency_key_conflict")
			}

			again, released := gw.post("/pay", "order-0001", body), gw.post("/pay", "order-0002", body)
			if (again.status == 202) != c.same || released.status != again.status {
				t.Errorf("%s: retries of a committed and a released key get %d and %d, want equal statuses (202: %t)",
					name, again.status, released.status, c.same)
			} else if c.same {
				gw.assertReplayed(first, again)
				gw.assertReplayed(released, gw.post("/pay", "order-0002", body))
			}
		}
	})
}

func TestUnguarded_KeyInAnotherField(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		inBody := []gateway.KeySource{{Kind: "header", Name: "Idempotency-Key"}, {Kind: "body", Name: "/variables/requestId"}}
		for _, c := range []struct {
			keys               []gateway.KeySource
			query, body, warns string
		}{
			{nil, "", `{"variables":{"input":{"idempotencyKey": "secret-1"}}}`, "field idempotencyKey"},
			{inBody, "", `{"variables":{"input":{"idempotency_key":7}}}`, "field idempotency_key"},
			{inBody, "", `{"variables":{"input":{"requestId":"secret-1"}}}`, "field requestId"},
			{nil, "", `{"query":"mutation { pay(idempotencyKey: \"secret-1\") }"}`, "field idempotencyKey"},
			{nil, "", "a=1&order%5Bidempotency_key%5D=secret-1", "field idempotency_key"},
			{nil, "", "--b\r\nContent-Disposition: form-data; name=\"IdempotencyToken\"\r\n\r\nsecret-1\r\n--b--", "field IdempotencyToken"},
			{nil, "?idempotency-key=secret-1", "{}", "query parameter idempotency-key"},
			{nil, "?idempotency-key=", `{"idempotencyKey":null,"idempotent":true,"text":"idempotency","x":{"idempotencyKey":""}}`, ""},
			{inBody, "", `{"query":"query($idempotencyKey: ID) { order(idempotencyKey: $idempotencyKey) { requestId } }"}`, ""},
		} {
			var shop countingService
			gw, log := guard(startCluster(t), shop.echoBody, gateway.Rule{KeyOptional: true, Keys: c.keys})

			for range 2 {
				resp := gw.assertStatus(gw.post("/graphql"+c.query, "", c.body), 202, "")
				if ev := nodetest.Receive(t, gw.events); ev.Unguarded != (c.warns != "") || string(resp.body) != c.body {
					t.Errorf("%s: event %+v, and the service got %s; want Unguarded = %t and the body unchanged",
						c.body, ev, resp.body, c.warns != "")
				}
			}
			log.assertCount(t, min(1, len(c.warns)), "it has the "+c.warns)
			log.assertCount(t, 0, "secret-1")
		}
	})
}

func TestProxy_WarnsOfADefaultRelease(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw, log := proxyStarter(t)(startCluster(t), shop.echoBody, gateway.Rule{Statuses: []gateway.StatusRule{{Status: 403, Action: gateway.Release}}})
	for i, status := range []int{429, 429, 401, 403, 400, 500, 200} {
		gw.assertStatus(gw.post("/pay", fmt.Sprint("order-000", i), "{}", "Status", fmt.Sprint(status)), status, "")
	}
	log.assertCount(t, 2, "so the key is released")
	log.assertCount(t, 1, "429=uncertain")
	log.assertCount(t, 1, "401=uncertain")
}

func TestReplay_HasTheTrailers(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		gw, _ := guard(startCluster(t), func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Trailer", "X-Sum")
			fmt.Fprint(w, "body")
			w.Header().Set("X-Sum", "4")
			w.Header().Set(http.TrailerPrefix+"X-Late", "5")
		}, gateway.Rule{})
		gw.assertStatus(gw.post("/pay", "order-0001", ""), 200, "")
		gw.assertKeyStatus(t, "order-0001", "committed")
		req, _ := http.NewRequest("POST", gw.server.URL+"/pay", nil)
		req.Header.Set("Idempotency-Key", "order-0001")
		res, err := gw.httpClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		got := fmt.Sprint(string(body), res.Header["Idempotent-Replayed"], res.Header["X-Sum"], res.Trailer)
		if got != "body[true] [] map[X-Late:[5] X-Sum:[4]]" {
			t.Errorf("replay (body, Idempotent-Replayed, header X-Sum, trailers) = %s, want X-Sum and X-Late only as trailers",
				got)
		}
	})
}

// leaseExpiryLogWatcher closes leaseEnded when the client says that a lease has run out.
type leaseExpiryLogWatcher struct {
	once       sync.Once
	leaseEnded chan struct{}
}

func (l *leaseExpiryLogWatcher) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "a lease ") {
		l.once.Do(func() { close(l.leaseEnded) })
	}
	return len(line), nil
}

func TestProxy_ExclusiveRequestOutlastsAnOutage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	gw := &testGateway{testCluster: startCluster(t), t: t}
	gw.setPolicy(t, "default", `{"lease":"2s","maxLease":"2s"}`)
	log := &leaseExpiryLogWatcher{leaseEnded: make(chan struct{})}
	c, err := client.New(client.WithEndpoints(gw.testCluster.server.URL), client.WithoutDiscovery(),
		client.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	service := startQuietServer(t, func(w http.ResponseWriter, _ *http.Request) {
		gw.withLock(func() { gw.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
		nodetest.Receive(t, log.leaseEnded)
		gw.withLock(func() { gw.fault = nil })
		waitUntil(t, "the lease is renewed", func() bool { return gw.getRecord(t, "order-0001").Version > 1 })
		fmt.Fprint(w, "paid")
	})
	if gw.guard, err = gateway.New(gateway.Config{Client: c, Rules: []gateway.Rule{{Upstream: parseURL(t, service)}}}); err != nil {
		t.Fatal(err)
	}
	gw.serve(gw.guard.Proxy())
	gw.assertStatus(gw.post("/pay", "order-0001", "{}"), 200, "")
	waitUntil(t, "the outcome is recorded", func() bool { return gw.getRecord(t, "order-0001").Status == "committed" })
}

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
	bothGuards(t, func(t *testing.T, guard guarding) {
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
			var shop till
			before, _ := guard(newCluster(t), shop.echo, c.before)
			first := before.is(before.post("/pay", "order-0001", body), 202, "")
			before.is(before.post("/pay", "order-0002", body, "Status", "429"), 429, "")

			f, _ := guard(before.cluster, shop.echo, c.now)
			for _, key := range []string{"order-0001", "order-0002"} {
				f.is(f.post("/pay", key, strings.Replace(body, "10", "11", 1)), 422, "idempotency_key_conflict")
			}

			again, released := f.post("/pay", "order-0001", body), f.post("/pay", "order-0002", body)
			if (again.status == 202) != c.same || released.status != again.status {
				t.Errorf("%s: retries of a committed and a released key get %d and %d, want equal statuses (202: %t)",
					name, again.status, released.status, c.same)
			} else if c.same {
				f.same(first, again)
				f.same(released, f.post("/pay", "order-0002", body))
			}
		}
	})
}

func TestUnguarded_KeyInAnotherField(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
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
			var shop till
			f, log := guard(newCluster(t), shop.echo, gateway.Rule{KeyOptional: true, Keys: c.keys})

			for range 2 {
				g := f.is(f.post("/graphql"+c.query, "", c.body), 202, "")
				if ev := nodetest.Receive(t, f.events); ev.Unguarded != (c.warns != "") || string(g.body) != c.body {
					t.Errorf("%s: event %+v, and the service got %s; want Unguarded = %t and the body unchanged",
						c.body, ev, g.body, c.warns != "")
				}
			}
			log.has(t, min(1, len(c.warns)), "it has the "+c.warns)
			log.has(t, 0, "secret-1")
		}
	})
}

func TestProxy_WarnsOfADefaultRelease(t *testing.T) {
	t.Parallel()
	var shop till
	f, log := asProxy(t)(newCluster(t), shop.echo, gateway.Rule{Statuses: []gateway.StatusRule{{Status: 403, Action: gateway.Release}}})
	for i, status := range []int{429, 429, 401, 403, 400, 500, 200} {
		f.is(f.post("/pay", fmt.Sprint("order-000", i), "{}", "Status", fmt.Sprint(status)), status, "")
	}
	log.has(t, 2, "so the key is released")
	log.has(t, 1, "429=uncertain")
	log.has(t, 1, "401=uncertain")
}

func TestReplay_HasTheTrailers(t *testing.T) {
	bothGuards(t, func(t *testing.T, guard guarding) {
		f, _ := guard(newCluster(t), func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Trailer", "X-Sum")
			fmt.Fprint(w, "body")
			w.Header().Set("X-Sum", "4")
			w.Header().Set(http.TrailerPrefix+"X-Late", "5")
		}, gateway.Rule{})
		f.is(f.post("/pay", "order-0001", ""), 200, "")
		f.want(t, "order-0001", "committed")
		req, _ := http.NewRequest("POST", f.server.URL+"/pay", nil)
		req.Header.Set("Idempotency-Key", "order-0001")
		res, err := f.caller.Do(req)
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

// clientLog closes leaseEnded when the client says that a lease has run out.
type clientLog struct {
	once       sync.Once
	leaseEnded chan struct{}
}

func (l *clientLog) Write(line []byte) (int, error) {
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
	f := &front{cluster: newCluster(t), t: t}
	f.policy(t, "default", `{"lease":"2s","maxLease":"2s"}`)
	log := &clientLog{leaseEnded: make(chan struct{})}
	c, err := client.New(client.WithEndpoints(f.cluster.server.URL), client.WithoutDiscovery(),
		client.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	service := newQuietServer(t, func(w http.ResponseWriter, _ *http.Request) {
		f.set(func() { f.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
		nodetest.Receive(t, log.leaseEnded)
		f.set(func() { f.fault = nil })
		eventually(t, "the lease is renewed", func() bool { return f.record(t, "order-0001").Version > 1 })
		fmt.Fprint(w, "paid")
	})
	if f.guard, err = gateway.New(gateway.Config{Client: c, Rules: []gateway.Rule{{Upstream: parseURL(t, service)}}}); err != nil {
		t.Fatal(err)
	}
	f.serve(f.guard.Proxy())
	f.is(f.post("/pay", "order-0001", "{}"), 200, "")
	eventually(t, "the outcome is recorded", func() bool { return f.record(t, "order-0001").Status == "committed" })
}

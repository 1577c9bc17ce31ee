package gateway_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// The correlation id goes to the service, back to the caller, into the record, and into
// the one line that is logged for an uncertain key.
func TestCorrelation_IDReachesServiceCallerRecordAndLog(t *testing.T) {
	t.Parallel()
	var seen atomic.Value
	service := func(w http.ResponseWriter, r *http.Request) {
		seen.Store(r.Header.Get("X-Correlation-Id"))
		w.Header().Set("X-Correlation-ID", r.Header.Get("X-Correlation-Id"))
		switch r.URL.Path {
		case "/500":
			w.WriteHeader(500)
		case "/cut":
			panic(http.ErrAbortHandler)
		}
	}
	upstream := httptest.NewServer(http.HandlerFunc(service))
	defer upstream.Close()
	log := &testio.Buffer{}
	logger := slog.New(slog.NewTextHandler(log, nil))

	for name, gw := range map[string]*testGateway{
		"proxy":      startGuardWithLogger(t, logger, upstream.URL, nil),
		"middleware": startGuardWithLogger(t, logger, "", service),
	} {
		for i, path := range []string{"/x", "/500", "/cut"} {
			for _, sent := range []string{"", "mine-1"} {
				key := fmt.Sprintf("order-%s-%d%s", name, i, sent)
				req, _ := http.NewRequest("POST", gw.server.URL+path, nil)
				req.Header.Set("Idempotency-Key", key)
				if sent != "" {
					req.Header.Set("X-Correlation-Id", sent+key)
				}
				resp := gw.doRequest(req)

				id, _ := seen.Load().(string)
				if id == "" || sent != "" && id != sent+key {
					t.Errorf("%s %s: the service got the correlation id %q, want the caller's, or else a new one",
						name, path, id)
				}
				if got := resp.header["X-Correlation-Id"]; resp.err == nil && (len(got) != 1 || got[0] != id) {
					t.Errorf("%s %s: the caller got the correlation ids %q, want only the service's %q",
						name, path, got, id)
				}
				if rec := gw.getRecord(t, key); rec == nil || rec.CorrelationID != id {
					t.Errorf("%s %s: record = %+v, want the correlation id %q", name, path, rec, id)
				}

				want := 1
				if path == "/x" {
					want = 0
					// A replay has the id of its own request.
					if again := gw.post(path, key, "", "X-Correlation-Id", "again"); again.header.Get("X-Correlation-Id") != "again" {
						t.Errorf("%s: the replay has the headers %v, want the retry's own correlation id",
							name, again.header)
					}
				}
				if n := log.CountLinesWith("a key is uncertain", id, "rule=/*", "onced resolve", "onced key get"); n != want {
					t.Errorf("%s %s: %d log lines report the uncertain key with its correlation id, want %d:\n%s",
						name, path, n, want, log)
				}
			}
		}
	}
}

func startGuardWithLogger(t *testing.T, logger *slog.Logger, upstream string, handler http.HandlerFunc) *testGateway {
	t.Helper()
	tc := startCluster(t)
	rule := gateway.Rule{}
	if upstream != "" {
		rule.Upstream, _ = url.Parse(upstream)
	}
	guard, err := gateway.New(gateway.Config{Client: tc.newClient(t), Rules: []gateway.Rule{rule}, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	gw := &testGateway{testCluster: tc, t: t, guard: guard}
	if handler != nil {
		gw.startServerAndClient(guard.Middleware(handler))
		gw.server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	} else {
		gw.startServerAndClient(guard.Proxy())
	}
	return gw
}

func TestCorrelation_FallsBackToTheRequestID(t *testing.T) {
	const request, correlation = "X-Request-Id", "X-Correlation-Id"
	keyIn := func(header string) gateway.Rule {
		return gateway.Rule{Keys: []gateway.KeySource{{Kind: "header", Name: header}}}
	}

	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		for name, c := range map[string]struct {
			rule        gateway.Rule
			caller      string // the namespace's rule
			headers     []string
			stored      string
			want, shown string // the id, or "" for a new one; what the service sees, if not the id
		}{
			"request id":   {headers: []string{request, "nginx-1"}, want: "nginx-1"},
			"both":         {headers: []string{request, "nginx-1", correlation, "mine-1"}, want: "mine-1"},
			"one is bad":   {headers: []string{request, "nginx-1", correlation, "é"}, want: "nginx-1"},
			"too long":     {headers: []string{request, strings.Repeat("nginx", 60)}},
			"the key":      {rule: keyIn("x-request-id"), headers: []string{request, "order-0001"}},
			"also the key": {rule: keyIn(correlation), headers: []string{request, "nginx-1", correlation, "order-0001"}, want: "nginx-1", shown: "order-0001"},
			"the caller": {
				rule: gateway.Rule{TrustedProxies: loopbackNetworks}, caller: "header:x-request-id",
				headers: []string{request, "nginx-alice"}, stored: idem.StoredKey("order-0001", "nginx-alice"),
			},
		} {
			seen := make(chan string, 1)
			tc := startCluster(t)
			tc.setPolicy(t, "default", `{"caller":"`+c.caller+`"}`)
			gw, _ := guard(tc, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Get(correlation) }, c.rule)

			id := gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}", c.headers...), 200, "").header.Get(correlation)
			if c.want != "" && id != c.want || c.want == "" && (id == "" || strings.Contains(id, "nginx") ||
				id == "order-0001") {
				t.Errorf("%s: correlation id = %q, want %q (empty means a new one)", name, id, c.want)
			}

			if c.stored == "" {
				c.stored = "order-0001"
			}
			if c.shown == "" {
				c.shown = id
			}
			if shown, rec := nodetest.Receive(t, seen), gw.getRecord(t, c.stored); shown != c.shown || rec.CorrelationID != id {
				t.Errorf("%s: correlation ids: caller %q, service %q, record %q; want service %q and record %q",
					name, id, shown, rec.CorrelationID, c.shown, id)
			}
		}
	})
}

// A new correlation id must not stand in for a missing key, or each retry would run.
func TestCorrelation_GeneratedIDNeverReplacesAMissingKey(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveReceipt,
			gateway.Rule{Keys: []gateway.KeySource{{Kind: "header", Name: "X-Correlation-Id"}}})
		gw.assertStatusAndCode(gw.post("/pay", "", "{}"), 400, "idempotency_key_missing")
		shop.assertRuns(t, 0)
	})
}

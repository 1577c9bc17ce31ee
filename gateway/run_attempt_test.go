package gateway_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// An outcome is replayed for the rule's ttl, unless the response sets its own.
func TestTTLHeaderOverridesTheRulesTTL(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ttl := r.URL.Query().Get("ttl"); ttl != "" {
			w.Header().Set("Onced-TTL", ttl)
		}
		if r.URL.Path == "/fail" {
			w.WriteHeader(402)
		}
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{TTL: time.Hour})

	if resp := gw.send("GET", "/x?ttl=1h", "", ""); resp.header.Get("Onced-Ttl") != "" {
		t.Errorf("Onced-TTL reached the caller of an unguarded request: %v", resp.header)
	}

	for i, c := range []struct {
		path string
		ttl  time.Duration
	}{
		{"/x", time.Hour}, {"/x?ttl=72h", 72 * time.Hour}, {"/fail?ttl=90s", 90 * time.Second}, {"/x?ttl=soon", time.Hour},
	} {
		key := fmt.Sprintf("order-%04d", i)
		if resp := gw.post(c.path, key, ""); resp.header.Get("Onced-Ttl") != "" {
			t.Errorf("%s: Onced-TTL reached the caller: %v", c.path, resp.header)
		}
		rec := gw.getRecord(t, key)
		settled, _ := time.Parse(time.RFC3339, rec.SettledAt)
		expires, _ := time.Parse(time.RFC3339, rec.ExpiresAt)
		if got := expires.Sub(settled); got != c.ttl {
			t.Errorf("%s: the record's ttl = %s, want %s", c.path, got, c.ttl)
		}
	}
}

// If the settlement does not get through, neither the response nor the outcome is lost:
// the caller gets the response after settleWait, and the record gets the outcome when the
// cluster is back.
func TestDelayedCommitLosesNeitherResponseNorOutcome(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{})
	gw.guard.ExpectTimeout(gateway.SetRealSettleTimeout)
	gw.withLock(func() {
		gw.onSettle = func() error { return &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedUnknown} }
	})
	resp := gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", ""), 201, "")
	if resp.header.Get("Onced-Outcome") != "unrecorded" {
		t.Errorf("response while the commit fails: headers = %v, want Onced-Outcome: unrecorded", resp.header)
	}
	gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", ""), 409, "idempotency_in_flight")
	gw.withLock(func() { gw.onSettle = nil })
	waitUntil(t, "the outcome is recorded", func() bool { return gw.getRecord(t, "order-0001").Status == "committed" })
	gw.assertReplayed(resp, gw.post("/x?status=201", "order-0001", ""))
	if runs.Load() != 1 {
		t.Errorf("the service ran %d times, want once", runs.Load())
	}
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

func TestProxy_RunningRequestSurvivesAClusterOutage(t *testing.T) {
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
	if gw.guard, err = gateway.New(gateway.Config{Client: c, Rules: []gateway.Rule{{Upstream: parseURLOrFail(t, service)}}}); err != nil {
		t.Fatal(err)
	}
	gw.startServerAndClient(gw.guard.Proxy())
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 200, "")
	waitUntil(t, "the outcome is recorded", func() bool { return gw.getRecord(t, "order-0001").Status == "committed" })
}

// A new caller rule makes the guard fetch the policy again, after it has chosen how much of the response to keep.
func TestPartOfABodyIsNotRecordedUnderALimitThatHasJustRisen(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw := startMiddleware(t, shop.echoBody, gateway.Rule{OnOmitted: gateway.ReplayOmitted})
	gw.setPolicy(t, "default", `{"maxResponseBytes":65536}`)
	gw.assertStatusAndCode(gw.post("/pay", "order-0001", ""), 202, "") // the guard caches the policy
	gw.setPolicy(t, "default", `{"caller":"none","maxResponseBytes":200000}`)

	body := strings.Repeat("x", 70_000)
	gw.assertStatusAndCode(gw.post("/pay", "order-0002", body), 202, "")

	replay := gw.assertStatusAndCode(gw.post("/pay", "order-0002", body), 202, "")
	if string(replay.body) != body && replay.header.Get("Onced-Response-Omitted") != "true" {
		t.Errorf("the replay has %d bytes, want all %d or Onced-Response-Omitted", len(replay.body), len(body))
	}
	shop.assertRuns(t, 2)
}

func TestSmallBodyIsRecordedOnlyWithinTheRulesLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rule gateway.Rule
		want string
	}{
		"at max-body":   {gateway.Rule{MaxBody: 4}, "paid"},
		"over max-body": {gateway.Rule{MaxBody: 3, OnOmitted: gateway.ReplayOmitted}, ""},
		"status only":   {gateway.Rule{StatusOnly: true}, ""},
	} {
		gw := startMiddleware(t, new(countingService).echoBody, c.rule)
		gw.post("/pay", "order-0001", "paid")

		if replay := gw.assertStatusAndCode(gw.post("/pay", "order-0001", "paid"), 202, ""); string(replay.body) != c.want {
			t.Errorf("%s: replayed body = %q, want %q", name, replay.body, c.want)
		}
	}
}

func TestProblemReplacesATruncatedResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		shop := &fixedResponseService{status: 200, body: "receipt", header: http.Header{"Content-Length": {"99"}}}
		g := newGuardWithBlockingCluster(t, gateway.Rule{}, false, shop.ServeHTTP, func(*http.Request) bool { return false })

		w := g.startPost("order-0001", "{}")
		g.callers.Wait()

		if w.Code != 502 || strings.Contains(w.Body.String(), shop.body) {
			t.Errorf("response = %d %s, want 502 and nothing of the handler's body", w.Code, w.Body)
		}
	})
}

func TestProbe_ChecksA404OnlyAgainstACommittedRequest(t *testing.T) {
	t.Parallel()
	asked := make(chan string, 1000)
	rule := newRuleWithProbe("/by-key/{key}")
	rule.Probe.Statuses, rule.Probe.FinalAfter = []client.StatusVerdict{{Status: 404, Verdict: "not_applied"}}, time.Nanosecond
	gw, _ := proxyStarter(t)(startCluster(t), func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			new(countingService).serveRequestedStatus(w, r)
			return
		}
		asked <- strings.TrimPrefix(r.URL.Path, "/by-key/")
		w.WriteHeader(404)
	}, rule)
	for _, status := range []string{"201", "402", "429", "500"} {
		gw.post("/pay", "order-"+status, "", "Status", status)
	}

	gw.startProber()
	if got, want := [2]string{nodetest.Receive(t, asked), nodetest.Receive(t, asked)}, [2]string{"order-500", "order-201"}; got != want {
		t.Errorf("the service was asked about %q, want the uncertain key and then the committed one: %q", got, want)
	}
}

package gateway_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
	"github.com/onced/onced/oncedtest"
)

// nextObserveModeOutcome returns what guarding would have done with the next observed request.
func (gw *testGateway) nextObserveModeOutcome(t *testing.T) string {
	t.Helper()
	select {
	case e := <-gw.events:
		if e.Outcome != "passed" {
			t.Errorf("an observed request did not pass: %+v", e)
		}
		return strings.TrimSpace(e.Would + " " + e.Code)
	case <-time.After(nodetest.WaitLimit):
		t.Fatal("timed out waiting for the event of an observed request")
		return ""
	}
}

// Every observed request passes. What guarding would have done with it is reported, and
// is what guarding then really does.
func TestObserve_PassesRequestsAndReportsWhatWouldHappen(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	rule := gateway.Rule{SoftFail: []gateway.Match{{Pointer: "/run", Value: "15"}}, MaxRequestBody: 100}
	rule.Mode = gateway.Observe
	gw := startProxy(t, upstream, rule)

	for i, c := range []struct {
		method, path, key, body string
		would                   string
	}{
		{"POST", "/x?status=201", "order-0001", `{"a":1}`, "committed"},
		{"POST", "/x?status=201", "order-0001", `{"a":1}`, "replayed"},
		{"POST", "/x?status=201", "order-0001", `{"a":2}`, "refused idempotency_key_conflict"},
		{"POST", "/x?status=500", "order-0002", `{"a":1}`, "uncertain"},
		{"POST", "/x?status=500", "order-0002", `{"a":1}`, "refused idempotency_uncertain"},
		{"POST", "/x?status=404", "order-0003", ``, "failed"},
		{"POST", "/x?status=404", "order-0003", ``, "replayed"},
		{"POST", "/x?status=429", "order-0004", ``, "released"},
		{"POST", "/x?status=401", "order-0008", `{"a":1}`, "released"},
		{"POST", "/x?status=401", "order-0008", `{"a":2}`, "released"}, // anybody may use the key next, with another request
		{"POST", "/x?status=200", "", `{"a":1}`, "refused idempotency_key_missing"},
		{"POST", "/x?status=200", "order-0005", strings.Repeat("x", 101), "refused request_too_large"},
		{"POST", "/y/..;/x?status=200", "order-0006", ``, "committed"},
		{"GET", "/x?status=200", "", ``, ""},
		{"POST", "/x?status=200", "order-0007", ``, "released"}, // the service's fifteenth request: a soft failure by the rule above
	} {
		before := runs.Load()
		resp := gw.send(c.method, c.path, c.key, c.body)
		if want := c.path[len(c.path)-3:]; fmt.Sprint(resp.status) != want || resp.code != "" || string(resp.body) != fmt.Sprintf(`{"run":%d}`, before+1) {
			t.Errorf("observed request %d: response = %d %s, want the service's own, with status %s",
				i, resp.status, resp.body, want)
		}
		if got := gw.nextObserveModeOutcome(t); got != c.would {
			t.Errorf("observed request %d, %s: reported outcome = %q, want %q", i, c.path, got, c.would)
		}
	}
}

// Observing leaves nothing behind that would affect guarded requests later.
func TestObserve_RecordsKeysInASeparateNamespace(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{Mode: gateway.Observe})
	gw.assertStatusAndCode(gw.post("/x?status=500", "order-0001", ""), 500, "")
	gw.nextObserveModeOutcome(t)
	gw.assertKeyStatus(t, "order-0001", "")
	c, err := gw.newClient(t).In("default-observed")
	if err != nil {
		t.Fatal(err)
	}
	rec, err := c.Get(t.Context(), client.GetRequest{Key: "order-0001"})
	if err != nil || rec.Status != "failed" {
		t.Errorf("record in default-observed = %+v, %v; want the status failed", rec, err)
	}
	rule := gateway.Rule{Upstream: parseURLOrFail(t, upstream)}
	if err := gw.guard.SetRules([]gateway.Rule{rule}); err != nil {
		t.Fatal(err)
	}
	gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", ""), 201, "")
	gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", ""), 201, "")
	if runs.Load() != 2 {
		t.Errorf("the service ran %d times, want 2: once observed and once guarded", runs.Load())
	}
}

func TestObserve_WorksForANamespaceThatKeepsItsKeysForever(t *testing.T) {
	t.Parallel()
	gw, log := proxyStarter(t)(startCluster(t), new(countingService).serveReceipt, gateway.Rule{Mode: gateway.Observe, Namespace: "checkout"})
	gw.setPolicy(t, "checkout", `{"keepForever":true}`)
	gw.post("/pay", "order-0001", "")
	gw.nextObserveModeOutcome(t)
	log.assertTimesLogged(t, 0, "observing is not possible")
	gw.withLock(func() {
		if ns, ok := gw.machine.Namespace("checkout-observed"); !ok || ns.Policy.KeepForever {
			t.Errorf("the namespace of observe mode = %+v, want one that forgets its keys", ns)
		}
	})
}

// An ambiguous path passes if nothing is guarded, and never bypasses another rule.
func TestObserve_AmbiguousPathBypassesNoEnforcedRule(t *testing.T) {
	t.Parallel()
	upstream, _ := startStatusEchoUpstream(t)
	u := parseURLOrFail(t, upstream)
	gw := startProxy(t, upstream, gateway.Rule{})
	for mode, want := range map[gateway.Mode]int{gateway.Enforce: 400, gateway.Observe: 201} {
		err := gw.guard.SetRules([]gateway.Rule{
			{Path: "/pay/*", Upstream: u, Mode: mode}, {Path: "/*", Upstream: u, Mode: gateway.Observe},
		})
		if err != nil {
			t.Fatal(err)
		}
		if resp := gw.post("/free/..%2fpay/x?status=201", "order-0001", ""); resp.status != want {
			t.Errorf("ambiguous path beside a rule in mode %s: response = %d %s, want %d",
				mode, resp.status, resp.body, want)
		}
		nodetest.Receive(t, gw.events)
	}
}

// Whatever happens to the cluster, observed requests pass without delay. Here the
// cluster never responds.
func TestObserve_RequestsPassWhileTheClusterIsDown(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := &testGateway{testCluster: startCluster(t), t: t, events: make(chan gateway.Event, 100)}
	transport := &blockingTransport{next: gw.testCluster.server.Client().Transport}
	c, err := client.New(client.WithEndpoints(gw.testCluster.server.URL), client.WithoutDiscovery(), client.WithTransport(transport))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	rules := []gateway.Rule{{Mode: gateway.Observe, Upstream: parseURLOrFail(t, upstream)}}
	if gw.guard, err = gateway.New(gateway.Config{Client: c, Rules: rules, Observe: func(e gateway.Event) { gw.events <- e }}); err != nil {
		t.Fatal(err)
	}
	gw.startServerAndClient(gw.guard.Proxy())
	gw.httpClient.Timeout = time.Minute

	if err := gw.guard.Check(t.Context()); err != nil {
		t.Errorf("Check in observe mode = %v, want nil", err)
	}
	gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", ""), 201, "")
	if got := gw.nextObserveModeOutcome(t); got != "committed" {
		t.Errorf("reported outcome while the cluster responds = %q, want committed", got)
	}

	transport.closed.Lock()
	open := sync.OnceFunc(transport.closed.Unlock)
	defer open()
	for i := range 50 {
		gw.assertStatusAndCode(gw.post("/x?status=201", fmt.Sprintf("order-1%03d", i), ""), 201, "")
		if len(gw.events) != 0 {
			t.Error("an observed request waited for its claim")
		}
	}
	if err := gw.guard.Check(t.Context()); err != nil {
		t.Errorf("Check in observe mode while the cluster hangs = %v, want nil", err)
	}

	open()
	for range 50 {
		gw.nextObserveModeOutcome(t)
	}

	gw.guard.ExpectTimeout(gateway.SetRealClaimTimeout)
	gw.withLock(func() { gw.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	gw.assertStatusAndCode(gw.post("/x?status=201", "order-0002", ""), 201, "")
	if got := gw.nextObserveModeOutcome(t); got != "refused idempotency_unavailable" {
		t.Errorf("reported outcome while the cluster is unavailable = %q, want refused idempotency_unavailable", got)
	}
	gw.withLock(func() { gw.fault = nil }) // claims that have timed out are abandoned
	if runs.Load() != 52 {
		t.Errorf("the service ran %d times, want all 52 observed requests", runs.Load())
	}
}

// blockingTransport holds calls while it is closed, even beyond their deadlines.
type blockingTransport struct {
	closed sync.RWMutex
	next   http.RoundTripper
}

func (b *blockingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	b.closed.RLock()
	defer b.closed.RUnlock()
	return b.next.RoundTrip(r)
}

// A duplicate that arrives while the first request is in progress would have got
// in_flight.
func TestObserve_ConcurrentDuplicateIsReportedAsInFlight(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}, 2), make(chan struct{})
	gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
		var body struct{ A int }
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil || body.A != 1 { // does not read to the end of the body
			t.Errorf("the handler decoded the observed body as %+v (%v), want A = 1", body, err)
		}
		arrived <- struct{}{}
		if r.URL.Query().Get("wait") == "" {
			return
		}
		nodetest.Receive(t, release)
	}, gateway.Rule{Mode: gateway.Observe, Operation: "pay"})

	gw.assertStatusAndCode(gw.post("/x", "order-0001", `{"a":1}`), 200, "")
	nodetest.Receive(t, arrived)
	if got := gw.nextObserveModeOutcome(t); got != "committed" {
		t.Errorf("reported outcome of a single request = %q, want committed", got)
	}

	first := make(chan testResponse)
	go func() { first <- gw.post("/x?wait=1", "order-0002", `{"a":1}`) }()
	nodetest.Receive(t, arrived)
	waitUntil(t, "the first request has its claim", func() bool {
		c, _ := gw.newClient(t).In("default-observed")
		_, err := c.Get(t.Context(), client.GetRequest{Key: "order-0002"})
		return err == nil
	})

	decided := func() (n uint64) { gw.withLock(func() { n = gw.machine.Index() }); return n }
	before := decided()
	second := make(chan testResponse)
	go func() { second <- gw.post("/x?wait=1", "order-0002", `{"a":1}`) }()
	nodetest.Receive(t, arrived) // both requests are in the service at the same time, as without a gateway
	waitUntil(t, "the duplicate has asked for the key", func() bool { return decided() > before })

	close(release)
	gw.assertStatusAndCode(nodetest.Receive(t, first), 200, "")
	gw.assertStatusAndCode(nodetest.Receive(t, second), 200, "")
	outcomes := map[string]bool{gw.nextObserveModeOutcome(t): true, gw.nextObserveModeOutcome(t): true}
	if !outcomes["committed"] || !outcomes["refused idempotency_in_flight"] {
		t.Errorf("reported outcomes of two concurrent copies = %v, want committed and refused idempotency_in_flight",
			outcomes)
	}
}

// A stream passes while it is written. If it breaks off, the caller notices.
func TestObserve_StreamsPassUnbuffered(t *testing.T) {
	t.Parallel()
	next := make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "one\n")
		_ = http.NewResponseController(w).Flush()
		nodetest.Receive(t, next)
		if r.URL.Path == "/cut" {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, "two\n")
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{Mode: gateway.Observe})

	for path, would := range map[string]string{"/whole": "committed", "/cut": "uncertain"} {
		req, _ := http.NewRequest("POST", gw.server.URL+path, strings.NewReader("{}"))
		req.Header.Set("Idempotency-Key", "order-"+path[1:]+"-1")
		res, err := gw.httpClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}

		r := bufio.NewReader(res.Body)
		if line, err := r.ReadString('\n'); line != "one\n" { // before the service continues
			t.Fatalf("%s: first line of the observed stream = %q (%v), want one", path, line, err)
		}
		next <- struct{}{}
		if rest, err := io.ReadAll(r); (err == nil && string(rest) == "two\n") != (path == "/whole") {
			t.Errorf("%s: rest of the observed stream = %q (%v), want a regular end only for /whole", path, rest, err)
		}
		res.Body.Close()
		if got := gw.nextObserveModeOutcome(t); got != would {
			t.Errorf("%s: reported outcome = %s, want %s", path, got, would)
		}
	}
}

// Requests that would have been replayed or refused are logged, a few lines per second.
func TestObserve_LogIsRateLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testObserve_LogIsRateLimited)
}

func testObserve_LogIsRateLimited(t *testing.T) {
	var runs atomic.Int32
	log := &testio.Buffer{}
	guard, err := gateway.New(gateway.Config{
		Client: oncedtest.New(t).Client(), Rules: []gateway.Rule{{Mode: gateway.Observe, Name: "pay"}}, Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	handler := guard.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.Add(1) }))
	for range 200 {
		w := httptest.NewRecorder()
		if handler.ServeHTTP(w, httptest.NewRequest("POST", "/x", nil)); w.Code != 200 {
			t.Fatalf("observed request without a key: status = %d, want 200", w.Code)
		}
	}
	if err := guard.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	n := log.CountLinesWith("would have been refused", "rule=pay", "code=idempotency_key_missing", "correlation=")
	if n != 10 || runs.Load() != 200 {
		t.Errorf("%d log lines for %d observed requests, want 10 for 200", n, runs.Load())
	}
}

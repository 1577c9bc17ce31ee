package gateway_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// startStatusEchoUpstream returns an upstream that responds with the status in the query and
// counts its requests.
func startStatusEchoUpstream(t *testing.T) (url string, runs *atomic.Int32) {
	runs = new(atomic.Int32)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n := runs.Add(1)
		status, _ := strconv.Atoi(r.URL.Query().Get("status"))
		if status == 200 {
			w.Header().Set("Content-Type", "application/json")
		}
		w.WriteHeader(status)
		if status != 204 && status != 304 {
			fmt.Fprintf(w, `{"run":%d}`, n)
		}
	}))
	t.Cleanup(s.Close)
	return s.URL, runs
}

// B57: what each status does to the key, as in the table of docs/gateway/start.md.
func TestB57_ClassificationTable(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{})

	for status, want := range map[int]string{
		200: "committed", 201: "committed", 202: "committed", 204: "committed", 299: "committed",
		301: "committed", 302: "committed", 303: "committed", 304: "committed", 307: "committed",
		400: "failed", 402: "failed", 404: "failed", 410: "failed", 422: "failed", 451: "failed",
		408: "uncertain", 409: "uncertain",
		401: "released", 403: "released", 407: "released", 425: "released", 429: "released",
		500: "uncertain", 501: "uncertain", 502: "uncertain", 503: "uncertain", 504: "uncertain", 599: "uncertain",
	} {
		key, path := fmt.Sprintf("status-%d", status), fmt.Sprintf("/x?status=%d", status)
		before := runs.Load()
		first := gw.assertStatus(gw.post(path, key, "{}"), status, "")
		gw.assertKeyStatus(t, key, want)

		again := gw.post(path, key, "{}")
		ran := runs.Load() - before
		switch want {
		case "committed", "failed":
			gw.assertReplayed(first, again)
			if ran != 1 {
				t.Errorf("status %d: request and retry ran %d times, want once", status, ran)
			}
			if rec := gw.getRecord(t, key); want == "failed" && rec.ErrorCode != fmt.Sprintf("http_%d", status) {
				t.Errorf("status %d: the record's errorCode = %q, want http_ and the status", status, rec.ErrorCode)
			}
		case "released":
			gw.assertStatus(again, status, "")
			if ran != 2 {
				t.Errorf("status %d: request and retry ran %d times, want twice, since the key is released",
					status, ran)
			}
		default:
			gw.assertStatus(again, 409, "idempotency_uncertain")
			if ran != 1 || again.header.Get("Retry-After") != "" {
				t.Errorf("status %d: %d runs, and the retry got the headers %v; want 1 run and no Retry-After",
					status, ran, again.header)
			}
		}
	}
}

// A rule's action for a status, or for its class, replaces the default.
func TestTable_RulesOwnStatuses(t *testing.T) {
	t.Parallel()
	upstream, _ := startStatusEchoUpstream(t)
	rule := gateway.Rule{Statuses: make([]gateway.StatusRule, 4)}
	for i, s := range []string{"5xx=release", "503=uncertain", "404=release", "2xx=uncertain"} {
		if err := rule.Statuses[i].UnmarshalText([]byte(s)); err != nil {
			t.Fatal(err)
		}
	}
	gw := startProxy(t, upstream, rule)
	for status, want := range map[int]string{500: "released", 503: "uncertain", 404: "released", 402: "failed", 200: "uncertain"} {
		gw.assertStatus(gw.post(fmt.Sprintf("/x?status=%d", status), fmt.Sprintf("status-%d", status), "{}"), status, "")
		gw.assertKeyStatus(t, fmt.Sprintf("status-%d", status), want)
	}
}

// B53: the same key with another method, path, query, content type or body is a
// conflict, and shows nothing of the first request. B54: JSON that is only written
// differently is the same.
func TestB53_B54_Identity(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{})
	gw.assertStatus(gw.post("/a?status=200&x=1", "order-0001", `{"a":1,"b":[1,2]}`), 200, "")

	for name, resp := range map[string]testResponse{
		"method":       gw.send("PUT", "/a?status=200&x=1", "order-0001", `{"a":1,"b":[1,2]}`),
		"path":         gw.post("/b?status=200&x=1", "order-0001", `{"a":1,"b":[1,2]}`),
		"query":        gw.post("/a?status=200&x=2", "order-0001", `{"a":1,"b":[1,2]}`),
		"query order":  gw.post("/a?x=1&status=200", "order-0001", `{"a":1,"b":[1,2]}`),
		"content type": gw.post("/a?status=200&x=1", "order-0001", `{"a":1,"b":[1,2]}`, "Content-Type", "application/json; charset=utf-8"),
		"body":         gw.post("/a?status=200&x=1", "order-0001", `{"a":1,"b":[2,1]}`),
		"no body":      gw.post("/a?status=200&x=1", "order-0001", ""),
		"big number":   gw.post("/a?status=200&x=1", "order-0001", `{"a":9007199254740993,"b":[1,2]}`),
	} {
		if resp.status != 422 || resp.code != "idempotency_key_conflict" || strings.Contains(string(resp.body), "run") {
			t.Errorf("same key, other request (%s): %d %s, want 422 idempotency_key_conflict without the first response",
				name, resp.status, resp.body)
		}
	}

	for _, body := range []string{`{"b":[1,2],"a":1}`, ` { "a" : 1.0, "b":[1,2] } `} {
		if resp := gw.assertStatus(gw.post("/a?status=200&x=1", "order-0001", body), 200, ""); resp.header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("a retry with the equivalent JSON %s was not replayed", body)
		}
	}

	// Other bodies are compared byte for byte.
	gw.assertStatus(gw.post("/a?status=200", "order-0002", "a=1&b=2", "Content-Type", "application/x-www-form-urlencoded"), 200, "")
	gw.assertStatus(gw.post("/a?status=200", "order-0002", "b=2&a=1", "Content-Type", "application/x-www-form-urlencoded"), 422, "idempotency_key_conflict")
	if n := runs.Load(); n != 2 {
		t.Errorf("the service ran %d times for two keys, want 2", n)
	}
	if rec := gw.getRecord(t, "order-0001"); rec.Operation != "POST /a" {
		t.Errorf("recorded operation = %q, want POST /a", rec.Operation)
	}

	long := "/" + strings.Repeat("x", 200)
	gw.assertStatus(gw.post(long+"?status=200", "order-0003", ""), 200, "")
	gw.assertStatus(gw.post(long+"y?status=200", "order-0003", ""), 422, "idempotency_key_conflict")
}

// B55: a request is refused if it has no key, a malformed one, or two that differ.
func TestB55_Keys(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	var rule gateway.Rule
	rule.Keys = []gateway.KeySource{
		{Kind: "body", Name: "/meta/key"},
		{Kind: "header", Name: "Idempotency-Key"},
		{Kind: "header", Name: "X-Request-Key"},
	}
	gw := startProxy(t, upstream, rule)
	const path = "/x?status=201"

	for name, c := range map[string]struct {
		resp testResponse
		code string
	}{
		"none":           {gw.post(path, "", `{}`), "idempotency_key_missing"},
		"empty":          {gw.post(path, "", `{}`, "Idempotency-Key", ""), "idempotency_key_missing"},
		"spaces":         {gw.post(path, "   ", `{}`), "idempotency_key_missing"},
		"long":           {gw.post(path, strings.Repeat("k", 256), `{}`), "idempotency_key_invalid"},
		"characters":     {gw.post(path, "order\t0001", `{}`), "idempotency_key_invalid"},
		"list":           {gw.post(path, "order-0001, order-0002", `{}`), "idempotency_key_invalid"},
		"body null":      {gw.post(path, "order-0001", `{"meta":{"key":null}}`), "idempotency_key_missing"},
		"body fraction":  {gw.post(path, "", `{"meta":{"key":12345678.5}}`), "idempotency_key_invalid"},
		"body line":      {gw.post(path, "", `{"meta":{"key":"a\nb"}}`), "idempotency_key_invalid"},
		"differ":         {gw.post(path, "order-0001", `{"meta":{"key":"order-0002"}}`), "idempotency_key_invalid"},
		"headers differ": {gw.post(path, "order-0001", `{}`, "X-Request-Key", "order-0002"), "idempotency_key_invalid"},
		"member twice":   {gw.post(path, "order-0001", `{"meta":{"key":"order-0001"},"meta":{"key":"order-0002"}}`), "invalid_request"},
		"malformed":      {gw.post(path, "order-0001", `{"meta":`), "invalid_request"},
		"typed as text":  {gw.post(path, "order-0001", `{"meta":{"key":"order-0002"}}`, "Content-Type", "text/plain"), "idempotency_key_invalid"},
	} {
		if c.resp.status != 400 || c.resp.code != c.code {
			t.Errorf("bad key (%s): response = %d %s %s, want 400 %s", name, c.resp.status, c.resp.code, c.resp.body, c.code)
		}
	}
	if n := runs.Load(); n != 0 {
		t.Fatalf("%d requests with a bad key reached the upstream, want none", n)
	}

	gw.assertStatus(gw.post(path, `"order-0001"`, `{"meta":{"key":"order-0001"}}`), 201, "") // the quoted form is the same key
	gw.assertStatus(gw.post(path, "", `{"meta":{"key":"order-0002"}}`), 201, "")
	gw.assertStatus(gw.post(path, "", `{}`, "X-Request-Key", "order-0003"), 201, "")
	// Others pass through, with or without a key.
	for _, method := range []string{"GET", "HEAD", "OPTIONS"} {
		gw.assertStatus(gw.send(method, path, "x", ""), 201, "")
	}
}

// If the cluster does not respond, the caller gets 503 with Retry-After, and the service
// is not called.
func TestB66_ClusterAway(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw, _ := startClusterAt(t, unusedAddress(t)).newGatewayWithLog(t, gateway.Rule{Upstream: parseURL(t, upstream)})
	gw.serve(gw.guard.Proxy())
	gw.guard.ExpectTimeout(gateway.RealClaimTimeout)
	gw.withLock(func() { gw.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	if resp := gw.assertStatus(gw.post("/x?status=200", "order-0001", ""), 503, "idempotency_unavailable"); resp.header.Get("Retry-After") == "" {
		t.Errorf("503 while the cluster is unavailable: headers = %v, want Retry-After", resp.header)
	}
	// That does not depend on how long a duplicate would wait.
	waits := startProxy(t, upstream, gateway.Rule{OnDuplicate: gateway.Wait, Wait: time.Hour})
	waits.guard.ExpectTimeout(gateway.RealClaimTimeout)
	waits.withLock(func() { waits.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	waits.assertStatus(waits.post("/x?status=200", "order-0001", ""), 503, "idempotency_unavailable")
	gw.testCluster.server.CloseClientConnections()
	gw.testCluster.server.Listener.Close()
	began := time.Now()
	gw.assertStatus(gw.post("/x?status=200", "order-0001", ""), 503, "idempotency_unavailable")
	t.Logf("answered after %s", time.Since(began))
	gw.assertStatus(gw.send("GET", "/x?status=200", "", ""), 200, "") // reads still pass
	if n := runs.Load(); n != 1 {
		t.Errorf("the service ran %d times while the cluster was unavailable, want only the one GET", n)
	}
}

// A body that is larger than the limit is refused, whether or not it has a
// Content-Length.
func TestTooLarge(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{MaxRequestBody: 10})
	gw.assertStatus(gw.post("/x?status=200", "order-0001", "12345678901", "Content-Type", "text/plain"), 413, "request_too_large")
	req, _ := http.NewRequest("POST", gw.server.URL+"/x?status=200", io.MultiReader(strings.NewReader("12345678901")))
	req.Header.Set("Idempotency-Key", "order-0001")
	gw.assertStatus(gw.doRequest(req), 413, "request_too_large")
	if runs.Load() != 0 {
		t.Error("a request with a body over the limit reached the service")
	}
	gw.assertStatus(gw.post("/x?status=200", "order-0001", "1234567890", "Content-Type", "text/plain"), 200, "")
}

// Problems between the gateway and the cluster are not shown to the caller.
func TestRefusals_OwnTrouble(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{Namespace: "nowhere"})
	gw.assertStatus(gw.post("/x?status=200", "order-0001", ""), 503, "idempotency_unavailable")
	if runs.Load() != 0 {
		t.Error("the service ran although the rule's namespace does not exist")
	}
}

// If the settlement does not get through, neither the response nor the outcome is lost:
// the caller gets the response after settleWait, and the record gets the outcome when the
// cluster is back.
func TestSettlementIsLate(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{})
	gw.guard.ExpectTimeout(gateway.RealSettleTimeout)
	gw.withLock(func() {
		gw.onSettle = func() error { return &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedUnknown} }
	})
	resp := gw.assertStatus(gw.post("/x?status=201", "order-0001", ""), 201, "")
	if resp.header.Get("Onced-Outcome") != "unrecorded" {
		t.Errorf("response while the commit fails: headers = %v, want Onced-Outcome: unrecorded", resp.header)
	}
	gw.assertStatus(gw.post("/x?status=201", "order-0001", ""), 409, "idempotency_in_flight")
	gw.withLock(func() { gw.onSettle = nil })
	waitUntil(t, "the outcome is recorded", func() bool { return gw.getRecord(t, "order-0001").Status == "committed" })
	gw.assertReplayed(resp, gw.post("/x?status=201", "order-0001", ""))
	if runs.Load() != 1 {
		t.Errorf("the service ran %d times, want once", runs.Load())
	}
}

// Duplicates: replay, reject, wait.
func TestDuplicates(t *testing.T) {
	t.Parallel()
	gate := make(chan struct{})
	arrived := make(chan struct{}, 10)
	handler := func(w http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		nodetest.Receive(t, gate)
		w.WriteHeader(201)
	}

	t.Run("reject", func(t *testing.T) {
		upstream, _ := startStatusEchoUpstream(t)
		gw := startProxy(t, upstream, gateway.Rule{OnDuplicate: gateway.Reject})
		gw.assertStatus(gw.post("/x?status=201", "order-0001", ""), 201, "")
		resp := gw.assertStatus(gw.post("/x?status=201", "order-0001", ""), 409, "idempotency_duplicate")
		if !strings.Contains(string(resp.body), `"status":"committed"`) {
			t.Errorf("refusal of a duplicate = %s, want the status committed in it", resp.body)
		}
	})

	t.Run("wait", func(t *testing.T) {
		gw := startMiddleware(t, handler, gateway.Rule{OnDuplicate: gateway.Wait})
		answers := make(chan testResponse, 3)
		for range 3 {
			go func() { answers <- gw.post("/x", "order-0001", "") }()
		}
		nodetest.Receive(t, arrived)
		close(gate)
		replayed := 0
		for range 3 {
			resp := gw.assertStatus(nodetest.Receive(t, answers), 201, "")
			if resp.header.Get("Idempotent-Replayed") == "true" {
				replayed++
			}
		}
		if replayed != 2 || len(arrived) != 0 {
			t.Errorf("two waiting duplicates: %d replays and %d further runs, want 2 and 0", replayed, len(arrived))
		}
	})
}

// A rule that replays needs a namespace that does so too. The error contains the
// command.
func TestCheck(t *testing.T) {
	t.Parallel()
	upstream, _ := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{Namespace: "orders"})
	var policy *gateway.PolicyError
	if err := gw.guard.Check(t.Context()); !errors.As(err, &policy) || policy.Command != "onced ns set orders" {
		t.Errorf("Check without the namespace = %v, want a PolicyError whose command creates it", err)
	}

	trades := gateway.TradingWebhook()
	trades.Namespace = "trading"
	if err := gw.guard.CheckRules(t.Context(), []gateway.Rule{trades}); !errors.As(err, &policy) ||
		policy.Command != "onced ns set trading --preset gateway" {
		t.Errorf("CheckRules without the trading namespace = %v, want a PolicyError with --preset gateway", err)
	}

	gw.setPolicy(t, "orders", `{"preset":"gateway"}`)
	if err := gw.guard.Check(t.Context()); !errors.As(err, &policy) || policy.Command != "onced ns set orders --preset strict" {
		t.Errorf("Check of a namespace with the policy preset gateway = %v, want a PolicyError with --preset strict",
			err)
	}

	gw.setPolicy(t, "orders", `{"preset":"strict","onDuplicate":"reject"}`)
	if err := gw.guard.Check(t.Context()); !errors.As(err, &policy) || policy.Command != "onced ns set orders --on-duplicate replay" {
		t.Errorf("Check of a namespace that rejects duplicates = %v, want a PolicyError with --on-duplicate replay",
			err)
	}
	// If the cluster refuses duplicates, the caller still gets 409.
	gw.assertStatus(gw.post("/x?status=201", "order-0001", ""), 201, "")
	gw.assertStatus(gw.post("/x?status=201", "order-0001", ""), 409, "idempotency_duplicate")
	if err := gw.guard.CheckRules(t.Context(), []gateway.Rule{{Namespace: "orders", OnDuplicate: gateway.Reject}}); err != nil {
		t.Errorf("CheckRules when rule and namespace both reject duplicates = %v, want nil", err)
	}

	gw.setPolicy(t, "orders", `{"onDuplicate":"replay"}`)
	if err := gw.guard.Check(t.Context()); err != nil {
		t.Error(err)
	}

	gw.guard.ExpectTimeout(gateway.RealClaimTimeout)
	gw.withLock(func() { gw.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if err := gw.guard.Check(ctx); !errors.Is(err, client.ErrUnavailable) || errors.As(err, &policy) {
		t.Errorf("Check while the cluster is unavailable = %v, want ErrUnavailable and no PolicyError", err)
	}
}

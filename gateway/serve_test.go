package gateway_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// A request that cannot be guarded neither claims its key nor reaches the service.
func TestRefusals_BadRequestNeitherClaimsNorRuns(t *testing.T) {
	t.Parallel()
	broken := func(start string) io.ReadCloser {
		return io.NopCloser(io.MultiReader(strings.NewReader(start), iotest.ErrReader(io.ErrUnexpectedEOF)))
	}
	plain := gateway.Rule{Path: "/orders", MaxRequestBody: 100}
	byHeader := gateway.Rule{TrustedProxies: loopbackNetworks} // the namespace names the header
	unverified := gateway.Rule{Caller: gateway.CallerFunc(func(*http.Request) (string, error) {
		return "alice", errors.New("the session has expired")
	})}

	for _, c := range []struct {
		name       string
		middleware bool
		rule       gateway.Rule
		change     func(*http.Request)
		status     int
		detail     string
	}{
		{"an HTTP/2 preface", true, plain, func(r *http.Request) { r.Method = "PRI" }, 400, "HTTP/2 without TLS"},
		{"another spelling of the path", true, plain, func(r *http.Request) {
			r.URL.Path, r.RequestURI = "/x/../orders", "/x/../orders"
		}, 400, "more than one spelling"},
		{"gRPC", false, plain, func(r *http.Request) {
			r.ProtoMajor = 2
			r.Header.Set("Content-Type", "application/grpc")
		}, 400, "does not proxy gRPC"},
		{"a body that breaks off", false, plain, func(r *http.Request) {
			r.Body, r.ContentLength = broken("amount=1"), 10
		}, 400, "ends before its Content-Length"},
		{"a body that is announced as too large", false, plain, func(r *http.Request) {
			r.Body, r.ContentLength = broken(""), 101
		}, 413, "request_too_large"},
		{"an unknown mode", false, gateway.TradingWebhook(), func(r *http.Request) {
			r.Body, r.ContentLength = io.NopCloser(strings.NewReader(`{"mode":"Live"}`)), -1
		}, 400, "the value at /mode must be"},
		{"two callers", false, byHeader, func(r *http.Request) { r.Header["X-Who"] = []string{"alice", "bob"} }, 401, "more than once"},
		{"a caller that a proxy would remove", false, byHeader, func(r *http.Request) {
			r.Header.Set("X-Who", "alice")
			r.Header.Set("Connection", "X-Who")
		}, 401, "the Connection header names"},
		{"a caller with an error", true, unverified, func(*http.Request) {}, 401, "caller_unknown"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var runs atomic.Int32
			service := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.Add(1) })
			var gw *testGateway
			if c.middleware {
				gw = startMiddleware(t, service, c.rule)
			} else {
				upstream := httptest.NewServer(service)
				t.Cleanup(upstream.Close)
				gw = startProxy(t, upstream.URL, c.rule)
			}
			if c.rule.TrustedProxies != nil {
				gw.setPolicy(t, "default", `{"caller":"header:X-Who"}`)
			}

			r := httptest.NewRequest(http.MethodPost, "/orders", strings.NewReader("amount=100"))
			r.Header.Set("Idempotency-Key", "order-0001")
			r.RemoteAddr = "127.0.0.1:1"
			c.change(r)
			w := httptest.NewRecorder()
			gw.server.Config.Handler.ServeHTTP(w, r)

			if w.Code != c.status || !strings.Contains(w.Body.String(), c.detail) || runs.Load() != 0 {
				t.Errorf("response = %d %s after %d runs, want %d, %q and no run",
					w.Code, w.Body, runs.Load(), c.status, c.detail)
			}
			gw.assertKeyStatus(t, "order-0001", "")
		})
	}
}

// callerRuleRewritingTransport shows the caller rule none as one that this version does not know.
type callerRuleRewritingTransport struct{ http.Transport }

func (u *callerRuleRewritingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := u.Transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	res.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte(`"caller":"none"`), []byte(`"caller":"iris"`))))
	return res, err
}

// A guard cannot find the records of a caller rule that it does not know.
func TestRefusals_UnknownCallerRuleGives503(t *testing.T) {
	t.Parallel()
	gw := &testGateway{testCluster: startCluster(t), t: t}
	gw.setPolicy(t, "default", `{"caller":"none"}`)
	c, err := client.New(client.WithEndpoints(gw.testCluster.server.URL), client.WithoutDiscovery(),
		client.WithTransport(&callerRuleRewritingTransport{http.Transport{DisableKeepAlives: true}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if gw.guard, err = gateway.New(gateway.Config{Client: c, Rules: []gateway.Rule{{}}}); err != nil {
		t.Fatal(err)
	}
	gw.startServerAndClient(gw.guard.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the handler ran under a caller rule that the guard does not know")
	})))
	gw.assertStatusAndCode(gw.post("/orders", "order-0001", "{}"), 503, "idempotency_unavailable")
	gw.assertKeyStatus(t, "order-0001", "")
}

// If the cluster does not respond, the caller gets 503 with Retry-After, and the service
// is not called.
func TestB66_UnavailableClusterGives503AndRunsNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw, _ := startClusterOnAddress(t, unusedAddress(t)).upgradeAndNewGatewayWithLog(t,
		gateway.Rule{Upstream: parseURLOrFail(t, upstream)})
	gw.startServerAndClient(gw.guard.Proxy())
	gw.guard.ExpectTimeout(gateway.SetRealClaimTimeout)
	gw.withLock(func() { gw.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	resp := gw.assertStatusAndCode(gw.post("/x?status=200", "order-0001", ""), 503, "idempotency_unavailable")
	if resp.header.Get("Retry-After") == "" {
		t.Errorf("503 while the cluster is unavailable: headers = %v, want Retry-After", resp.header)
	}
	// That does not depend on how long a duplicate would wait.
	waits := startProxy(t, upstream, gateway.Rule{OnDuplicate: gateway.Wait, Wait: time.Hour})
	waits.guard.ExpectTimeout(gateway.SetRealClaimTimeout)
	waits.withLock(func() { waits.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	waits.assertStatusAndCode(waits.post("/x?status=200", "order-0001", ""), 503, "idempotency_unavailable")
	gw.testCluster.server.CloseClientConnections()
	gw.testCluster.server.Listener.Close()
	began := time.Now()
	gw.assertStatusAndCode(gw.post("/x?status=200", "order-0001", ""), 503, "idempotency_unavailable")
	t.Logf("answered after %s", time.Since(began))
	gw.assertStatusAndCode(gw.send("GET", "/x?status=200", "", ""), 200, "") // reads still pass
	if n := runs.Load(); n != 1 {
		t.Errorf("the service ran %d times while the cluster was unavailable, want only the one GET", n)
	}
}

// A body that is larger than the limit is refused, whether or not it has a
// Content-Length.
func TestRequestBodyOverTheLimitGets413(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{MaxRequestBody: 10})
	gw.assertStatusAndCode(gw.post("/x?status=200", "order-0001", "12345678901", "Content-Type", "text/plain"),
		413, "request_too_large")
	req, _ := http.NewRequest("POST", gw.server.URL+"/x?status=200", io.MultiReader(strings.NewReader("12345678901")))
	req.Header.Set("Idempotency-Key", "order-0001")
	gw.assertStatusAndCode(gw.doRequest(req), 413, "request_too_large")
	if runs.Load() != 0 {
		t.Error("a request with a body over the limit reached the service")
	}
	gw.assertStatusAndCode(gw.post("/x?status=200", "order-0001", "1234567890", "Content-Type", "text/plain"), 200, "")
}

// Problems between the gateway and the cluster are not shown to the caller.
func TestRefusals_MissingNamespaceGives503(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{Namespace: "nowhere"})
	gw.assertStatusAndCode(gw.post("/x?status=200", "order-0001", ""), 503, "idempotency_unavailable")
	if runs.Load() != 0 {
		t.Error("the service ran although the rule's namespace does not exist")
	}
}

// Duplicates: replay, reject, wait.
func TestDuplicatesAreRejectedOrWaitAsConfigured(t *testing.T) {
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
		gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", ""), 201, "")
		resp := gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", ""), 409, "idempotency_duplicate")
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
			resp := gw.assertStatusAndCode(nodetest.Receive(t, answers), 201, "")
			if resp.header.Get("Idempotent-Replayed") == "true" {
				replayed++
			}
		}
		if replayed != 2 || len(arrived) != 0 {
			t.Errorf("two waiting duplicates: %d replays and %d further runs, want 2 and 0", replayed, len(arrived))
		}
	})
}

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

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
)

// A request that cannot be guarded neither claims its key nor reaches the service.
func TestRefusals_BeforeTheClaim(t *testing.T) {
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

// unknownCallerRuleTransport shows the caller rule none as one that this version does not know.
type unknownCallerRuleTransport struct{ http.Transport }

func (u *unknownCallerRuleTransport) RoundTrip(r *http.Request) (*http.Response, error) {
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
func TestRefusals_UnknownCallerRule(t *testing.T) {
	t.Parallel()
	gw := &testGateway{testCluster: startCluster(t), t: t}
	gw.setPolicy(t, "default", `{"caller":"none"}`)
	c, err := client.New(client.WithEndpoints(gw.testCluster.server.URL), client.WithoutDiscovery(),
		client.WithTransport(&unknownCallerRuleTransport{http.Transport{DisableKeepAlives: true}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if gw.guard, err = gateway.New(gateway.Config{Client: c, Rules: []gateway.Rule{{}}}); err != nil {
		t.Fatal(err)
	}
	gw.serve(gw.guard.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the handler ran under a caller rule that the guard does not know")
	})))
	gw.assertStatus(gw.post("/orders", "order-0001", "{}"), 503, "idempotency_unavailable")
	gw.assertKeyStatus(t, "order-0001", "")
}

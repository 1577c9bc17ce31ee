package gateway_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/gateway"
)

const problemTypeTemplate = "https://shop.example/docs/errors#{code}"

func (gw *testGateway) assertProblemType(resp testResponse, status int, code, want string) {
	gw.t.Helper()
	var p struct{ Type string }
	if err := json.Unmarshal(gw.assertStatusAndCode(resp, status, code).body, &p); err != nil || p.Type != want {
		gw.t.Errorf("the problem's type = %q (%v), want %q", p.Type, err, want)
	}
}

func TestProblemType_FollowsEachRoutesSetting(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer service.Close()
	to := parseURLOrFail(t, service.URL)
	gw := newTestGateway(t,
		gateway.Rule{Path: "/plain", Upstream: to},
		gateway.Rule{Path: "/orders", Upstream: to, ProblemType: problemTypeTemplate},
		gateway.Rule{Path: "/mail", Upstream: to, ProblemType: "https://mail.example/idempotency?lang=en&v=2"},
	)
	gw.startServerAndClient(gw.guard.Proxy())
	for path, want := range map[string]string{
		"/plain":  "https://onced.dev/problems/idempotency_key_missing",
		"/orders": "https://shop.example/docs/errors#idempotency_key_missing",
		"/mail":   "https://mail.example/idempotency?lang=en&v=2",
	} {
		gw.assertProblemType(gw.post(path, "", "{}"), 400, "idempotency_key_missing", want)
	}
	gw.assertProblemType(gw.post("/orders", "order-7001", "{}"), 502, "idempotency_uncertain", "https://shop.example/docs/errors#idempotency_uncertain")
	gw.assertProblemType(gw.send("GET", "/mail", "", ""), 502, "upstream_failed", "https://mail.example/idempotency?lang=en&v=2")
	gw.assertProblemType(gw.post("/nowhere", "", "{}"), 404, "route_not_found", "https://shop.example/docs/errors#route_not_found")
	gw.assertProblemType(gw.post("/a//b", "", "{}"), 400, "invalid_request", "https://shop.example/docs/errors#invalid_request")
}

// The setting is no part of a record, and a service's own problem keeps its type.
func TestProblemType_LeavesReplaysAndServiceProblemsUnchanged(t *testing.T) {
	t.Parallel()
	const declined = `{"type":"https://onced.dev/problems/card_declined","code":"card_declined"}`
	var runs atomic.Int32
	gw := startMiddleware(t, func(w http.ResponseWriter, _ *http.Request) {
		runs.Add(1)
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusPaymentRequired)
		_, _ = io.WriteString(w, declined)
	}, gateway.Rule{})
	first := gw.assertStatusAndCode(gw.post("/orders", "order-7001", "{}"), 402, "card_declined")

	if err := gw.guard.SetRules([]gateway.Rule{{ProblemType: problemTypeTemplate}}); err != nil {
		t.Fatal(err)
	}
	gw.assertReplayed(first, gw.post("/orders", "order-7001", "{}"))
	gw.assertProblemType(gw.post("/orders", "order-7001", "[]"), 422, "idempotency_key_conflict", "https://shop.example/docs/errors#idempotency_key_conflict")
	second := gw.post("/orders", "order-7002", "{}")
	if runs.Load() != 2 || string(first.body) != declined || string(second.body) != declined {
		t.Errorf("%d runs for two keys, and the responses %s and %s; want 2 runs and the service's problem unchanged",
			runs.Load(), first.body, second.body)
	}
}

// An outer guard recognises the refusal of an inner one, whatever its type.
func TestProblemType_NestedGuardIsStillRecognised(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t, gateway.Rule{ProblemType: problemTypeTemplate})
	gw.startServerAndClient(gw.guard.Middleware(gw.guard.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the handler ran although the outer guard holds its key")
	}))))
	gw.post("/orders", "order-7001", "{}")
	gw.assertKeyStatus(t, "order-7001", "released")
}

var badProblemTypes = map[string]string{
	"shop.example/errors":                                 "full URL",
	"/docs/errors":                                        "full URL",
	"https:///errors":                                     "full URL",
	"https://shop.example:port/":                          "full URL",
	"javascript:alert(1)":                                 "full URL",
	"https://{code}.shop.example/":                        "full URL",
	"https://shop.example{code}":                          "full URL",
	"https://shop.example/{Code}":                         "only placeholder is {code}",
	"https://shop.example/{code":                          "only placeholder is {code}",
	"https://shop.example/my errors":                      `cannot contain " "`,
	"https://shop.example/\n":                             `cannot contain "\n"`,
	"https://shop.example/\u00a0":                         `cannot contain "\u00a0"`,
	"https://shop.example/\xff":                           `cannot contain "\xff"`,
	"https://shop.example/?off=10%":                       "two hex digits",
	"https://shop.example/%{code}":                        "two hex digits",
	"https://ada:hunter2@shop.example/":                   "user or a password",
	"https://shop.example/" + strings.Repeat("a", 10_000): "may have 2000",
}

func TestProblemType_InvalidURLsAreRefused(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t, gateway.Rule{})
	for text, want := range badProblemTypes {
		err := gw.guard.SetRules([]gateway.Rule{{ProblemType: text}})
		if err == nil || !strings.Contains(err.Error(), "problem-type: ") || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("SetRules with the problem type %.50q = %v, want an error with %q and no password",
				text, err, want)
		}
	}
}

// Whatever is accepted gives callers a link.
func FuzzProblemType(f *testing.F) {
	f.Add(problemTypeTemplate)
	f.Add("http://[::1]:8080/{code}/{code}")
	for text := range badProblemTypes {
		f.Add(text)
	}
	guard := newTestGateway(f, gateway.Rule{}).guard
	f.Fuzz(func(t *testing.T, text string) {
		if guard.SetRules([]gateway.Rule{{ProblemType: text}}) != nil {
			return
		}
		response := httptest.NewRecorder()
		guard.Middleware(http.NotFoundHandler()).ServeHTTP(response, httptest.NewRequest("PRI", "/", nil))
		var p struct{ Type string }
		if err := json.Unmarshal(response.Body.Bytes(), &p); err != nil {
			t.Fatal(err)
		}
		if link, err := url.Parse(p.Type); err != nil || link.Host == "" || link.User != nil || strings.ContainsAny(p.Type, `{}<>" `) {
			t.Errorf("the accepted setting %q gives the type %q (%v), want a valid URL without a user",
				text, p.Type, err)
		}
	})
}

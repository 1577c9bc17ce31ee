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

const shopDocs = "https://shop.example/docs/errors#{code}"

func (f *front) hasType(g got, status int, code, want string) {
	f.t.Helper()
	var p struct{ Type string }
	if err := json.Unmarshal(f.is(g, status, code).body, &p); err != nil || p.Type != want {
		f.t.Errorf("the problem's type = %q (%v), want %q", p.Type, err, want)
	}
}

func TestProblemType_Gateway(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer service.Close()
	to := parseURL(t, service.URL)
	f := frontOf(t,
		gateway.Rule{Path: "/plain", Upstream: to},
		gateway.Rule{Path: "/orders", Upstream: to, ProblemType: shopDocs},
		gateway.Rule{Path: "/mail", Upstream: to, ProblemType: "https://mail.example/idempotency?lang=en&v=2"},
	)
	f.serve(f.guard.Proxy())
	for path, want := range map[string]string{
		"/plain":  "https://onced.dev/problems/idempotency_key_missing",
		"/orders": "https://shop.example/docs/errors#idempotency_key_missing",
		"/mail":   "https://mail.example/idempotency?lang=en&v=2",
	} {
		f.hasType(f.post(path, "", "{}"), 400, "idempotency_key_missing", want)
	}
	f.hasType(f.post("/orders", "order-7001", "{}"), 502, "idempotency_uncertain", "https://shop.example/docs/errors#idempotency_uncertain")
	f.hasType(f.send("GET", "/mail", "", ""), 502, "upstream_failed", "https://mail.example/idempotency?lang=en&v=2")
	f.hasType(f.post("/nowhere", "", "{}"), 404, "route_not_found", "https://shop.example/docs/errors#route_not_found")
	f.hasType(f.post("/a//b", "", "{}"), 400, "invalid_request", "https://shop.example/docs/errors#invalid_request")
}

// The setting is no part of a record, and a service's own problem keeps its type.
func TestProblemType_ChangesNoRecord(t *testing.T) {
	t.Parallel()
	const declined = `{"type":"https://onced.dev/problems/card_declined","code":"card_declined"}`
	var runs atomic.Int32
	f := newWrapped(t, func(w http.ResponseWriter, _ *http.Request) {
		runs.Add(1)
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusPaymentRequired)
		_, _ = io.WriteString(w, declined)
	}, gateway.Rule{})
	first := f.is(f.post("/orders", "order-7001", "{}"), 402, "card_declined")

	if err := f.guard.SetRules([]gateway.Rule{{ProblemType: shopDocs}}); err != nil {
		t.Fatal(err)
	}
	f.same(first, f.post("/orders", "order-7001", "{}"))
	f.hasType(f.post("/orders", "order-7001", "[]"), 422, "idempotency_key_conflict", "https://shop.example/docs/errors#idempotency_key_conflict")
	second := f.post("/orders", "order-7002", "{}")
	if runs.Load() != 2 || string(first.body) != declined || string(second.body) != declined {
		t.Errorf("%d runs for two keys, and the responses %s and %s; want 2 runs and the service's problem unchanged",
			runs.Load(), first.body, second.body)
	}
}

// An outer guard recognises the refusal of an inner one, whatever its type.
func TestProblemType_TwoGuardsInARow(t *testing.T) {
	t.Parallel()
	f := frontOf(t, gateway.Rule{ProblemType: shopDocs})
	f.serve(f.guard.Middleware(f.guard.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		t.Error("the handler ran although the outer guard holds its key")
	}))))
	f.post("/orders", "order-7001", "{}")
	f.want(t, "order-7001", "released")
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

func TestProblemType_BadValues(t *testing.T) {
	t.Parallel()
	f := frontOf(t, gateway.Rule{})
	for text, want := range badProblemTypes {
		err := f.guard.SetRules([]gateway.Rule{{ProblemType: text}})
		if err == nil || !strings.Contains(err.Error(), "problem-type: ") || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("SetRules with the problem type %.50q = %v, want an error with %q and no password",
				text, err, want)
		}
	}
}

// Whatever is accepted gives callers a link.
func FuzzProblemType(f *testing.F) {
	f.Add(shopDocs)
	f.Add("http://[::1]:8080/{code}/{code}")
	for text := range badProblemTypes {
		f.Add(text)
	}
	guard := frontOf(f, gateway.Rule{}).guard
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

package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/gorilla/mux"
)

// TestRouteCache_AgreesWithTheRouter: a cached path leads to the same route as the router,
// and paths that must not be cached are not.
func TestRouteCache_AgreesWithTheRouter(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("other", `{}`)
	ts.reserveKey("memo-key-0001", attemptA)
	ask := func(verb, path string) {
		for range 2 {
			r := httptest.NewRequest(verb, "http://onced"+path, strings.NewReader(map[string]string{"POST": `{"key":"memo-key-0001"}`}[verb]))
			r.Header.Set("Content-Type", "application/json")
			ts.srv.ServeHTTP(httptest.NewRecorder(), r)
		}
	}

	ask("POST", "/v1/namespaces/other/reserve")
	for _, path := range []string{"/", "/healthz", "/v1/namespaces", "/v1/namespaces/other", "/v1/namespaces/default/records", "/v1/stats"} {
		ask("GET", path)
	}
	for _, path := range []string{
		"/v1/namespaces/default/records/memo-key-0001", "/v1/namespaces/unknown", "/v1/namespaces/BAD",
		"/v1/namespaces/%64efault", "/v1/namespaces/default%2frecords",
		"/nowhere", "/v1/namespaces/default/", "//healthz", "/v1/stats?x=1", "/v1/../healthz",
	} {
		ask("GET", path)
		ask("POST", path)
	}
	ask("POST", "/v1/namespaces/unknown/reserve")

	known := *ts.srv.routeCache.known.current.Load()
	want := map[string]string{
		"/": "", "/healthz": "", "/v1/namespaces": "", "/v1/namespaces/other": "other", "/v1/stats": "",
		"/v1/namespaces/default/records": "default", "/v1/namespaces/default/reserve": "default", "/v1/namespaces/other/reserve": "other",
	}
	for path, to := range known {
		if ns, ok := want[path]; !ok || ns != to.namespace {
			t.Errorf("%s is cached with the namespace %q, want only %v", path, to.namespace, want)
		}
		var m mux.RouteMatch
		r := &http.Request{Method: "GET", URL: &url.URL{Path: path}}
		if !ts.srv.router.Match(r, &m) || m.Handler != http.Handler(to.route) || m.Vars["ns"] != to.namespace {
			t.Errorf("cached route of %s = %v, %q, want the router's %v, %q",
				path, to.route.path, to.namespace, m.Handler, m.Vars)
		}
	}
	if len(known) != len(want) {
		t.Errorf("%d paths are cached, want %d: %v", len(known), len(want), sortedKeys(known))
	}
}

// Escaped, dotted, doubled and trailing paths lead to exactly the right key or to a
// refusal, never to a redirect or another namespace (B62, B63). Raw sockets, because
// clients clean paths.
func TestB62_B63_OddPathsNeverRedirectOrCrossNamespaces(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("b", `{}`)
	ts.reserveKey("dotted.key-0001", attemptA)
	ts.request("POST", "/v1/namespaces/b/reserve", `{"key":"secret-key-0001"}`).wantStatus(201)

	ask := func(method, path string) (int, string) {
		body := ""
		if method == "POST" {
			body = `{"key":"path-key-0001"}`
		}
		res := ts.sendRawRequest(fmt.Sprintf("%s %s HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
			method, path, len(body), body))
		raw, _ := io.ReadAll(res.Body)
		if res.Header.Get("Location") != "" {
			t.Errorf("%s %s: Location = %q, want no redirect", method, path, res.Header.Get("Location"))
		}
		if ct := res.Header.Get("Content-Type"); res.StatusCode >= 400 && ct != "application/problem+json" {
			t.Errorf("%s %s: status %d has Content-Type %q, want application/problem+json",
				method, path, res.StatusCode, ct)
		}
		return res.StatusCode, string(raw)
	}

	for _, path := range []string{
		"/v1/namespaces/default/records/dotted.key-0001", "/v1/namespaces/default/records/dotted%2ekey-0001",
		"/v1/namespaces/default/records/dotted%2Ekey%2D0001", "/v1/namespaces/%64efault/records/dotted.key-0001",
	} {
		if status, raw := ask("GET", path); status != 200 || !strings.Contains(raw, `"dotted.key-0001"`) {
			t.Errorf("GET %s: got %d %s, want 200 with the record dotted.key-0001", path, status, raw)
		}
	}

	ts.assertStateUnchanged(func() {
		for path, want := range map[string]int{
			"/v1/namespaces/default/records/..%2f..%2fb%2frecords%2fsecret-key-0001": 400,
			"/v1/namespaces/default/records/../../b/records/secret-key-0001":         404,
			"/v1/namespaces/default/../b/records/secret-key-0001":                    404,
			"/v1/namespaces/default/%2e%2e/b/records/secret-key-0001":                404,
			"/v1/namespaces/..%2fb/records/secret-key-0001":                          400,
			"/v1/namespaces/default/records/dotted%252ekey-0001":                     400,
			"/v1/namespaces/default/records//dotted.key-0001":                        404,
			"//v1/namespaces/default/records/dotted.key-0001":                        404,
			"/v1//namespaces/default/records/dotted.key-0001":                        404,
			"/./v1/namespaces/default/records/dotted.key-0001":                       404,
			"/v1/namespaces/default/records/dotted.key-0001/":                        404,
			"/v1/namespaces/default/records/":                                        404,
			"/v1/namespaces/default/records/dotted.key-0001%00":                      400,
			"/v1/namespaces/default/records/dotted.key-0001%0a":                      400,
			"/v1/namespaces/default/records/dotted.key-0001%c3%a9":                   400,
			"/v1/namespaces/default/records/dotted.key-0001;a=b":                     400,
			"/v1/namespaces/DEFAULT/records/dotted.key-0001":                         400,
			"/v1/namespaces/default%2frecords/dotted.key-0001":                       404,
			"/v1/namespaces/default/records%2fdotted.key-0001":                       404,
			"/V1/namespaces/default/records/dotted.key-0001":                         404,
			"/v1/%6eamespaces/default/records/dotted.key-0001":                       404,
			"/v1/namespaces/" + strings.Repeat("n", 64) + "/records/dotted.key-0001": 400,
			"/healthz/": 404, "/healthz//": 404, "/readyz/": 404, "/v1": 404, "/v1/": 404, "/v1/namespaces/": 404, "/..": 404, "/%2e%2e": 404, "//": 404,
		} {
			if status, raw := ask("GET", path); status != want {
				t.Errorf("GET %s: %d, want %d: %s", path, status, want, raw)
			}
		}

		for _, path := range []string{
			"/v1/namespaces/default/reserve/", "/v1/namespaces/default/./reserve", "/v1/namespaces/default//reserve",
			"/v1/namespaces/default/reserve/.", "/v1/namespaces/default/x/../reserve", "//v1/namespaces/default/reserve",
		} {
			if status, raw := ask("POST", path); status != 404 {
				t.Errorf("POST %s: got %d %s, want 404", path, status, raw)
			}
		}
		if status, _ := ask("CONNECT", "example.org:443"); status != 404 && status != 405 && status != 400 {
			t.Errorf("CONNECT: status = %d, want 400, 404 or 405", status)
		}
	})

	// An absolute URL is the same path.
	if status, raw := ask("GET", "http://elsewhere/v1/namespaces/default/records/dotted.key-0001"); status != 200 {
		t.Errorf("GET with an absolute URL: got %d %s, want 200", status, raw)
	}
}

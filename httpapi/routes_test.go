package httpapi

import (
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
			t.Errorf("cached route of %s = %v, %q, want the router's %v, %q", path, to.route.path, to.namespace, m.Handler, m.Vars)
		}
	}
	if len(known) != len(want) {
		t.Errorf("%d paths are cached, want %d: %v", len(known), len(want), sortedKeys(known))
	}
}

// TestCopyOnWriteMap_IsBounded: the cache is limited, whatever callers send.
func TestCopyOnWriteMap_IsBounded(t *testing.T) {
	t.Parallel()
	var s copyOnWriteMap[int, int]
	for i := range 2 * maxCopyOnWriteEntries {
		s.put(i, -i)
	}
	for i := range 2 * maxCopyOnWriteEntries {
		if v, ok := s.get(i); ok != (i < maxCopyOnWriteEntries) || ok && v != -i {
			t.Fatalf("get(%d) = %d, %v, want the negated key for the first %d keys and no others", i, v, ok, maxCopyOnWriteEntries)
		}
	}
}

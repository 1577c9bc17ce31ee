package gateway_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

func parseIgnorePatterns(t *testing.T, list ...string) (out []gateway.Pattern) {
	t.Helper()
	for _, s := range list {
		var p gateway.Pattern
		if err := p.UnmarshalText([]byte(s)); err != nil {
			t.Fatal(err)
		}
		out = append(out, p)
	}
	return out
}

// A retry may differ in what the rule ignores. Any other difference makes a different
// request.
func TestIgnore(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{Ignore: parseIgnorePatterns(t, "/sentAt", "/trace/*", "/lines/*/seen", "/a~1b", "/tags/0")})
	const first = `{"amount":1,"sentAt":"12:00","trace":{"span":1},` +
		`"lines":[{"sku":"x","seen":1},{"sku":"y","seen":2}],"a/b":1,"tags":["t","u"],"deep":{"sentAt":1}}`
	gw.assertStatus(gw.post("/x?status=201", "order-0001", first), 201, "")

	for _, same := range []string{
		`{"amount":1,"trace":{},"lines":[{"sku":"x"},{"sku":"y"}],"tags":["v","u"],"deep":{"sentAt":1}}`,
		`{"sentAt":{"at":[1,2]},"amount":1.0,"trace":{"x":1,"y":{"z":2}},` +
			`"lines":[{"seen":null,"sku":"x"},{"sku":"y"}],"a/b":[],"tags":[1,"u"],"deep":{"sentAt":1}}`,
	} {
		if resp := gw.assertStatus(gw.post("/x?status=201", "order-0001", same), 201, ""); resp.header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("a retry that differs only in ignored fields was not replayed: %s", same)
		}
	}

	for _, other := range []string{
		strings.Replace(first, `"amount":1`, `"amount":2`, 1),
		strings.Replace(first, `"sku":"y"`, `"sku":"z"`, 1),
		strings.Replace(first, `"deep":{"sentAt":1}`, `"deep":{"sentAt":2}`, 1),
		strings.Replace(first, `["t","u"]`, `["t","w"]`, 1),
		strings.Replace(first, `"trace":{"span":1}`, `"trace":1`, 1),
	} {
		gw.assertStatus(gw.post("/x?status=201", "order-0001", other), 422, "idempotency_key_conflict")
	}
	if runs.Load() != 1 {
		t.Errorf("the service ran %d times, want once", runs.Load())
	}

	var p gateway.Pattern
	if err := p.UnmarshalText([]byte("sentAt")); err == nil {
		t.Error("a JSON pointer without its leading slash is accepted")
	}
}

// A request without a key is refused, unless the rule allows it. A malformed key is
// always refused.
func TestKeyOptional(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	strict := startProxy(t, upstream, gateway.Rule{})
	strict.assertStatus(strict.post("/x?status=201", "", "{}"), 400, "idempotency_key_missing")

	for name, keys := range map[string][]gateway.KeySource{
		"header": nil, "body": {{Kind: "body", Name: "/key"}, {Kind: "header", Name: "Idempotency-Key"}},
	} {
		runs.Store(0)
		gw := startProxy(t, upstream, gateway.Rule{KeyOptional: true, Keys: keys, MaxRequestBody: 100})
		for i := range 2 {
			resp := gw.assertStatus(gw.post("/x?status=201", "", `{"a":1}`), 201, "")
			if want := fmt.Sprintf(`{"run":%d}`, i+1); string(resp.body) != want {
				t.Errorf("optional key in the %s: response without a key = %s, want %s", name, resp.body, want)
			}
			if e := nodetest.Receive(t, gw.events); e.Outcome != "passed" || e.Code != "idempotency_key_missing" {
				t.Errorf("%s: event of a request without a key = %+v, want passed with idempotency_key_missing",
					name, e)
			}
		}

		gw.assertStatus(gw.post("/x?status=201", "   ", "{}"), 400, "idempotency_key_missing")
		gw.assertStatus(gw.post("/x?status=201", "order-0001", "{}"), 201, "")
		gw.assertStatus(gw.post("/x?status=201", "order-0001", "{}"), 201, "")
		if runs.Load() != 3 {
			t.Errorf("%s: the service ran %d times, want 3: twice without a key and once with one", name, runs.Load())
		}
	}

	inBody := startProxy(t, upstream, gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{{Kind: "body", Name: "/key"}}})
	first := inBody.assertStatus(inBody.post("/x?status=201", "", `{"key":"order-0001"}`), 201, "")
	inBody.assertReplayed(first, inBody.post("/x?status=201", "", `{"key":"order-0001"}`))

	// Without a key there is nothing to guard, so a large body passes too.
	gw := startProxy(t, upstream, gateway.Rule{KeyOptional: true, MaxRequestBody: 10})
	gw.assertStatus(gw.post("/x?status=201", "", strings.Repeat("x", 1000), "Content-Type", "text/plain"), 201, "")
}

// An outcome is replayed for the rule's ttl, unless the response sets its own.
func TestTTL(t *testing.T) {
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

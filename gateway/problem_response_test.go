package gateway_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// refusal is a problem as SDKs read it.
type refusal struct {
	RetryAfterMs int64 `json:"retryAfterMs"`
	Retryable    bool  `json:"retryable"`
	Error        struct {
		Type, Code, Message string
	}
}

// stripeGo reports whether stripe-go would repeat a request: v82, ResponseToError and
// shouldRetry.
func stripeGo(g got) bool {
	var e struct {
		Error *struct {
			Type   string `json:"type"`
			Status int    `json:"status"`
		} `json:"error"`
	}
	return json.Unmarshal(g.body, &e) != nil || e.Error == nil
}

// otherStripe reports the same for Stripe's SDKs for Python, Ruby, Node and PHP.
func otherStripe(g got) bool {
	switch g.header.Get("Stripe-Should-Retry") {
	case "true":
		return true
	case "false":
		return false
	}
	return g.status == 409 || g.status >= 500
}

// Real SDKs stop at once if a retry cannot help, and retry if it can. All of them see
// an error, and none takes a refusal for a result.
func TestRefusals_SDKs(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	arrived, release := make(chan struct{}), make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/slow":
			arrived <- struct{}{}
			nodetest.Receive(t, release)
		case "/cut":
			panic(http.ErrAbortHandler)
		}
	}))
	defer upstream.Close()
	defer close(release)

	f := newFront(t, upstream.URL, gateway.Rule{})
	f.is(f.post("/x", "order-0001", "{}"), 200, "")
	go f.post("/slow", "order-0002", "{}")
	nodetest.Receive(t, arrived)

	nobody := newFront(t, "http://"+unusedAddress(t), gateway.Rule{})
	away := newFront(t, upstream.URL, gateway.Rule{})
	away.guard.ExpectTimeout(gateway.OfClaim)
	away.set(func() { away.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	behind := newFront(t, upstream.URL, gateway.Rule{})
	behind.set(func() { behind.fault = &idem.Error{Code: idem.CodeUpgradeNeeded, Applied: idem.AppliedNo} })

	for _, c := range []struct {
		g     got
		code  string
		again bool
	}{
		{f.post("/x", "", "{}"), "idempotency_key_missing", false},
		{f.post("/x", "order-0001", `{"a":1}`), "idempotency_key_conflict", false},
		{f.post("/cut", "order-0003", "{}"), "idempotency_uncertain", false},
		{f.post("/cut", "order-0003", "{}"), "idempotency_uncertain", false},
		{f.post("/slow", "order-0002", "{}"), "idempotency_in_flight", true},
		{away.post("/x", "order-0001", "{}"), "idempotency_unavailable", true},
		{behind.post("/x", "order-0001", "{}"), "upgrade_needed", true},
		{nobody.post("/x", "order-0001", "{}"), "upstream_unreachable", true},
		{nobody.send("GET", "/x", "", ""), "upstream_failed", true},
	} {
		if c.g.code != c.code || stripeGo(c.g) != c.again || otherStripe(c.g) != c.again {
			t.Errorf("%s: %d %s; sent again by stripe-go: %t, by the others: %t; want %t",
				c.code, c.g.status, c.g.body, stripeGo(c.g), otherStripe(c.g), c.again)
		}
		var r refusal
		_ = json.Unmarshal(c.g.body, &r)
		if r.Retryable != c.again || r.Error.Code != c.code || r.Error.Message == "" || (r.Error.Type == "idempotency_error") == c.again {
			t.Errorf("%s: SDKs read %+v, want that code, a message, retryable = %t, and idempotency_error only if final",
				c.code, r, c.again)
		}
	}
}

// A duplicate of a request in progress is told to retry after the usual duration of
// such requests, and later if the claim is already old.
func TestRetryAfter(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}), make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			arrived <- struct{}{}
			nodetest.Receive(t, release)
		}
	}))
	defer upstream.Close()
	f := newFront(t, upstream.URL, gateway.Rule{})
	defer close(release)

	f.is(f.post("/x", "order-0001", ""), 200, "")
	claimed := time.Now()
	f.set(func() { f.at = claimed }) // the claim does not age while the test waits for a processor
	go f.post("/slow", "order-0002", "")
	nodetest.Receive(t, arrived)

	ask := func(age time.Duration) (ms int64, seconds string) {
		f.set(func() { f.at = claimed.Add(age) })
		g := f.is(f.post("/slow", "order-0002", ""), 409, "idempotency_in_flight")
		var r refusal
		if err := json.Unmarshal(g.body, &r); err != nil {
			t.Fatal(err)
		}
		return r.RetryAfterMs, g.header.Get("Retry-After")
	}

	if ms, seconds := ask(0); ms < 50 || ms > 1000 || seconds != "1" {
		t.Errorf("duplicate of a new claim: retryAfterMs = %d and Retry-After = %s, want 50 to 1000, and 1",
			ms, seconds)
	}
	if ms, seconds := ask(3 * time.Second); ms < 3000 || ms > 5000 || seconds < "3" {
		t.Errorf("duplicate of a claim of 3 s ago: retryAfterMs = %d and Retry-After = %s, want 3000 to 5000, and 3 or more",
			ms, seconds)
	}
}

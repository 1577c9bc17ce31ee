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

// sdkErrorBody is a problem as SDKs read it.
type sdkErrorBody struct {
	RetryAfterMs int64 `json:"retryAfterMs"`
	Retryable    bool  `json:"retryable"`
	Error        struct {
		Type, Code, Message string
	}
}

// stripeGoWouldRetry reports whether stripe-go would repeat a request: v82, ResponseToError and
// shouldRetry.
func stripeGoWouldRetry(resp testResponse) bool {
	var e struct {
		Error *struct {
			Type   string `json:"type"`
			Status int    `json:"status"`
		} `json:"error"`
	}
	return json.Unmarshal(resp.body, &e) != nil || e.Error == nil
}

// otherStripeSDKsWouldRetry reports the same for Stripe's SDKs for Python, Ruby, Node and PHP.
func otherStripeSDKsWouldRetry(resp testResponse) bool {
	switch resp.header.Get("Stripe-Should-Retry") {
	case "true":
		return true
	case "false":
		return false
	}
	return resp.status == 409 || resp.status >= 500
}

// Real SDKs stop at once if a retry cannot help, and retry if it can. All of them see
// an error, and none takes a refusal for a result.
func TestRefusals_StripeSDKsRetryOnlyTheRetryableOnes(t *testing.T) {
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

	gw := startProxy(t, upstream.URL, gateway.Rule{})
	gw.assertStatusAndCode(gw.post("/x", "order-0001", "{}"), 200, "")
	go gw.post("/slow", "order-0002", "{}")
	nodetest.Receive(t, arrived)

	noUpstream := startProxy(t, "http://"+unusedAddress(t), gateway.Rule{})
	clusterDown := startProxy(t, upstream.URL, gateway.Rule{})
	clusterDown.guard.ExpectTimeout(gateway.SetRealClaimTimeout)
	clusterDown.withLock(func() { clusterDown.fault = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedNo} })
	oldCluster := startProxy(t, upstream.URL, gateway.Rule{})
	oldCluster.withLock(func() { oldCluster.fault = &idem.Error{Code: idem.CodeUpgradeNeeded, Applied: idem.AppliedNo} })

	for _, c := range []struct {
		resp  testResponse
		code  string
		again bool
	}{
		{gw.post("/x", "", "{}"), "idempotency_key_missing", false},
		{gw.post("/x", "order-0001", `{"a":1}`), "idempotency_key_conflict", false},
		{gw.post("/cut", "order-0003", "{}"), "idempotency_uncertain", false},
		{gw.post("/cut", "order-0003", "{}"), "idempotency_uncertain", false},
		{gw.post("/slow", "order-0002", "{}"), "idempotency_in_flight", true},
		{clusterDown.post("/x", "order-0001", "{}"), "idempotency_unavailable", true},
		{oldCluster.post("/x", "order-0001", "{}"), "upgrade_needed", true},
		{noUpstream.post("/x", "order-0001", "{}"), "upstream_unreachable", true},
		{noUpstream.send("GET", "/x", "", ""), "upstream_failed", true},
	} {
		if c.resp.code != c.code || stripeGoWouldRetry(c.resp) != c.again ||
			otherStripeSDKsWouldRetry(c.resp) != c.again {
			t.Errorf("%s: %d %s; sent again by stripe-go: %t, by the others: %t; want %t",
				c.code, c.resp.status, c.resp.body, stripeGoWouldRetry(c.resp), otherStripeSDKsWouldRetry(c.resp), c.again)
		}
		var r sdkErrorBody
		_ = json.Unmarshal(c.resp.body, &r)
		if r.Retryable != c.again || r.Error.Code != c.code || r.Error.Message == "" ||
			(r.Error.Type == "idempotency_error") == c.again {
			t.Errorf("%s: SDKs read %+v, want that code, a message, retryable = %t, and idempotency_error only if final",
				c.code, r, c.again)
		}
	}
}

// A duplicate of a request in progress is told to retry after the usual duration of
// such requests, and later if the claim is already old.
func TestRetryAfterGrowsWithTheAgeOfTheClaim(t *testing.T) {
	t.Parallel()
	arrived, release := make(chan struct{}), make(chan struct{})
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			arrived <- struct{}{}
			nodetest.Receive(t, release)
		}
	}))
	defer upstream.Close()
	gw := startProxy(t, upstream.URL, gateway.Rule{})
	defer close(release)

	gw.assertStatusAndCode(gw.post("/x", "order-0001", ""), 200, "")
	claimed := time.Now()
	gw.withLock(func() { gw.frozenTime = claimed }) // the claim does not age while the test waits for a processor
	go gw.post("/slow", "order-0002", "")
	nodetest.Receive(t, arrived)

	ask := func(age time.Duration) (ms int64, seconds string) {
		gw.withLock(func() { gw.frozenTime = claimed.Add(age) })
		resp := gw.assertStatusAndCode(gw.post("/slow", "order-0002", ""), 409, "idempotency_in_flight")
		var r sdkErrorBody
		if err := json.Unmarshal(resp.body, &r); err != nil {
			t.Fatal(err)
		}
		return r.RetryAfterMs, resp.header.Get("Retry-After")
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

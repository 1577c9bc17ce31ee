package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

func TestEachKindOfResponseHasItsHeaders(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	wantHeaders := func(name string, resp *testResponse, headers ...string) {
		t.Helper()
		for i := 0; i < len(headers); i += 2 {
			if v := resp.header.Get(headers[i]); v != headers[i+1] {
				t.Errorf("%s: %s is %q, want %q", name, headers[i], v, headers[i+1])
			}
		}
		if resp.header.Get("Content-Length") != fmt.Sprint(len(resp.raw)) {
			t.Errorf("%s: Content-Length = %q, want %d", name, resp.header.Get("Content-Length"), len(resp.raw))
		}
	}

	resp := ts.postOp("reserve", `{"key":"head-key-0001","attemptId":"`+attemptA+`"}`, "X-Correlation-ID", "corr-1",
		"Idempotency-Key", `"head-key-0001"`).wantStatus(201)
	token := resp.stringAt("token")
	wantHeaders("reserve", resp, "Idempotency-Key", "head-key-0001", "Idempotent-Replayed", "false",
		"Idempotency-Expires", "",
		"X-Correlation-ID", "corr-1", "Onced-Time", "2026-11-30T10:00:00.000Z", "Onced-Index", "1", "Onced-Node", "n1", "Onced-Leader", "n1",
		"Cache-Control", "no-store", "Retry-After", "", "Content-Type", "application/json")
	if resp.stringAt("record", "correlationId") != "corr-1" {
		t.Errorf("the record lacks the correlation id: %s", resp.raw)
	}

	ts.node.advanceClock(1500 * time.Millisecond)
	resp = ts.postOp("reserve", `{"key":"head-key-0001"}`).wantProblem(409, idem.CodeInFlight)
	wantHeaders("in flight", resp, "Idempotency-Key", "head-key-0001", "Idempotent-Replayed", "", "Retry-After", "2",
		"Onced-Index", "2", "Onced-Time", "2026-11-30T10:00:01.500Z")
	if resp.valueAt("retryAfterMs") != 1500.0 { // the age of the claim
		t.Errorf("duplicate of a claim that is 1.5 s old: retryAfterMs = %v, want 1500", resp.valueAt("retryAfterMs"))
	}

	ts.postOp("reserve", `{"key":"head-key-short","attemptId":"`+attemptA+`","lease":"1200ms"}`).wantStatus(201)
	resp = ts.postOp("reserve", `{"key":"head-key-short"}`).wantProblem(409, idem.CodeInFlight)
	if resp.valueAt("retryAfterMs") != 50.0 || resp.header.Get("Retry-After") != "1" {
		t.Errorf("duplicate of a new claim: retryAfterMs = %v, Retry-After = %q, want 50 and 1",
			resp.valueAt("retryAfterMs"), resp.header.Get("Retry-After"))
	}

	resp = ts.postOp("extend", `{"key":"head-key-0001","token":"`+token+`","lease":"1h30m"}`).wantStatus(200)
	wantHeaders("extend", resp, "Idempotent-Replayed", "false")
	if resp.stringAt("leaseRemaining") != "1h" { // shortened to maxLease
		t.Errorf("extend beyond maxLease: leaseRemaining = %q, want 1h", resp.stringAt("leaseRemaining"))
	}

	commit := `{"key":"head-key-0001","token":"` + token + `"}`
	wantHeaders("commit", ts.postOp("commit", commit).
		wantStatus(200), "Idempotent-Replayed", "false", "Idempotency-Expires", "2026-12-01T10:00:01.500Z")
	wantHeaders("commit again", ts.postOp("commit", commit).
		wantStatus(200), "Idempotent-Replayed", "true", "Idempotency-Expires", "2026-12-01T10:00:01.500Z")
	wantHeaders("replay", ts.postOp("reserve", `{"key":"head-key-0001"}`).
		wantStatus(200), "Idempotent-Replayed", "true", "Idempotency-Expires", "2026-12-01T10:00:01.500Z")

	resp = ts.request("GET", "/v1/namespaces/default/records/head-key-0001", "").wantStatus(200)
	wantHeaders("record", resp, "ETag", `"3"`, "Idempotency-Expires", "2026-12-01T10:00:01.500Z", "Idempotency-Key",
		"head-key-0001")
	head := ts.request("HEAD", "/v1/namespaces/default/records/head-key-0001", "").wantStatus(200)
	if head.raw != "" || head.header.Get("ETag") != `"3"` ||
		head.header.Get("Content-Length") != fmt.Sprint(len(resp.raw)) {
		t.Errorf("HEAD of a record = %q %v, want no body, and the ETag and Content-Length of GET",
			head.raw, head.header)
	}

	// The correlation id is that of the body, else that of the header, else a generated
	// one.
	resp = ts.postOp("reserve", `{"key":"head-key-0002","correlationId":"from-body"}`, "X-Correlation-ID",
		"from-header").wantStatus(201)
	wantHeaders("correlationId in the body", resp, "X-Correlation-ID", "from-body")
	for _, bad := range []string{"", strings.Repeat("c", 129), "gr\u00fcn"} {
		resp = ts.request("GET", "/healthz", "", "X-Correlation-ID", bad)
		if v := resp.header.Get("X-Correlation-ID"); !strings.HasPrefix(v, "made-here-") {
			t.Errorf("the invalid X-Correlation-ID %q comes back as %q, want a generated one", bad, v)
		}
	}

	ts.node.withLock(func() { ts.node.leader = "" })
	if resp = ts.request("GET", "/healthz", ""); len(resp.header.Values("Onced-Leader")) != 0 {
		t.Errorf("headers while no leader is known = %v, want no Onced-Leader", resp.header)
	}

	// OPTIONS and HEAD.
	resp = ts.request("OPTIONS", "/v1/namespaces/default", "").wantStatus(204)
	if resp.header.Get("Allow") != "GET, HEAD, PUT, DELETE, OPTIONS" {
		t.Errorf("OPTIONS of a namespace: Allow = %q, want GET, HEAD, PUT, DELETE, OPTIONS", resp.header.Get("Allow"))
	}
	resp = ts.request("HEAD", "/v1/namespaces/default/reserve", "").wantStatus(405)
	if resp.header.Get("Allow") != "POST, OPTIONS" {
		t.Errorf("HEAD of reserve: Allow = %q, want POST, OPTIONS", resp.header.Get("Allow"))
	}
	if res := ts.sendRawRequest("OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n"); res.StatusCode != 204 {
		t.Errorf("OPTIONS *: status = %d, want 204", res.StatusCode)
	}
	ts.request("HEAD", "/healthz", "").wantStatus(200)
}

// Once a cluster has been restored, every response says so.
func TestResponsesHaveAGenerationHeaderAfterARestore(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	assertGeneration := func(want string) {
		t.Helper()
		for _, path := range []string{"/healthz", "/v1/cluster", "/v1/namespaces/default/records/order-0001", "/nowhere"} {
			if resp := ts.request("GET", path, ""); resp.header.Get("Onced-Generation") != want {
				t.Errorf("%s: generation %q, want %q", path, resp.header.Get("Onced-Generation"), want)
			}
		}
	}
	assertGeneration("")
	ts.node.withLock(func() { ts.node.machine.FenceRestore(ts.node.machine.Now().Add(time.Second), "cluster-2", true) })
	assertGeneration("1")
	if resp := ts.request("GET", "/v1/stats", "").wantStatus(200); !strings.Contains(resp.raw, `"held":[{"namespace":"default","since":`) {
		t.Errorf("stats after a restore = %s, want the default namespace listed as held", resp.raw)
	}
	if resp := ts.postOp("reserve", `{"key":"order-0001"}`).wantProblem(409, idem.CodeHeld); resp.header.Get("Onced-Generation") != "1" {
		t.Errorf("headers of a refusal after a restore = %v, want Onced-Generation 1", resp.header)
	}
}

package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// The holder gets attemptId and token in the responses to its own calls and to GET of one record.
// They are never in problems, replays and lists.
func TestVisibilityOfAttemptAndToken(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptA+`"}`).wantStatus(201)
	token := resp.stringAt("token")
	shows := func(name string, resp *testResponse, want bool) {
		t.Helper()
		if has := strings.Contains(resp.raw, token); has != want {
			t.Errorf("%s: shows the token: %v, want %v: %s", name, has, want, resp.raw)
		}
		if has := strings.Contains(resp.raw, attemptA); has != want {
			t.Errorf("%s: shows the attemptId: %v, want %v: %s", name, has, want, resp.raw)
		}
	}

	holder := `"key":"secret-key-0001","token":"` + token + `"`
	shows("reserve", resp, true)
	shows("extend", ts.postOp("extend", `{`+holder+`,"lease":"40s"}`).wantStatus(200), true)
	shows("record", ts.request("GET", "/v1/namespaces/default/records/secret-key-0001", "").wantStatus(200), true)
	shows("list", ts.request("GET", "/v1/namespaces/default/records", "").wantStatus(200), false)
	shows("in flight", ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptB+`"}`).wantProblem(409, idem.CodeInFlight), false)
	shows("conflict", ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptB+`","request":1}`).wantProblem(422, idem.CodeKeyConflict), false)
	shows("stale token", ts.postOp("commit", `{"key":"secret-key-0001","token":"1"}`).wantProblem(409, idem.CodeStaleToken), false)
	shows("cancel of a held key", ts.postOp("cancel", `{"key":"secret-key-0001","reason":"r"}`).wantProblem(409, idem.CodeInFlight), false)
	shows("stale version", ts.postOp("commit", `{`+holder+`,"expectedVersion":99}`).wantProblem(412, idem.CodeStaleVersion), false)

	shows("commit", ts.postOp("commit", `{`+holder+`,"response":{"id":"r-1"}}`).wantStatus(200), true)
	shows("commit again", ts.postOp("commit", `{`+holder+`,"response":{"id":"r-1"}}`).wantStatus(200), true)
	shows("already settled", ts.postOp("fail", `{`+holder+`,"errorCode":"x"}`).wantProblem(409, idem.CodeAlreadySettled), false)
	shows("replay to another", ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptB+`"}`).wantStatus(200), false)
	shows("replay to the same", ts.postOp("reserve", `{"key":"secret-key-0001","attemptId":"`+attemptA+`"}`).wantStatus(200), false)
	shows("replay in a batch", ts.postOp("batch", `{"operations":[{"op":"reserve","key":"secret-key-0001"}]}`).wantStatus(200), false)

	ts.node.advanceClock(25 * time.Hour)
	shows("expired", ts.postOp("reserve", `{"key":"secret-key-0001"}`).wantProblem(410, idem.CodeKeyExpired), false)
	if logs := ts.logs.String(); strings.Contains(logs, token) || strings.Contains(logs, attemptA) || strings.Contains(logs, "secret-key-0001") {
		t.Error("the log shows a token, an attemptId or a key")
	}

	// The attemptId of a released key that a person resolved stays the holder's secret.
	token = ts.reserveKey("secret-key-0002", attemptA)
	ts.node.advanceClock(time.Hour)
	shows("resolve", ts.postOp("resolve", `{"key":"secret-key-0002","token":"`+token+`","verdict":"not_applied","reason":"r","actor":"a"}`).wantStatus(200), false)
	shows("release", ts.postOp("release", `{"key":"secret-key-0002","token":"`+token+`"}`).wantStatus(200), true)
	shows("spent", ts.postOp("reserve", `{"key":"secret-key-0002","attemptId":"`+attemptA+`"}`).wantProblem(409, idem.CodeAttemptSpent), false)
	shows("cancel", ts.postOp("cancel", `{"key":"secret-key-0002","reason":"r"}`).wantStatus(200), false)
	shows("cancelled", ts.postOp("reserve", `{"key":"secret-key-0002"}`).wantProblem(409, idem.CodeCancelled), false)
}

// The members of a record that a problem shows.
func TestProblemRecord(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("shown-key-0001", attemptA)
	members := func(resp *testResponse) string {
		m, _ := resp.valueAt("record").(map[string]any)
		return strings.Join(sortedKeys(m), " ")
	}
	if m := members(ts.postOp("reserve", `{"key":"shown-key-0001"}`)); m != "attempt createdAt leaseExpiresAt status version" {
		t.Errorf("record in an in-flight problem has %q, want attempt createdAt leaseExpiresAt status version", m)
	}

	holder := `"key":"shown-key-0001","token":"` + token + `"`
	ts.postOp("fail", `{`+holder+`,"errorCode":"declined","response":{"why":"no funds"}}`).wantStatus(200)
	resp := ts.postOp("commit", `{`+holder+`}`).wantProblem(409, idem.CodeAlreadySettled)
	if m := members(resp); m != "attempt createdAt errorCode expiresAt response settledAt status version" {
		t.Errorf("record in an already-settled problem has %q, want %q",
			m, "attempt createdAt errorCode expiresAt response settledAt status version")
	}
	if resp.stringAt("record", "errorCode") != "declined" || resp.stringAt("record", "response", "why") != "no funds" {
		t.Errorf("the already-settled problem lacks the recorded errorCode or response: %s", resp.raw)
	}

	// A conflict reveals nothing about the outcome of the other request (B53).
	resp = ts.postOp("reserve", `{"key":"shown-key-0001","request":{"other":1}}`).wantProblem(422, idem.CodeKeyConflict)
	if resp.valueAt("record") != nil || strings.Contains(resp.raw, "declined") || strings.Contains(resp.raw, "failed") {
		t.Errorf("a conflict reveals the outcome of the other request: %s", resp.raw)
	}
	resp = ts.postOp("reserve", `{"key":"shown-key-0001","attemptId":"`+attemptB+`"}`).wantStatus(200)
	if resp.stringAt("record", "errorCode") != "declined" {
		t.Errorf("replay of a failure = %s, want the errorCode declined", resp.raw)
	}

	// After the ttl the response is no longer shown, whether or not a sweep has run.
	ts.node.advanceClock(24 * time.Hour)
	for name, resp := range map[string]*testResponse{
		"record":          ts.request("GET", "/v1/namespaces/default/records/shown-key-0001", "").wantStatus(200),
		"repeated fail":   ts.postOp("fail", `{`+holder+`,"errorCode":"declined","response":{"why":"no funds"}}`).wantStatus(200),
		"already settled": ts.postOp("commit", `{`+holder+`}`).wantProblem(409, idem.CodeAlreadySettled),
	} {
		if strings.Contains(resp.raw, "no funds") || !strings.Contains(resp.raw, `"expired"`) {
			t.Errorf("%s after the ttl = %s, want expired, without the response", name, resp.raw)
		}
	}
}

// A former holder can neither settle nor release its successor's claim (B46).
func TestB46_OldOwner(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("again", `{"onLeaseExpiry":"rerun","lease":"1s"}`)
	ask := func(op, body string) *testResponse { return ts.request("POST", "/v1/namespaces/again/"+op, body) }
	old := ask("reserve", `{"key":"owned-key-0001","attemptId":"`+attemptA+`"}`).wantStatus(201).stringAt("token")
	ts.node.advanceClock(2 * time.Second)
	resp := ts.request("GET", "/v1/namespaces/again/records/owned-key-0001", "").wantStatus(200)
	if resp.stringAt("status") != "uncertain" || resp.valueAt("takeover") != true {
		t.Errorf("record after its lease under rerun = %s, want uncertain with takeover", resp.raw)
	}
	resp = ask("reserve", `{"key":"owned-key-0001","attemptId":"`+attemptB+`"}`).wantStatus(201)
	if resp.stringAt("previousAttempt", "ended") != "lapsed" || resp.valueAt("attempt") != 2.0 {
		t.Errorf("grant that takes a key over = %s, want attempt 2 after a lapsed one", resp.raw)
	}
	ts.assertStateUnchanged(func() {
		for op, more := range map[string]string{"commit": "", "fail": `,"errorCode":"x"`, "release": "", "extend": ""} {
			ask(op, `{"key":"owned-key-0001","token":"`+old+`"`+more+`}`).wantProblem(409, idem.CodeStaleToken)
		}
	})
	ask("commit", `{"key":"owned-key-0001","token":"`+resp.stringAt("token")+`"}`).wantStatus(200)
}

// Text from callers stays escaped, on a single line of the log.
func TestLogInjection(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	nasty := "x\\u000aOWNED level=ERROR\\u001b[31m\\u0022"
	for _, body := range []string{
		`{"key":"` + nasty + `"}`, `{"key":"nasty-key-0001","operation":"` + nasty + `"}`,
		`{"key":"nasty-key-0001","attemptId":"` + nasty + `"}`, `{"` + nasty + `":1}`,
	} {
		ts.postOp("reserve", body)
	}
	ts.postOp("reserve", `{"key":"nasty-key-0002"}`, "X-Correlation-ID", `level=ERROR msg="OWNED"`)
	ts.request("GET", "/OWNED%0aOWNED", "")
	ts.request("GET", "/v1/stats?OWNED%0aOWNED=1", "")
	for _, line := range strings.Split(strings.TrimSpace(ts.logs.String()), "\n") {
		if !strings.HasPrefix(line, "time=") || strings.ContainsAny(line, "\r\x1b") {
			t.Errorf("a caller's text split a log line or put control characters into it: %q", line)
		}
		if strings.Contains(line, "OWNED") && !strings.Contains(line, `level=ERROR msg=\"OWNED\"`) {
			t.Errorf("the log has a caller's text other than the escaped request id: %q", line)
		}
	}
}

func TestHeaders(t *testing.T) {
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

	resp := ts.postOp("reserve", `{"key":"head-key-0001","attemptId":"`+attemptA+`"}`, "X-Correlation-ID", "corr-1", "Idempotency-Key", `"head-key-0001"`).wantStatus(201)
	token := resp.stringAt("token")
	wantHeaders("reserve", resp, "Idempotency-Key", "head-key-0001", "Idempotent-Replayed", "false", "Idempotency-Expires", "",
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
		t.Errorf("duplicate of a new claim: retryAfterMs = %v, Retry-After = %q, want 50 and 1", resp.valueAt("retryAfterMs"), resp.header.Get("Retry-After"))
	}

	resp = ts.postOp("extend", `{"key":"head-key-0001","token":"`+token+`","lease":"1h30m"}`).wantStatus(200)
	wantHeaders("extend", resp, "Idempotent-Replayed", "false")
	if resp.stringAt("leaseRemaining") != "1h" { // shortened to maxLease
		t.Errorf("extend beyond maxLease: leaseRemaining = %q, want 1h", resp.stringAt("leaseRemaining"))
	}

	commit := `{"key":"head-key-0001","token":"` + token + `"}`
	wantHeaders("commit", ts.postOp("commit", commit).wantStatus(200), "Idempotent-Replayed", "false", "Idempotency-Expires", "2026-12-01T10:00:01.500Z")
	wantHeaders("commit again", ts.postOp("commit", commit).wantStatus(200), "Idempotent-Replayed", "true", "Idempotency-Expires", "2026-12-01T10:00:01.500Z")
	wantHeaders("replay", ts.postOp("reserve", `{"key":"head-key-0001"}`).wantStatus(200), "Idempotent-Replayed", "true", "Idempotency-Expires", "2026-12-01T10:00:01.500Z")

	resp = ts.request("GET", "/v1/namespaces/default/records/head-key-0001", "").wantStatus(200)
	wantHeaders("record", resp, "ETag", `"3"`, "Idempotency-Expires", "2026-12-01T10:00:01.500Z", "Idempotency-Key", "head-key-0001")
	head := ts.request("HEAD", "/v1/namespaces/default/records/head-key-0001", "").wantStatus(200)
	if head.raw != "" || head.header.Get("ETag") != `"3"` || head.header.Get("Content-Length") != fmt.Sprint(len(resp.raw)) {
		t.Errorf("HEAD of a record = %q %v, want no body, and the ETag and Content-Length of GET", head.raw, head.header)
	}

	// The correlation id is that of the body, else that of the header, else a generated
	// one.
	resp = ts.postOp("reserve", `{"key":"head-key-0002","correlationId":"from-body"}`, "X-Correlation-ID", "from-header").wantStatus(201)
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

func TestIfMatch(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for i, op := range []string{"commit", "fail", "release", "extend"} {
		key := fmt.Sprintf("match-key-%04d", i)
		token := ts.reserveKey(key, attemptA)
		body := `{"key":"` + key + `","token":"` + token + `"`
		if op == "fail" {
			body += `,"errorCode":"x"`
		}
		if op == "extend" {
			body += `,"lease":"50m"`
		}

		ts.assertStateUnchanged(func() {
			resp := ts.postOp(op, body+`}`, "If-Match", `"7"`).wantProblem(412, idem.CodeStaleVersion).wantDetail("7")
			resp.wantDetail("1")
			ts.postOp(op, body+`,"expectedVersion":7}`).wantProblem(412, idem.CodeStaleVersion).wantDetail("7")
			ts.postOp(op, body+`,"expectedVersion":1}`, "If-Match", `"7"`).wantProblem(400, idem.CodeInvalidRequest).wantDetail("differ")
			ts.postOp(op, body+`,"expectedVersion":7}`, "If-Match", `"1"`).wantProblem(400, idem.CodeInvalidRequest).wantDetail("differ")
		})

		ts.postOp(op, body+`,"expectedVersion":1}`, "If-Match", `"1"`).wantStatus(200)
		if op != "extend" { // for a repeated settlement the version is not compared
			ts.postOp(op, body+`}`, "If-Match", `"1"`).wantStatus(200)
		}
	}

	token := ts.reserveKey("match-key-0009", attemptA)
	ts.node.advanceClock(time.Hour)
	body := `{"key":"match-key-0009","token":"` + token + `","verdict":"committed","reason":"r","actor":"a"}`
	ts.postOp("resolve", body, "If-Match", `"7"`).wantProblem(412, idem.CodeStaleVersion)
	ts.postOp("resolve", body, "If-Match", `"1"`).wantStatus(200)
}

// TestSafeNewKeyIsProved checks that safeNewKey is false for a key that can still start
// or may have run. A caller that then takes a new key may execute twice.
func TestSafeNewKeyIsProved(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	// Created 25 h ahead of log time: refused today, granted tomorrow.
	ms := time.Date(2026, 11, 30, 10, 0, 0, 0, time.UTC).Add(25 * time.Hour).UnixMilli()
	ahead := fmt.Sprintf("%08x-%04x-7000-8000-000000000001", ms>>16, ms&0xffff)
	resp := ts.postOp("reserve", `{"key":"`+ahead+`"}`).wantProblem(400, idem.CodeKeyInvalid).wantDetail("creation time is ahead")
	if resp.valueAt("safeNewKey") != false {
		t.Errorf("reserve of a key that can be granted tomorrow = %s, want safeNewKey false", resp.raw)
	}
	// Cancelled after an attempt released its claim: the holder may have executed it.
	token := ts.reserveKey("given-back-0001", attemptA)
	ts.postOp("release", `{"key":"given-back-0001","token":"`+token+`"}`).wantStatus(200)
	ts.postOp("cancel", `{"key":"given-back-0001","reason":"r"}`).wantStatus(200)
	resp = ts.postOp("reserve", `{"key":"given-back-0001"}`).wantProblem(409, idem.CodeCancelled)
	if resp.valueAt("safeNewKey") != false || strings.Contains(resp.stringAt("detail"), "before it could start") {
		t.Errorf("reserve of a key cancelled after a claim = %s, want safeNewKey false and no promise that it never ran", resp.raw)
	}
	// Cancelled before any claim: certainly never executed.
	ts.postOp("cancel", `{"key":"never-claimed-1","reason":"r"}`).wantStatus(200)
	if resp = ts.postOp("reserve", `{"key":"never-claimed-1"}`).wantProblem(409, idem.CodeCancelled); resp.valueAt("safeNewKey") != true {
		t.Errorf("reserve of a key cancelled before any claim = %s, want safeNewKey true", resp.raw)
	}
}

// Only one listing runs at a time, so that listings never use all processors. One that
// waits too long is refused.
func TestListingsRunOneAtATime(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.srv.listingSlot <- struct{}{} // another listing is running
	for _, path := range []string{"/v1/namespaces", "/v1/namespaces/default/records", "/v1/search?text=order"} {
		ts.request("GET", path, "", "Onced-Timeout", "20ms").wantProblem(503, idem.CodeOverloaded).wantDetail("busy with other listings")
	}
	ts.postOp("reserve", `{"key":"order-key-0001"}`).wantStatus(201)
	nodetest.Receive(t, ts.srv.listingSlot)
	ts.request("GET", "/v1/namespaces/default/records", "").wantStatus(200)
}

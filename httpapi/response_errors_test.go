package httpapi

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Each line of the error table in docs/reference/api.md and each refusal in docs/reference/semantics.md,
// over HTTP: its status, its code, a complete problem, and no change of the state.
func TestEachDocumentedErrorHasItsStatusAndCode(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("held-key-0001", attemptA)
	settled := ts.reserveKey("settled-key-0001", attemptA)
	ts.postOp("commit", `{"key":"settled-key-0001","token":"`+settled+`","response":{"n":1}}`).wantStatus(200)
	released := ts.reserveKey("released-key-0001", attemptA)
	ts.postOp("release", `{"key":"released-key-0001","token":"`+released+`"}`).wantStatus(200)
	ts.postOp("cancel", `{"key":"cancelled-key-0001","reason":"test"}`).wantStatus(200)
	ts.putNamespace("gate", `{"preset":"gateway"}`)
	gate := ts.request("POST", "/v1/namespaces/gate/reserve", `{"key":"gate-key-0001","attemptId":"`+attemptA+`"}`).
		wantStatus(201)
	ts.request("POST", "/v1/namespaces/gate/commit", `{"key":"gate-key-0001","token":"`+gate.stringAt("token")+`"}`).
		wantStatus(200)
	ts.putNamespace("full", `{"maxRecords":1}`)
	ts.request("POST", "/v1/namespaces/full/reserve", `{"key":"full-key-0001"}`).wantStatus(201)
	ts.putNamespace("gone", `{}`)
	ts.request("DELETE", "/v1/namespaces/gone", "").wantStatus(204)

	const ns = "/v1/namespaces/default/"
	for _, c := range []struct {
		name, method, path, body string
		status                   int
		code                     idem.Code
		says                     string
	}{
		{"no key", "POST", ns + "reserve", `{}`, 400, idem.CodeKeyMissing, "key"},
		{"bad key", "POST", ns + "reserve", `{"key":"short"}`, 400, idem.CodeKeyInvalid, "key"},
		{"conflict by request", "POST", ns + "reserve", `{"key":"settled-key-0001","request":1}`, 422, idem.CodeKeyConflict, "request"},
		{"conflict by operation", "POST", ns + "reserve", `{"key":"settled-key-0001","operation":"x"}`, 422, idem.CodeKeyConflict, "operation"},
		{"in flight", "POST", ns + "reserve", `{"key":"held-key-0001","attemptId":"` + attemptB + `"}`, 409, idem.CodeInFlight, ""},
		{"cancelled", "POST", ns + "reserve", `{"key":"cancelled-key-0001"}`, 409, idem.CodeCancelled, ""},
		{"duplicate", "POST", "/v1/namespaces/gate/reserve", `{"key":"gate-key-0001"}`, 409, idem.CodeDuplicate, ""},
		{"spent", "POST", ns + "reserve", `{"key":"released-key-0001","attemptId":"` + attemptA + `"}`, 409, idem.CodeAttemptSpent, "attemptId"},
		{"not found", "POST", ns + "commit", `{"key":"nothing-here-1","token":"1"}`, 404, idem.CodeNotFound, ""},
		{"record not found", "GET", ns + "records/nothing-here-1", "", 404, idem.CodeNotFound, ""},
		{"stale token", "POST", ns + "commit", `{"key":"held-key-0001","token":"1"}`, 409, idem.CodeStaleToken, ""},
		{"token missing", "POST", ns + "commit", `{"key":"held-key-0001"}`, 400, idem.CodeTokenMissing, "token"},
		{"already settled", "POST", ns + "commit", `{"key":"settled-key-0001","token":"` + settled + `","response":2}`, 409, idem.CodeAlreadySettled, ""},
		{"cancel settled", "POST", ns + "cancel", `{"key":"settled-key-0001","reason":"r"}`, 409, idem.CodeAlreadySettled, ""},
		{"stale version", "POST", ns + "commit", `{"key":"held-key-0001","token":"` + token + `","expectedVersion":9}`, 412, idem.CodeStaleVersion, "9"},
		{"malformed", "POST", ns + "reserve", `{"key":`, 400, idem.CodeInvalidRequest, "body"},
		{"unknown member", "POST", ns + "reserve", `{"kee":1}`, 400, idem.CodeInvalidRequest, "kee"},
		{"namespace", "POST", "/v1/namespaces/nobody/reserve", `{"key":"some-key-0001"}`, 404, idem.CodeNamespaceNotFound, "namespace"},
		{
			"namespace of a commit", "POST", "/v1/namespaces/nobody/commit", `{"key":"some-key-0001","token":"1","response":1}`,
			404, idem.CodeNamespaceNotFound, "namespace",
		},
		{"namespace of a record", "GET", "/v1/namespaces/nobody/records/some-key-0001", "", 404, idem.CodeNamespaceNotFound, ""},
		{"namespace of a list", "GET", "/v1/namespaces/nobody/records", "", 404, idem.CodeNamespaceNotFound, ""},
		{"namespace itself", "GET", "/v1/namespaces/nobody", "", 404, idem.CodeNamespaceNotFound, ""},
		{"retired", "POST", "/v1/namespaces/gone/reserve", `{"key":"some-key-0001"}`, 410, idem.CodeNamespaceRetired, ""},
		{"retired for ever", "PUT", "/v1/namespaces/gone", `{}`, 410, idem.CodeNamespaceRetired, ""},
		{"retired, shown", "GET", "/v1/namespaces/gone", "", 410, idem.CodeNamespaceRetired, ""},
		{"not empty", "DELETE", "/v1/namespaces/full", "", 409, idem.CodeNamespaceNotEmpty, "force"},
		{"quota", "POST", "/v1/namespaces/full/reserve", `{"key":"full-key-0002"}`, 429, idem.CodeQuotaExceeded, ""},
		{"route", "GET", "/v2/nothing", "", 404, idem.CodeRouteNotFound, ""},
		{"trailing slash", "POST", ns + "reserve/", `{"key":"some-key-0001"}`, 404, idem.CodeRouteNotFound, "slash"},
		{"method", "PUT", ns + "reserve", `{}`, 405, idem.CodeMethodNotAllowed, "Allow"},
		{"method of a read", "POST", "/v1/stats", `{}`, 405, idem.CodeMethodNotAllowed, ""},
	} {
		ts.assertStateUnchanged(func() {
			resp := ts.request(c.method, c.path, c.body)
			resp.wantProblem(c.status, c.code).wantDetail(c.says)
			if c.code == idem.CodeMethodNotAllowed && !strings.Contains(resp.header.Get("Allow"), "OPTIONS") {
				t.Errorf("%s: Allow = %q, want it to include OPTIONS", c.name, resp.header.Get("Allow"))
			}
		})
	}
	ts.node.advanceClock(time.Minute)
	ts.postOp("reserve", `{"key":"held-key-0001"}`).wantProblem(409, idem.CodeUncertain)
	ts.node.advanceClock(25 * time.Hour)
	resp := ts.postOp("reserve", `{"key":"settled-key-0001"}`).wantProblem(410, idem.CodeKeyExpired)
	if resp.stringAt("verdict") != "committed" || resp.stringAt("record", "status") != "expired" {
		t.Errorf("reserve of an expired key = %s, want the verdict committed and the status expired", resp.raw)
	}
}

func TestUnavailableNodeGives503WithRetryAdvice(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("held-key-0001", attemptA)
	for _, applied := range []idem.Applied{idem.AppliedNo, idem.AppliedUnknown} {
		ts.node.withLock(func() {
			ts.node.err = &idem.Error{
				Code: idem.CodeUnavailable, Applied: applied,
				RetryAfter: 1199*time.Millisecond + time.Microsecond,
			}
		})
		resp := ts.postOp("reserve", `{"key":"some-key-0001","operation":"op"}`).wantProblem(503, idem.CodeUnavailable)
		if resp.stringAt("applied") != string(applied) || resp.header.Get("Retry-After") != "2" ||
			resp.valueAt("retryAfterMs") != 1200.0 {
			t.Errorf("503 = %s with Retry-After %s, want applied %q, retryAfterMs 1200 and Retry-After 2",
				resp.raw, resp.header.Get("Retry-After"), applied)
		}
		// The generated attemptId is in the response even now.
		if made := resp.stringAt("attemptId"); !strings.HasPrefix(made, "made-here-") {
			t.Errorf("the 503 lacks the generated attemptId: %s", resp.raw)
		}

		resp = ts.postOp("reserve", `{"key":"some-key-0001","attemptId":"`+attemptB+`"}`).
			wantProblem(503, idem.CodeUnavailable)
		if resp.valueAt("attemptId") != nil {
			t.Errorf("the 503 repeats the caller's own attemptId: %s", resp.raw)
		}
		resp = ts.postOp("commit", `{"key":"held-key-0001","token":"`+token+`"}`).wantProblem(503, idem.CodeUnavailable)
		if strings.Contains(resp.raw, token) {
			t.Errorf("the 503 reveals the fencing token: %s", resp.raw)
		}

		for _, path := range []string{"records/held-key-0001", "records"} {
			ts.request("GET", "/v1/namespaces/default/"+path, "").wantProblem(503, idem.CodeUnavailable)
		}
		for _, path := range []string{"/v1/namespaces", "/v1/namespaces/default", "/v1/audit", "/v1/stats"} {
			ts.request("GET", path, "").wantProblem(503, idem.CodeUnavailable)
		}
		ts.request("PUT", "/v1/namespaces/other", `{}`).wantProblem(503, idem.CodeUnavailable)
		ts.request("DELETE", "/v1/namespaces/other", "").wantProblem(503, idem.CodeUnavailable)
		ts.request("POST", "/v1/sweep", "").wantProblem(503, idem.CodeUnavailable)
	}

	ts.node.withLock(func() { ts.node.err = &idem.Error{Code: idem.CodeOverloaded} })
	resp := ts.postOp("reserve", `{"key":"some-key-0001"}`).wantProblem(503, idem.CodeOverloaded)
	if resp.stringAt("applied") != "no" {
		t.Errorf("reserve on an overloaded node: applied = %q, want \"no\"", resp.stringAt("applied"))
	}

	// These endpoints need no quorum.
	for _, path := range []string{"/healthz", "/readyz", "/metrics", "/openapi.json", "/", "/v1/cluster"} {
		ts.request("GET", path, "").wantStatus(200)
	}
}

// If the state machine refuses a late command, that command did nothing. If an earlier try is
// uncertain, the response says so.
func TestCommandPastItsDeadlineReportsWhetherItMayHaveApplied(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for unknown, applied := range map[bool]string{false: "no", true: "unknown"} {
		ts.node.withLock(func() {
			ts.node.mutateDecision = func(d *fsm.Decision) {
				d.Results[0] = fsm.Result{Code: idem.CodeUnavailable, Unknown: unknown}
			}
		})
		resp := ts.postOp("reserve", `{"key":"some-key-0001"}`).wantProblem(503, idem.CodeUnavailable)
		if resp.stringAt("applied") != applied || resp.stringAt("attemptId") == "" {
			t.Errorf("reserve that was too late when applied = %s, want applied %q and an attemptId", resp.raw, applied)
		}
	}
}

// An internal error reveals no internals. Its correlation id finds it in the log.
func TestInternalErrorIsLoggedButNotRevealed(t *testing.T) {
	t.Parallel()
	for name, setUp := range map[string]func(n *fakeNode){
		"panic":       func(n *fakeNode) { n.panics = true },
		"other error": func(n *fakeNode) { n.err = errors.New("a secret of the inside") },
		"no results":  func(n *fakeNode) { n.mutateDecision = func(d *fsm.Decision) { d.Results = nil } },
		"no outcome":  func(n *fakeNode) { n.mutateDecision = func(d *fsm.Decision) { d.Results[0] = fsm.Result{} } },
		"odd code": func(n *fakeNode) {
			n.mutateDecision = func(d *fsm.Decision) { d.Results[0] = fsm.Result{Code: "odd", Detail: "a secret of the inside"} }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ts := startTestServer(t)
			ts.node.withLock(func() { setUp(ts.node) })

			resp := ts.postOp("reserve", `{"key":"some-key-0001"}`, "X-Correlation-ID", "corr-77").
				wantProblem(500, idem.CodeInternal)
			if strings.Contains(resp.raw, "secret") || strings.Contains(resp.raw, ".go") {
				t.Errorf("the 500 reveals internals: %s", resp.raw)
			}
			if name == "panic" && !strings.Contains(ts.logs.String(), "a secret of the inside") {
				t.Error("the log lacks the panic")
			}
			if name != "odd code" && !strings.Contains(ts.logs.String(), "corr-77") {
				t.Error("the log lacks the correlation id")
			}

			ts.node.withLock(func() { ts.node.panics, ts.node.err, ts.node.mutateDecision = false, nil, nil })
			ts.postOp("reserve", `{"key":"some-key-0002"}`).wantStatus(201)
		})
	}
}

// A full namespace refuses everything that would create a record, including cancel, and
// nothing else. resolve is refused while its key is held.
func TestFullNamespaceRefusesOnlyNewRecords(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("full", `{"maxRecords":1}`)
	post := func(op, body string) *testResponse { return ts.request("POST", "/v1/namespaces/full/"+op, body) }
	token := post("reserve", `{"key":"only-key-0001","attemptId":"`+attemptA+`"}`).wantStatus(201).stringAt("token")
	ts.assertStateUnchanged(func() {
		post("reserve", `{"key":"more-key-0001"}`).wantProblem(429, idem.CodeQuotaExceeded)
		post("cancel", `{"key":"more-key-0001","reason":"withdrawn"}`).wantProblem(429, idem.CodeQuotaExceeded)
		verdict := `{"key":"only-key-0001","token":"` + token + `","verdict":"committed","reason":"seen","actor":"ada"}`
		post("resolve", verdict).wantProblem(409, idem.CodeInFlight)
	})
	post("reserve", `{"key":"only-key-0001","attemptId":"`+attemptA+`"}`).wantStatus(201)
	post("release", `{"key":"only-key-0001","token":"`+token+`"}`).wantStatus(200)
	post("cancel", `{"key":"only-key-0001","reason":"withdrawn"}`).wantStatus(200)
}

// Released clients, guards and commands match these details, so they cannot be reworded.
func TestErrorDetailsThatClientsMatchKeepTheirWording(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.postOp("reserve", `{"key":"order-0001","operation":"a","request":1}`).wantStatus(201)
	if d := ts.postOp("reserve", `{"key":"order-0001","operation":"b","request":1}`).
		wantProblem(422, idem.CodeKeyConflict).stringAt("detail"); !strings.HasSuffix(d, "used with another operation") {
		t.Errorf("detail of a conflict by operation = %q, want it to end in \"used with another operation\"", d)
	}
	if d := ts.postOp("reserve", `{"key":"order-0001","operation":"a","request":2}`).
		wantProblem(422, idem.CodeKeyConflict).stringAt("detail"); strings.Contains(d, "operation") {
		t.Errorf("another request must not read as another operation: %q", d)
	}
	// Clients learn from these two that a node is older than they are.
	ts.postOp("reserve", `{"key":"order-0002","later":1}`).
		wantProblem(400, idem.CodeInvalidRequest).wantDetail("later is not a member")
	if d := ts.postOp("batch?later=1", `{}`).wantProblem(400, idem.CodeInvalidRequest).
		stringAt("detail"); d != `query: unknown parameter "later"` {
		t.Errorf("detail for an unknown parameter = %q, want exactly: query: unknown parameter \"later\"", d)
	}

	claim := func(who string) *testResponse {
		return ts.postOp("reserve",
			`{"key":"order-0003","lease":"1s","redriveFor":"1h","credentialHash":"`+strings.Repeat(who, 64)+`"}`)
	}
	claim("a").wantStatus(201)
	ts.node.advanceClock(time.Minute)
	claim("b").wantProblem(409, idem.CodeUncertain).wantDetail("credentials")
	token := claim("a").wantStatus(201).stringAt("token")
	ts.postOp("fail", `{"key":"order-0003","token":"`+token+`","errorCode":"declined"}`).
		wantProblem(409, idem.CodeUncertain).wantDetail("allAttempts")
}

// The members of a record that a problem shows.
func TestErrorResponseShowsOnlyAllowedRecordFields(t *testing.T) {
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
		"record": ts.request("GET", "/v1/namespaces/default/records/shown-key-0001", "").wantStatus(200),
		"repeated fail": ts.postOp("fail", `{`+holder+`,"errorCode":"declined","response":{"why":"no funds"}}`).
			wantStatus(200),
		"already settled": ts.postOp("commit", `{`+holder+`}`).wantProblem(409, idem.CodeAlreadySettled),
	} {
		if strings.Contains(resp.raw, "no funds") || !strings.Contains(resp.raw, `"expired"`) {
			t.Errorf("%s after the ttl = %s, want expired, without the response", name, resp.raw)
		}
	}
}

// TestSafeNewKeyIsSetOnlyIfTheKeyCanNeverHaveRun checks that safeNewKey is false for a key that can still start
// or may have run. A caller that then takes a new key may execute twice.
func TestSafeNewKeyIsSetOnlyIfTheKeyCanNeverHaveRun(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	// Created 25 h ahead of log time: refused today, granted tomorrow.
	ms := time.Date(2026, 11, 30, 10, 0, 0, 0, time.UTC).Add(25 * time.Hour).UnixMilli()
	ahead := fmt.Sprintf("%08x-%04x-7000-8000-000000000001", ms>>16, ms&0xffff)
	resp := ts.postOp("reserve", `{"key":"`+ahead+`"}`).
		wantProblem(400, idem.CodeKeyInvalid).wantDetail("creation time is ahead")
	if resp.valueAt("safeNewKey") != false {
		t.Errorf("reserve of a key that can be granted tomorrow = %s, want safeNewKey false", resp.raw)
	}
	// Cancelled after an attempt released its claim: the holder may have executed it.
	token := ts.reserveKey("given-back-0001", attemptA)
	ts.postOp("release", `{"key":"given-back-0001","token":"`+token+`"}`).wantStatus(200)
	ts.postOp("cancel", `{"key":"given-back-0001","reason":"r"}`).wantStatus(200)
	resp = ts.postOp("reserve", `{"key":"given-back-0001"}`).wantProblem(409, idem.CodeCancelled)
	if resp.valueAt("safeNewKey") != false || strings.Contains(resp.stringAt("detail"), "before it could start") {
		t.Errorf("reserve of a key cancelled after a claim = %s, want safeNewKey false and no promise that it never ran",
			resp.raw)
	}
	// Cancelled before any claim: certainly never executed.
	ts.postOp("cancel", `{"key":"never-claimed-1","reason":"r"}`).wantStatus(200)
	if resp = ts.postOp("reserve", `{"key":"never-claimed-1"}`).wantProblem(409, idem.CodeCancelled); resp.valueAt("safeNewKey") != true {
		t.Errorf("reserve of a key cancelled before any claim = %s, want safeNewKey true", resp.raw)
	}
}

package httpapi

import (
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

// A holder that stops without knowing its outcome reports that, and a person can then
// resolve the key at once.
func TestDoubt(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.postOp("reserve", `{"key":"doubt-key-0001","attemptId":"`+attemptA+`","lease":90000,"holder":"host-1, 42, v1"}`).wantStatus(201)
	if resp.stringAt("leaseRemaining") != "1m30s" || resp.valueAt("leaseRemainingMs") != 90000.0 || resp.stringAt("record", "ttl") != "24h" {
		t.Errorf("reserve with a lease of 90000 ms = %s, want 1m30s remaining and the ttl 24h", resp.raw)
	}

	held := `"key":"doubt-key-0001","token":"` + resp.stringAt("token") + `"`
	resp = ts.postOp("reserve", `{"key":"doubt-key-0001"}`).wantProblem(409, idem.CodeInFlight)
	if resp.stringAt("record", "holder") != "host-1, 42, v1" {
		t.Errorf("in-flight problem = %s, want it to name the holder", resp.raw)
	}
	ts.postOp("resolve", `{`+held+`,"verdict":"committed","reason":"r","actor":"ann"}`).wantProblem(409, idem.CodeInFlight)

	ts.node.advanceClock(time.Second)
	ts.postOp("doubt", `{"key":"doubt-key-0001","token":"1","reason":"r"}`).wantProblem(409, idem.CodeStaleToken)
	ts.postOp("doubt", `{`+held+`,"reason":"r","expectedVersion":9}`).wantProblem(412, idem.CodeStaleVersion)
	resp = ts.postOp("doubt", `{`+held+`,"reason":"the answer was cut"}`).wantStatus(200)
	if resp.stringAt("outcome") != "doubted" || resp.stringAt("record", "status") != "uncertain" || resp.stringAt("record", "doubtReason") != "the answer was cut" {
		t.Errorf("doubt = %s, want the outcome doubted and an uncertain record with the reason", resp.raw)
	}

	ts.postOp("reserve", `{"key":"doubt-key-0001"}`).wantProblem(409, idem.CodeUncertain)
	ts.postOp("resolve", `{`+held+`,"verdict":"not_applied","reason":"r","actor":"ann"}`).wantProblem(409, idem.CodeInFlight)
	resp = ts.postOp("resolve", `{`+held+`,"verdict":"committed","response":{"id":1},"reason":"in the books","actor":"ann"}`).wantStatus(200)
	for name, want := range map[string]string{
		"actor": "ann", "reason": "in the books", "at": "2026-11-30T10:00:01.000Z", "uncertainSince": "2026-11-30T10:00:01.000Z",
	} {
		if got := resp.stringAt("record", "resolution", name); got != want {
			t.Errorf("resolution.%s = %q, want %q", name, got, want)
		}
	}
}

// A call that is decided after its caller's deadline changes nothing.
func TestDeadlineHeader(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.postOp("reserve", `{"key":"late-key-0001"}`, "Onced-Deadline", "soon").wantProblem(400, idem.CodeInvalidRequest).wantDetail("Onced-Deadline")
	for _, op := range []string{"reserve", "cancel"} {
		body := `{"key":"late-key-0001"}`
		if op == "cancel" {
			body = `{"key":"late-key-0001","reason":"r"}`
		}
		resp := ts.postOp(op, body, "Onced-Deadline", "2026-11-30T09:59:59.999Z").wantProblem(503, idem.CodeUnavailable)
		if resp.stringAt("applied") != "no" {
			t.Errorf("%s after its Onced-Deadline = %s, want applied \"no\"", op, resp.raw)
		}
	}
	ts.request("GET", "/v1/namespaces/default/records/late-key-0001", "").wantProblem(404, idem.CodeNotFound)
	ts.postOp("reserve", `{"key":"late-key-0001"}`, "Onced-Deadline", "2026-11-30T10:00:00.000Z").wantStatus(201)
}

// The credentials of the first call decide who may see its outcome.
func TestOtherCredentials(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.postOp("reserve", `{"key":"cred-key-0001","credentialHash":"alice"}`).wantStatus(201)
	ts.postOp("commit", `{"key":"cred-key-0001","token":"`+resp.stringAt("token")+`","response":{"secret":"of alice"},"ttl":"1m"}`).wantStatus(200)
	ts.postOp("reserve", `{"key":"cred-key-0001","credentialHash":"alice"}`).wantStatus(200)
	resp = ts.postOp("reserve", `{"key":"cred-key-0001"}`).wantProblem(422, idem.CodeOtherCredentials)
	if _, shown := resp.json["record"]; shown {
		t.Errorf("reserve with other credentials = %s, want no record in it", resp.raw)
	}
}

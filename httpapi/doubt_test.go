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
	e := newEdge(t)
	g := e.post("reserve", `{"key":"doubt-key-0001","attemptId":"`+attemptA+`","lease":90000,"holder":"host-1, 42, v1"}`).ok(201)
	if g.str("leaseRemaining") != "1m30s" || g.at("leaseRemainingMs") != 90000.0 || g.str("record", "ttl") != "24h" {
		t.Errorf("reserve with a lease of 90000 ms = %s, want 1m30s remaining and the ttl 24h", g.raw)
	}

	held := `"key":"doubt-key-0001","token":"` + g.str("token") + `"`
	g = e.post("reserve", `{"key":"doubt-key-0001"}`).problem(409, idem.CodeInFlight)
	if g.str("record", "holder") != "host-1, 42, v1" {
		t.Errorf("in-flight problem = %s, want it to name the holder", g.raw)
	}
	e.post("resolve", `{`+held+`,"verdict":"committed","reason":"r","actor":"ann"}`).problem(409, idem.CodeInFlight)

	e.node.advance(time.Second)
	e.post("doubt", `{"key":"doubt-key-0001","token":"1","reason":"r"}`).problem(409, idem.CodeStaleToken)
	e.post("doubt", `{`+held+`,"reason":"r","expectedVersion":9}`).problem(412, idem.CodeStaleVersion)
	g = e.post("doubt", `{`+held+`,"reason":"the answer was cut"}`).ok(200)
	if g.str("outcome") != "doubted" || g.str("record", "status") != "uncertain" || g.str("record", "doubtReason") != "the answer was cut" {
		t.Errorf("doubt = %s, want the outcome doubted and an uncertain record with the reason", g.raw)
	}

	e.post("reserve", `{"key":"doubt-key-0001"}`).problem(409, idem.CodeUncertain)
	e.post("resolve", `{`+held+`,"verdict":"not_applied","reason":"r","actor":"ann"}`).problem(409, idem.CodeInFlight)
	g = e.post("resolve", `{`+held+`,"verdict":"committed","response":{"id":1},"reason":"in the books","actor":"ann"}`).ok(200)
	for name, want := range map[string]string{
		"actor": "ann", "reason": "in the books", "at": "2026-11-30T10:00:01.000Z", "uncertainSince": "2026-11-30T10:00:01.000Z",
	} {
		if got := g.str("record", "resolution", name); got != want {
			t.Errorf("resolution.%s = %q, want %q", name, got, want)
		}
	}
}

// A call that is decided after its caller's deadline changes nothing.
func TestDeadlineHeader(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	e.post("reserve", `{"key":"late-key-0001"}`, "Onced-Deadline", "soon").problem(400, idem.CodeInvalidRequest).says("Onced-Deadline")
	for _, op := range []string{"reserve", "cancel"} {
		body := `{"key":"late-key-0001"}`
		if op == "cancel" {
			body = `{"key":"late-key-0001","reason":"r"}`
		}
		g := e.post(op, body, "Onced-Deadline", "2026-11-30T09:59:59.999Z").problem(503, idem.CodeUnavailable)
		if g.str("applied") != "no" {
			t.Errorf("%s after its Onced-Deadline = %s, want applied \"no\"", op, g.raw)
		}
	}
	e.do("GET", "/v1/namespaces/default/records/late-key-0001", "").problem(404, idem.CodeNotFound)
	e.post("reserve", `{"key":"late-key-0001"}`, "Onced-Deadline", "2026-11-30T10:00:00.000Z").ok(201)
}

// The credentials of the first call decide who may see its outcome.
func TestOtherCredentials(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	g := e.post("reserve", `{"key":"cred-key-0001","credentialHash":"alice"}`).ok(201)
	e.post("commit", `{"key":"cred-key-0001","token":"`+g.str("token")+`","response":{"secret":"of alice"},"ttl":"1m"}`).ok(200)
	e.post("reserve", `{"key":"cred-key-0001","credentialHash":"alice"}`).ok(200)
	g = e.post("reserve", `{"key":"cred-key-0001"}`).problem(422, idem.CodeOtherCredentials)
	if _, shown := g.json["record"]; shown {
		t.Errorf("reserve with other credentials = %s, want no record in it", g.raw)
	}
}

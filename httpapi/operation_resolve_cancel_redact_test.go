package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func TestRedactRemovesTheResponseAndKeepsTheVerdict(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("order-0001", attemptA)
	ts.postOp("redact", `{"key":"order-0001","reason":"x"}`).wantProblem(409, idem.CodeInFlight)
	ts.postOp("commit", `{"key":"order-0001","token":"`+token+`","response":{"name":"Ada"}}`).wantStatus(200)
	ts.assertStateUnchanged(func() {
		ts.postOp("redact", `{"key":"order-0001"}`).wantProblem(400, idem.CodeInvalidRequest).wantDetail("reason")
		ts.postOp("redact", `{"key":"order-0001","reason":"x"}`, "If-Match", `"2"`).
			wantProblem(400, idem.CodeInvalidRequest).wantDetail("If-Match")
		ts.postOp("redact", `{"key":"order-0002","reason":"x"}`).wantProblem(404, idem.CodeNotFound)
	})
	resp := ts.postOp("redact", `{"key":"order-0001","reason":"the customer asked for it"}`).wantStatus(200)
	if resp.stringAt("outcome") != "redacted" || resp.valueAt("record", "response") != nil ||
		resp.valueAt("record", "responseOmitted") != true || resp.header.Get("Idempotent-Replayed") != "false" {
		t.Errorf("redact = %s, want the outcome redacted, the response omitted, and Idempotent-Replayed false",
			resp.raw)
	}
	if resp := ts.postOp("reserve", `{"key":"order-0001"}`).wantStatus(200); strings.Contains(resp.raw, "Ada") ||
		resp.valueAt("record", "responseOmitted") != true || resp.stringAt("record", "status") != "committed" {
		t.Errorf("replay after redact = %s, want committed with the response omitted", resp.raw)
	}
}

func TestOnlyAnOperatorUnbindsAKey(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
		t.Fatal(err)
	}
	writer, operator := bearerHeader(ts.createAPIToken(root, "shop", "write", "a")),
		bearerHeader(ts.createAPIToken(root, "ann", "operator", "a"))

	const in = "/v1/namespaces/a/"
	token := ts.request("POST", in+"reserve", `{"key":"order-7001","request":1}`, writer...).
		wantStatus(201).stringAt("token")
	ts.node.advanceClock(time.Hour)
	verdict := func(more string) string {
		return `{"key":"order-7001","token":"` + token + `","reason":"declined","actor":"ann",` + more + `}`
	}

	ts.request("POST", in+"resolve", verdict(`"verdict":"failed","unbound":true`), operator...).wantStatus(400)
	ts.request("POST", in+"resolve", verdict(`"verdict":"not_applied"`), operator...).wantStatus(200)
	ts.request("POST", in+"reserve", `{"key":"order-7001","request":2}`, writer...).wantStatus(422)
	if resp := ts.request("GET", in+"records/order-7001", "", writer...).wantStatus(200); resp.valueAt("token") != nil {
		t.Errorf("record read by a writer = %s, want no fencing token", resp.raw)
	}
	if resp := ts.request("GET", in+"records/order-7001", "", operator...).wantStatus(200); resp.valueAt("token") != token {
		t.Errorf("record read by an operator = %s, want the fencing token %s", resp.raw, token)
	}

	ts.request("POST", in+"resolve", verdict(`"verdict":"not_applied","unbound":true`), writer...).wantStatus(403)
	ts.request("POST", in+"resolve", verdict(`"verdict":"not_applied","unbound":true`), operator...).wantStatus(200)
	if resp := ts.request("GET", in+"records/order-7001", "", operator...).
		wantStatus(200); resp.valueAt("unbound") != true || resp.valueAt("token") != nil {
		t.Errorf("record after unbinding = %s, want unbound and no fencing token", resp.raw)
	}
	ts.request("POST", in+"reserve", `{"key":"order-7001","request":2}`, writer...).wantStatus(201)
}

package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

// Released clients, guards and commands match these details, so they cannot be reworded.
func TestDetailsThatAreProtocol(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.postOp("reserve", `{"key":"order-0001","operation":"a","request":1}`).wantStatus(201)
	if d := ts.postOp("reserve", `{"key":"order-0001","operation":"b","request":1}`).wantProblem(422, idem.CodeKeyConflict).stringAt("detail"); !strings.HasSuffix(d, "used with another operation") {
		t.Errorf("detail of a conflict by operation = %q, want it to end in \"used with another operation\"", d)
	}
	if d := ts.postOp("reserve", `{"key":"order-0001","operation":"a","request":2}`).wantProblem(422, idem.CodeKeyConflict).stringAt("detail"); strings.Contains(d, "operation") {
		t.Errorf("another request must not read as another operation: %q", d)
	}
	// Clients learn from these two that a node is older than they are.
	ts.postOp("reserve", `{"key":"order-0002","later":1}`).wantProblem(400, idem.CodeInvalidRequest).wantDetail("later is not a member")
	if d := ts.postOp("batch?later=1", `{}`).wantProblem(400, idem.CodeInvalidRequest).stringAt("detail"); d != `query: unknown parameter "later"` {
		t.Errorf("detail for an unknown parameter = %q, want exactly: query: unknown parameter \"later\"", d)
	}

	claim := func(who string) *testResponse {
		return ts.postOp("reserve", `{"key":"order-0003","lease":"1s","redriveFor":"1h","credentialHash":"`+strings.Repeat(who, 64)+`"}`)
	}
	claim("a").wantStatus(201)
	ts.node.advanceClock(time.Minute)
	claim("b").wantProblem(409, idem.CodeUncertain).wantDetail("credentials")
	token := claim("a").wantStatus(201).stringAt("token")
	ts.postOp("fail", `{"key":"order-0003","token":"`+token+`","errorCode":"declined"}`).wantProblem(409, idem.CodeUncertain).wantDetail("allAttempts")
}

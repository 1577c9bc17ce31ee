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
	e := newEdge(t)
	e.post("reserve", `{"key":"order-0001","operation":"a","request":1}`).ok(201)
	if d := e.post("reserve", `{"key":"order-0001","operation":"b","request":1}`).problem(422, idem.CodeKeyConflict).str("detail"); !strings.HasSuffix(d, "used with another operation") {
		t.Errorf("detail of a conflict by operation = %q, want it to end in \"used with another operation\"", d)
	}
	if d := e.post("reserve", `{"key":"order-0001","operation":"a","request":2}`).problem(422, idem.CodeKeyConflict).str("detail"); strings.Contains(d, "operation") {
		t.Errorf("another request must not read as another operation: %q", d)
	}
	// Clients learn from these two that a node is older than they are.
	e.post("reserve", `{"key":"order-0002","later":1}`).problem(400, idem.CodeInvalidRequest).says("later is not a member")
	if d := e.post("batch?later=1", `{}`).problem(400, idem.CodeInvalidRequest).str("detail"); d != `query: unknown parameter "later"` {
		t.Errorf("detail for an unknown parameter = %q, want exactly: query: unknown parameter \"later\"", d)
	}

	claim := func(who string) *got {
		return e.post("reserve", `{"key":"order-0003","lease":"1s","redriveFor":"1h","credentialHash":"`+strings.Repeat(who, 64)+`"}`)
	}
	claim("a").ok(201)
	e.node.advance(time.Minute)
	claim("b").problem(409, idem.CodeUncertain).says("credentials")
	token := claim("a").ok(201).str("token")
	e.post("fail", `{"key":"order-0003","token":"`+token+`","errorCode":"declined"}`).problem(409, idem.CodeUncertain).says("allAttempts")
}

package httpapi

import (
	"testing"

	"github.com/onced/onced/idem"
)

// The tests of package client cover what a batch of independent calls promises its callers.
func TestMembersOfABatchOfIndependentCalls(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	token := e.reserve("batch-key-0001", attemptA)
	commit := `{"op":"commit","key":"batch-key-0001","token":"` + token + `"}`
	list := `{"operations":[
{"op":"reserve","key":"batch-key-0001","wait":"1s"},
{"op":"reserve","key":"batch-key-0002","deadline":"soon"},
{"op":"reserve","key":"batch-key-0003","deadline":"1999-01-01T00:00:00.000Z"},
{"op":"reserve","key":"batch-key-0004","traceparent":"\u006eone"},` + commit + `,` + commit + `]}`
	e.unchanged(func() { e.post("batch?joined=yes", list).problem(400, idem.CodeInvalidRequest).says("joined must be") })
	g := e.post("batch?joined=all", list).ok(200)
	for i, want := range []int{307, 400, 503, 201, 200, 200} {
		if got := g.item(i); got.status != want {
			t.Errorf("item %d of a batch of independent calls: got %d %s, want %d", i, got.status, got.raw, want)
		}
	}
	e.post("batch", list).item(2).says("only in a joined batch")
	e.post("reserve", `{"key":"batch-key-0005","deadline":"2999-01-01T00:00:00.000Z"}`).problem(400, idem.CodeInvalidRequest)
}

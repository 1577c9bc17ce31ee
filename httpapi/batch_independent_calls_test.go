package httpapi

import (
	"testing"

	"github.com/onced/onced/idem"
)

// The tests of package client cover what a batch of independent calls promises its callers.
func TestIndependentBatchCallsHaveTheirOwnDeadlines(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	token := ts.reserveKey("batch-key-0001", attemptA)
	commit := `{"op":"commit","key":"batch-key-0001","token":"` + token + `"}`
	list := `{"operations":[
{"op":"reserve","key":"batch-key-0001","wait":"1s"},
{"op":"reserve","key":"batch-key-0002","deadline":"soon"},
{"op":"reserve","key":"batch-key-0003","deadline":"1999-01-01T00:00:00.000Z"},
{"op":"reserve","key":"batch-key-0004","traceparent":"\u006eone"},` + commit + `,` + commit + `]}`
	ts.assertStateUnchanged(func() {
		ts.postOp("batch?joined=yes", list).wantProblem(400, idem.CodeInvalidRequest).wantDetail("joined must be")
	})
	resp := ts.postOp("batch?joined=all", list).wantStatus(200)
	for i, want := range []int{307, 400, 503, 201, 200, 200} {
		if got := resp.batchItemAsResponse(i); got.status != want {
			t.Errorf("item %d of a batch of independent calls: got %d %s, want %d", i, got.status, got.raw, want)
		}
	}
	ts.postOp("batch", list).batchItemAsResponse(2).wantDetail("only in a joined batch")
	ts.postOp("reserve", `{"key":"batch-key-0005","deadline":"2999-01-01T00:00:00.000Z"}`).
		wantProblem(400, idem.CodeInvalidRequest)
}

package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

func TestOutcomesHaveTheirOwnBodyMemoryBudget(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	members := func(key string) string {
		return fmt.Sprintf(`"key":%q,"token":%q,"response":%q`, key, ts.reserveKey(key, attemptA),
			strings.Repeat("x", 2*largeBodyThreshold))
	}
	ts.srv.bodyBudget.acquireUpTo("default", maxLargeBodyBytes)
	ts.postOp("commit", `{`+members("order-0001")+`}`).wantStatus(200)
	ts.postOp("fail", `{"errorCode":"declined",`+members("order-0002")+`}`).wantStatus(200)
	batch := ts.postOp("batch", ` { "operations": [ {"op":"commit",`+members("order-0003")+`}]}`).wantStatus(200)
	if !strings.Contains(batch.raw, `"outcome":"committed"`) {
		t.Errorf("large commit in a batch while the body budget is used up = %.200s, want committed", batch.raw)
	}
	ts.srv.bodyBudget.release("default", maxLargeBodyBytes)
	ts.srv.outcomeBodyBudget.acquireUpTo("default", maxOutcomeBodyBytes)
	ts.postOp("batch", fmt.Sprintf(`{"operations":[{"op":"reserve","key":"order-0004","request":%q}]}`,
		strings.Repeat("x", 2*largeBodyThreshold))).wantStatus(200)
}

func TestOutcomesHaveTheirOwnResponseMemoryBudget(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	commit := fmt.Sprintf(`{"op":"commit","key":"order-0001","token":%q,"response":1}`,
		ts.reserveKey("order-0001", attemptA))
	ts.srv.responseBudget.acquireUpTo("default", maxUnsentResponseBytes)
	ts.assertStateUnchanged(func() {
		ts.postOp("batch", `{"operations":[`+commit+`,{"op":"reserve","key":"order-0002"}]}`).
			wantProblem(503, idem.CodeOverloaded)
	})
	if batch := ts.postOp("batch", `{"operations":[`+commit+`]}`).wantStatus(200); !strings.Contains(batch.raw, `"outcome":"committed"`) {
		t.Errorf("commit in a batch while the response budget is used up = %s, want committed", batch.raw)
	}
	waitFor(t, "the commit's response to release its memory",
		func() bool { return ts.srv.outcomeResponseBudget.usedBytes() == 0 })
	ts.srv.outcomeResponseBudget.acquireUpTo("default", maxOutcomeResponseBytes)
	ts.postOp("batch", `{"operations":[`+commit+`]}`).wantProblem(503, idem.CodeOverloaded)
}

// The beginning of a batch has the op of its first item, or none. Looking at it changes nothing.
func FuzzFirstOpInBatch(f *testing.F) {
	f.Add(`{"operations":[{"key":"a","op":"commit"},{"op":"reserve"}]}`, uint(45))
	f.Add(`{"operations" : [ {"op":"reserve"}]}`, uint(20))
	f.Add(`{"operations":[]}`, uint(17))
	f.Fuzz(func(t *testing.T, text string, cut uint) {
		b := &requestBody{data: []byte(text)}
		got := firstOpInBatch(b.data[:min(cut, uint(len(text)))])
		if string(b.data) != text {
			t.Fatal("firstOpInBatch changed the body")
		}
		if got == "" || b.parseBatchItems() != nil || len(b.items) == 0 {
			return
		}
		if want, _ := scanOpName(b.items[0].Data); got != want {
			t.Errorf("firstOpInBatch = %q, want %q", got, want)
		}
	})
}

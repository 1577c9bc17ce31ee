package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

// batchItemAsResponse returns the result of one item as if it were a response of its own.
func (resp *testResponse) batchItemAsResponse(i int) *testResponse {
	resp.t.Helper()
	results, _ := resp.valueAt("results").([]any)
	if i >= len(results) {
		resp.t.Fatalf("%s: the response lacks result %d: %s", resp.request, i, resp.raw)
	}
	r := results[i].(map[string]any)
	body, _ := r["body"].(map[string]any)
	raw, _ := marshalToString(body)
	return &testResponse{
		t: resp.t, request: fmt.Sprintf("%s, item %d", resp.request, i),
		status: int(r["status"].(float64)), json: body, raw: raw, header: resp.header,
	}
}

func TestBatchRunsItemsInOrderWithAResultForEach(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	held := ts.reserveKey("batch-key-0001", attemptA)
	resp := ts.postOp("batch", `{"operations":[
		{"op":"reserve","key":"batch-key-0002","attemptId":"`+attemptA+`","request":{"a":1}},
		{"op":"reserve","key":"batch-key-0002","attemptId":"`+attemptB+`","request":{"a":1}},
		{"key":"batch-key-0001","token":"`+held+`","response":{"x":1.50},"op":"commit"},
		{"op":"reserve","key":"batch-key-0001"},
		{"op":"reserve","key":"short"},
		{"op":"commit","key":"nothing-here-1","token":"5"},
		{"op":"reserve","key":"batch-key-0003","wait":"1s"},
		{"op":"reserve","key":"batch-key-0004","surprise":1},
		{"op":"evaporate","key":"batch-key-0005"},
		{"key":"batch-key-0006"},
		7,
		{"op":"cancel","key":"batch-key-0007","reason":"r"},
		{"op":"reserve","key":"batch-key-0008"}
	]}`, "X-Correlation-ID", "corr-b").wantStatus(200)
	if n := len(resp.valueAt("results").([]any)); n != 13 {
		t.Fatalf("the batch has %d results, want 13", n)
	}
	if resp.header.Get("Onced-Index") != "2" || resp.header.Get("Onced-Time") == "" ||
		resp.header.Get("Idempotency-Key") != "" {
		t.Errorf("headers of the batch = %v, want Onced-Index 2, Onced-Time and no Idempotency-Key", resp.header)
	}

	check := func(i, status int, code idem.Code, says string) {
		t.Helper()
		it := resp.batchItemAsResponse(i)
		if it.status != status || it.stringAt("code") != string(code) ||
			!strings.Contains(it.stringAt("detail"), says) {
			t.Errorf("item %d: got %d %s, want %d with the code %q and %q in the detail",
				i, it.status, it.raw, status, code, says)
		}
		if code != "" && (it.valueAt("status") != float64(status) || it.stringAt("correlationId") != "corr-b") {
			t.Errorf("item %d = %s, want a problem with its status and the correlationId corr-b", i, it.raw)
		}
	}

	check(0, 201, "", "")
	check(1, 409, idem.CodeInFlight, "") // each item sees the effects of those before it
	check(2, 200, "", "")
	check(3, 200, "", "")
	check(4, 400, idem.CodeKeyInvalid, "operations[4]")
	check(5, 404, idem.CodeNotFound, "")
	check(6, 400, idem.CodeInvalidRequest, "wait")
	check(7, 400, idem.CodeInvalidRequest, "surprise")
	check(8, 400, idem.CodeInvalidRequest, "op")
	check(9, 400, idem.CodeInvalidRequest, "op")
	check(10, 400, idem.CodeInvalidRequest, "object")
	check(11, 200, "", "")
	check(12, 201, "", "")
	if resp.batchItemAsResponse(3).stringAt("outcome") != "replayed" || !strings.Contains(resp.raw, `"response":{"x":1.50}`) {
		t.Errorf("reserve after a commit in the same batch = %s, want a replay of the response as sent",
			resp.batchItemAsResponse(3).raw)
	}
	if resp.batchItemAsResponse(0).stringAt("token") == "" || resp.batchItemAsResponse(12).stringAt("attemptId") == "" {
		t.Error("a grant in a batch lacks its token or attemptId")
	}

	ts.node.mu.Lock()
	if n := len(ts.node.decided); n != 8 {
		t.Errorf("%d commands went to the node, want 1 + 7", n)
	}
	ts.node.mu.Unlock()

	// The same problem as in a single call, except for the position of the item.
	alone := ts.postOp("reserve", `{"key":"short"}`)
	if d := strings.TrimPrefix(resp.batchItemAsResponse(4).stringAt("detail"), "operations[4]: "); d != alone.stringAt("detail") {
		t.Errorf("detail of an invalid key in a batch = %q, want %q as in a single call", d, alone.stringAt("detail"))
	}
}

func TestMalformedBatchIsRefusedAsAWhole(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const one = `{"op":"reserve","key":"batch-key-0001"}`
	many := strings.TrimSuffix(strings.Repeat(`{"op":"cancel"},`, 1001), ",")
	ts.assertStateUnchanged(func() {
		for body, says := range map[string]string{
			`{}`: "operations", `{"operations":[]}`: "operations", `{"operations":null}`: "operations", `{"operations":{}}`: "operations",
			`{"operations":[` + one + `],"more":1}`: "more", `{"operations":[` + many + `]}`: "1001",
			`{"operations":[` + one + `}`: "body", `{"operations":[{"op":"reserve","op":"cancel"}]}`: "op",
		} {
			ts.postOp("batch", body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(says)
		}
		for _, name := range []string{"Idempotency-Key", "If-Match"} {
			ts.postOp("batch", `{"operations":[`+one+`]}`, name, `"batch-key-0001"`).
				wantProblem(400, idem.CodeInvalidRequest).wantDetail(name)
		}
	})
	resp := ts.postOp("batch", `{"operations":[`+strings.TrimSuffix(strings.Repeat(one+",", 1000), ",")+`]}`).
		wantStatus(200)
	if resp.batchItemAsResponse(0).status != 201 || resp.batchItemAsResponse(999).status != 409 {
		t.Errorf("1,000 reserves of one key: the first gets %d and the last %d, want 201 and 409",
			resp.batchItemAsResponse(0).status, resp.batchItemAsResponse(999).status)
	}
	resp = ts.request("POST", "/v1/namespaces/nobody/batch", `{"operations":[`+one+`]}`).wantStatus(200)
	if it := resp.batchItemAsResponse(0); it.status != 404 || it.stringAt("code") != string(idem.CodeNamespaceNotFound) {
		t.Errorf("item of a batch in an unknown namespace = %s, want 404 namespace_not_found", it.raw)
	}
}

// If there is no decision, each item that was proposed says so. The others keep their own
// responses.
func TestUndecidedBatchGives503OnlyToProposedItems(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.node.withLock(func() { ts.node.err = &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedUnknown} })
	resp := ts.postOp("batch", `{"operations":[{"op":"reserve","key":"batch-key-0001"},{"op":"reserve"},`+
		`{"op":"release","key":"batch-key-0002","token":"7"}]}`).wantStatus(200)
	for i, want := range []string{"503 unknown", "400 ", "503 unknown"} {
		it := resp.batchItemAsResponse(i)
		if have := fmt.Sprintf("%d %s", it.status, it.stringAt("applied")); have != want {
			t.Errorf("item %d: %q, want %q: %s", i, have, want, it.raw)
		}
	}
	if resp.batchItemAsResponse(0).stringAt("attemptId") == "" ||
		resp.batchItemAsResponse(0).valueAt("retryAfterMs") != 1000.0 ||
		resp.batchItemAsResponse(2).valueAt("attemptId") != nil {
		t.Errorf("undecided batch = %s, want retryAfterMs 1000, and an attemptId only for the reserve", resp.raw)
	}
}

// A batch is proposed as a single list, whether or not all of it is plain.
func TestBatch_IsOneProposal(t *testing.T) {
	t.Parallel()
	for _, name := range []string{`"op"`, `"\u006fp"`} {
		ts := startTestServer(t)
		ts.postOp("batch", `{"operations":[{"op":"reserve","key":"list-key-0001"},{`+
			name+`:"reserve","key":"list-key-0002"},{"op":"reserve","key":"list-key-0003"}]}`).wantStatus(200)
		ts.node.withLock(func() {
			if len(ts.node.waits) != 1 || len(ts.node.decided) != 3 {
				t.Errorf("%s: %d commands in %d decisions, want 3 in 1", name, len(ts.node.decided), len(ts.node.waits))
			}
		})
	}
}

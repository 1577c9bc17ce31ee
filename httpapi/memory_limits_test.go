package httpapi

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// responseOmittingNode leaves all responses out of a batch. That of the key lost-0001 is gone afterwards.
type responseOmittingNode struct{ Node }

func (n responseOmittingNode) ProposeSparingly(ctx context.Context, cmds []*fsm.Command) (*fsm.Decision, error) {
	d, err := n.Propose(ctx, cmds, 0)
	for i := range d.Results {
		bare := *d.Results[i].Record
		bare.Response, d.Results[i].Record = nil, &bare
		if bare.Key == "lost-0001" {
			bare.ResponseHash++
		}
	}
	return d, err
}

func TestABatchReadsTheResponsesThatItHasMemoryFor(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t, func(o *Options) { o.Node = responseOmittingNode{o.Node} })
	response := strings.Repeat("x", 1000)
	var ops []string
	for _, key := range []string{"kept-0001", "lost-0001", "kept-0002"} {
		token := ts.postOp("reserve", fmt.Sprintf(`{"key":%q}`, key)).wantStatus(201).stringAt("token")
		ts.postOp("commit", fmt.Sprintf(`{"key":%q,"token":%q,"response":%q}`, key, token, response)).wantStatus(200)
		ops = append(ops, fmt.Sprintf(`{"op":"reserve","key":%q}`, key))
	}
	ts.srv.responseBudget.acquireUpTo("default", maxUnsentResponseBytes-2500)
	for i, result := range ts.postOp("batch", `{"operations":[`+strings.Join(ops, ",")+`]}`).wantStatus(200).valueAt("results").([]any) {
		r := result.(map[string]any)["body"].(map[string]any)["record"].(map[string]any)
		if (r["response"] == response) != (i == 0) || (r["responseLeftOut"] == true) != (i > 0) || r["responseOmitted"] != nil {
			t.Errorf("record %d of the batch = %v, want the response in record 0 and responseLeftOut in the others", i, r)
		}
	}
}

func TestLargeBodiesShareOneLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testLargeBodiesShareOneLimit)
}

func testLargeBodiesShareOneLimit(t *testing.T) {
	ts := startServerOnPipes(t, func(o *Options) { o.RequestTimeout = time.Second })
	large := func(key string) string {
		return fmt.Sprintf(`{"key":%q,"wait":"1s","request":%q}`, key, strings.Repeat("x", 2*largeBodyThreshold))
	}
	ts.postOp("reserve", large("large-0001")).wantStatus(201)
	ts.postOp("reserve", large("large-0001")+"]").wantProblem(400, idem.CodeInvalidRequest)
	if ts.srv.bodyBudget.acquireUpTo("default", maxLargeBodyBytes) != maxLargeBodyBytes {
		t.Fatal("the body of a finished call still counts against the budget")
	}
	ts.assertStateUnchanged(func() {
		ts.postOp("reserve", large("large-0002")).wantProblem(503, idem.CodeOverloaded)
	})
	ts.postOp("reserve", `{"key":"small-0001"}`).wantStatus(201)
	ts.putNamespace("other", `{}`)
	ts.request("POST", "/v1/namespaces/other/reserve", large("large-0002")).wantStatus(201)
	ts.srv.bodyBudget.release("default", maxLargeBodyBytes)
	ts.postOp("reserve", large("large-0002")).wantStatus(201)
}

func TestANodeThatCatchesUpDoesNotCount(t *testing.T) {
	t.Parallel()
	status := &idem.ClusterStatus{Nodes: []idem.NodeStatus{
		{ID: "n1", Role: "leader", Voter: true}, {ID: "n2", Role: "follower", Voter: true}, {ID: "n3", Role: "follower", Voter: true, CatchingUp: true},
	}}
	status.Quorum.Voters = 3
	if err := checkQuorumWithoutNode(status, "n2", false); err == nil || !strings.Contains(err.Detail, "n3 is still catching up") {
		t.Errorf("stopping n2: error = %v, want a refusal because n3 is still catching up", err)
	}
	if err := checkQuorumWithoutNode(status, "n3", false); err != nil {
		t.Errorf("stopping n3, which is catching up, is refused: %v", err)
	}
}

// A pointer repeats the names around its value, so all of them could be far larger than the response.
func TestManySecretsMakeASmallRecord(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for key, c := range map[string]struct{ secrets, pointers int }{"kept-0001": {2000, 3}, "omitted-0001": {20_000, 0}} {
		response := `{"` + strings.Repeat("x", 2000) + `":[` + strings.Repeat(`{"seed":1},`, c.secrets) + `0]}`
		resp := ts.postOp("commit", fmt.Sprintf(`{"key":%q,"token":%q,"response":%s}`, key, ts.reserveKey(key, attemptA), response)).wantStatus(200)
		if pointers, _ := resp.valueAt("record", "redacted").([]any); len(pointers) != c.pointers || strings.Contains(resp.raw, `"seed":1`) {
			t.Errorf("%s: %d redaction pointers in a response of %d bytes, want %d and no secret", key, len(pointers), len(resp.raw), c.pointers)
		}
	}
}

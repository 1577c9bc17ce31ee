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

// sparing leaves all responses out of a batch. That of the key lost-0001 is gone afterwards.
type sparing struct{ Node }

func (n sparing) ProposeSparingly(ctx context.Context, cmds []*fsm.Command) (*fsm.Decision, error) {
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
	e := newEdge(t, func(o *Options) { o.Node = sparing{o.Node} })
	response := strings.Repeat("x", 1000)
	var ops []string
	for _, key := range []string{"kept-0001", "lost-0001", "kept-0002"} {
		token := e.post("reserve", fmt.Sprintf(`{"key":%q}`, key)).ok(201).str("token")
		e.post("commit", fmt.Sprintf(`{"key":%q,"token":%q,"response":%q}`, key, token, response)).ok(200)
		ops = append(ops, fmt.Sprintf(`{"op":"reserve","key":%q}`, key))
	}
	e.srv.responseBudget.acquireUpTo("default", maxUnsentResponseBytes-2500)
	for i, result := range e.post("batch", `{"operations":[`+strings.Join(ops, ",")+`]}`).ok(200).at("results").([]any) {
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
	e := newEdgeOnPipes(t, func(o *Options) { o.RequestTimeout = time.Second })
	large := func(key string) string {
		return fmt.Sprintf(`{"key":%q,"wait":"1s","request":%q}`, key, strings.Repeat("x", 2*largeBodyThreshold))
	}
	e.post("reserve", large("large-0001")).ok(201)
	e.post("reserve", large("large-0001")+"]").problem(400, idem.CodeInvalidRequest)
	if e.srv.bodyBudget.acquireUpTo("default", maxLargeBodyBytes) != maxLargeBodyBytes {
		t.Fatal("the body of a finished call still counts against the budget")
	}
	e.unchanged(func() {
		e.post("reserve", large("large-0002")).problem(503, idem.CodeOverloaded)
	})
	e.post("reserve", `{"key":"small-0001"}`).ok(201)
	e.namespace("other", `{}`)
	e.do("POST", "/v1/namespaces/other/reserve", large("large-0002")).ok(201)
	e.srv.bodyBudget.release("default", maxLargeBodyBytes)
	e.post("reserve", large("large-0002")).ok(201)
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
	e := newEdge(t)
	for key, c := range map[string]struct{ secrets, pointers int }{"kept-0001": {2000, 3}, "omitted-0001": {20_000, 0}} {
		response := `{"` + strings.Repeat("x", 2000) + `":[` + strings.Repeat(`{"seed":1},`, c.secrets) + `0]}`
		g := e.post("commit", fmt.Sprintf(`{"key":%q,"token":%q,"response":%s}`, key, e.reserve(key, attemptA), response)).ok(200)
		if pointers, _ := g.at("record", "redacted").([]any); len(pointers) != c.pointers || strings.Contains(g.raw, `"seed":1`) {
			t.Errorf("%s: %d redaction pointers in a response of %d bytes, want %d and no secret", key, len(pointers), len(g.raw), c.pointers)
		}
	}
}

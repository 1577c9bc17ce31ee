package httpapi

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// responseOmittingNode leaves all responses out of a batch. That of the key lost-0001 is gone afterwards.
type responseOmittingNode struct{ Node }

func (n responseOmittingNode) ProposeForCaller(ctx context.Context, basis fsm.Basis, cmds []*fsm.Command, o fsm.ProposeOptions) (*fsm.Decision, error) {
	d, err := n.Node.ProposeForCaller(ctx, basis, cmds, o)
	if !o.OmitLargeResponses {
		return d, err
	}
	for i := range d.Results {
		bare := *d.Results[i].Record
		bare.Response, d.Results[i].Record = nil, &bare
		if bare.Key == "lost-0001" {
			bare.ResponseHash++
		}
	}
	return d, err
}

func TestBatchLoadsStoredResponsesOnlyWithinItsMemoryBudget(t *testing.T) {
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
		if (r["response"] == response) != (i == 0) || (r["responseLeftOut"] == true) != (i > 0) ||
			r["responseOmitted"] != nil {
			t.Errorf("record %d of the batch = %v, want the response in record 0 and responseLeftOut in the others",
				i, r)
		}
	}
}

// 55 KB of duplicates once caused a response of 60 MB. Responses beyond 16 MiB are left out, but
// never a status or a token.
func TestBatchLeavesOutStoredResponsesBeyondItsSizeLimit(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	body := ts.prepareLargeReplayBatch()
	for name, header := range headerSelectingServer {
		c := ts.sendBatchWithoutReading(header, fmt.Sprintf(body, len(name)))
		res, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		raw, err := io.ReadAll(res.Body)
		if err != nil || len(raw) > 16<<20 || len(raw) < 11<<20 {
			t.Fatalf("%s: reading the batch's response = %d bytes, %v, want 11 to 16 MiB", name, len(raw), err)
		}

		var a struct {
			Results []struct {
				Status int
				Body   idem.Answer
			}
		}
		if err := json.Unmarshal(raw, &a); err != nil || len(a.Results) != 901 {
			t.Fatalf("%s: decoding the batch's response = %d results, %v, want 901", name, len(a.Results), err)
		}

		whole := 0
		for i, r := range a.Results[:900] {
			if r.Status != 200 || r.Body.Outcome != "replayed" ||
				(len(r.Body.Record.Response) == 200_002) == r.Body.Record.ResponseLeftOut {
				t.Fatalf("%s: result %d = %d %s with %d bytes, want a replay that is whole or marked as left out",
					name, i, r.Status, r.Body.Outcome, len(r.Body.Record.Response))
			}
			if !r.Body.Record.ResponseLeftOut {
				whole++
			}
		}
		if whole != maxBatchResponseBytes/200_002 {
			t.Errorf("%s: the batch has %d whole responses, want %d", name, whole, maxBatchResponseBytes/200_002)
		}
		if last := a.Results[900]; last.Status != 201 || last.Body.Token == "" {
			t.Errorf("%s: reserve after 900 large replays = %+v, want 201 with a token", name, last)
		}
	}

	resp := ts.request("POST", "/v1/namespaces/large/reserve", `{"key":"large-key-0001"}`).wantStatus(200)
	if !strings.Contains(resp.raw, "xxxx") {
		t.Error("the large response is left out of a single replay too")
	}
}

// Whatever its size, a stored response is left out only if others have filled the batch.
func TestBatchOfOneReplayAlwaysIncludesTheResponse(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for i, size := range []int{0, 1, 200, 255, 256, 257, 300, 5000, 60_000} {
		key := fmt.Sprintf("one-key-%04d", i)
		// The password gives the record a list of redacted members too.
		response := `{"password":"p","text":"` + strings.Repeat("x", size) + `"}`
		ts.postOp("commit", `{"key":"`+key+`","token":"`+ts.reserveKey(key, attemptA)+`","response":`+response+`}`).
			wantStatus(200)
		resp := ts.postOp("batch", `{"operations":[{"op":"reserve","key":"`+key+`"}]}`).wantStatus(200)
		if !strings.Contains(resp.raw, strings.Repeat("x", size)+`"}`) ||
			!strings.Contains(resp.raw, `"redacted":["/password"]`) || strings.Contains(resp.raw, "responseLeftOut") {
			t.Errorf("batch that replays %d bytes = %.600s, want the whole response with /password redacted",
				size, resp.raw)
		}
	}
}

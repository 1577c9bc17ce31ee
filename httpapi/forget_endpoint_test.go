package httpapi

import (
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

const forgetPath = "/v1/namespaces/default/forget"

// startServerWithKeysToForget has three keys that are past their retention, and one of each kind that must stay.
func startServerWithKeysToForget(t *testing.T) (ts *testServer, now string) {
	ts = startServerAtTopFeatureLevel(t)
	ts.request("PUT", "/v1/namespaces/default", `{"keepForever":true}`).wantStatus(200)
	commit := func(key string) *testResponse {
		return ts.postOp("commit", `{"key":"`+key+`","token":"`+ts.reserveKey(key, attemptA)+`"}`).wantStatus(200)
	}
	for _, key := range []string{"order-0001", "order-0003", "order-0005"} {
		commit(key)
	}
	ts.reserveKey("order-0004", attemptA)
	ts.node.advanceClock(9 * 24 * time.Hour)
	ts.request("POST", "/v1/sweep", "").wantStatus(200)
	settled, err := time.Parse(time.RFC3339, commit("order-0002").stringAt("record", "settledAt"))
	if err != nil {
		t.Fatal(err)
	}
	return ts, idem.Timestamp(settled.Add(time.Hour))
}

func TestForgetCountsAndRemovesInSteps(t *testing.T) {
	t.Parallel()
	ts, now := startServerWithKeysToForget(t)
	step := func(members, want string) *testResponse {
		t.Helper()
		resp := ts.request("POST", forgetPath, `{"reason":"old","actor":"ada",`+members+`}`).wantStatus(200)
		if got := fmt.Sprintf("%v %v %v", resp.valueAt("keys"), resp.valueAt("retained"), resp.valueAt("nextCursor")); got != want {
			t.Errorf("forget with %s: keys, retained and nextCursor = %s, want %s", members, got, want)
		}
		return resp
	}

	before := `"before":"` + now + `"`
	narrowest := step(before+`,"dryRun":true`, "3 1 <nil>").stringAt("before")
	step(`"before":"`+narrowest+`","dryRun":true`, "3 <nil> <nil>")
	step(`"key":"order-0005","dryRun":true`, "1 <nil> <nil>")

	step(before+`,"limit":1`, "1 <nil> order-0002")
	step(before+`,"limit":1,"cursor":"order-0002"`, "1 1 order-0004")
	step(`"key":"order-0005"`, "1 <nil> <nil>")
	step(`"key":"order-0005"`, "0 <nil> <nil>")
	step(before, "0 1 <nil>")

	for key, status := range map[string]int{"order-0001": 404, "order-0002": 200, "order-0003": 404, "order-0004": 200} {
		ts.request("GET", "/v1/namespaces/default/records/"+key, "").wantStatus(status)
	}
	audit := ts.request("GET", "/v1/audit?action=namespace.forget", "").wantStatus(200)
	if entries := audit.valueAt("entries").([]any); len(entries) != 2 || entries[0].(map[string]any)["actor"] != "ada" {
		t.Errorf("audit trail = %s, want an entry of ada for the steps, and one for the key", audit.raw)
	}
}

func TestForgetCountsMoreKeysThanOneStepReads(t *testing.T) {
	t.Parallel()
	ts, now := startServerWithKeysToForget(t)
	var cancels []*fsm.Command
	for i := range forgetStepReads {
		cancels = append(cancels, &fsm.Command{Op: fsmpb.Op_OP_CANCEL, Namespace: "default", Key: fmt.Sprintf("many-%04d", i)})
	}
	if _, err := ts.node.Propose(t.Context(), cancels, 0); err != nil {
		t.Fatal(err)
	}
	ts.node.advanceClock(9 * 24 * time.Hour)

	keys := 0.0
	for cursor := ""; ; {
		resp := ts.request("POST", forgetPath, `{"dryRun":true,"before":"`+now+`"`+cursor+`}`).wantStatus(200)
		if keys += resp.valueAt("keys").(float64); resp.stringAt("nextCursor") == "" {
			break
		}
		cursor = `,"cursor":"` + resp.stringAt("nextCursor") + `"`
	}
	if keys != forgetStepReads+4 {
		t.Errorf("the dry run counted %v keys, want %d", keys, forgetStepReads+4)
	}
}

func TestForgetRefusesBadInput(t *testing.T) {
	t.Parallel()
	ts, now := startServerWithKeysToForget(t)
	before := `"reason":"old","before":"` + now + `"`
	for members, says := range map[string]string{
		`"before":"` + now + `"`:                         "reason",
		`"reason":"old"`:                                 "either",
		before + `,"key":"order-0001"`:                   "either",
		before + `,"limit":0`:                            "limit",
		before + `,"limit":1001`:                         "limit",
		before + `,"cursor":"a b"`:                       "cursor",
		`"dryRun":true,"before":"2026-01-01"`:            "before",
		`"dryRun":true,"before":"1970-01-01T00:00:00Z"`:  "before",
		`"reason":"old","before":"2999-01-01T00:00:00Z"`: "future",
		`"reason":"old","key":"order-0001","limit":1`:    "limit",
		`"reason":"old","key":"order-0002"`:              "within its retention",
		`"reason":"old","key":"order-0004"`:              "no outcome",
	} {
		ts.request("POST", forgetPath, "{"+members+"}").wantProblem(400, idem.CodeInvalidRequest).wantDetail(says)
	}
	ts.request("POST", "/v1/namespaces/nobody/forget", "{"+before+"}").wantProblem(404, idem.CodeNamespaceNotFound)
	if left := ts.request("POST", forgetPath, `{"dryRun":true,`+before+"}").valueAt("keys"); left != 3.0 {
		t.Errorf("keys after the refusals = %v, want 3", left)
	}

	startTestServer(t).request("POST", forgetPath, `{"dryRun":true,"key":"order-0001"}`).
		wantProblem(409, idem.CodeUpgradeNeeded).wantDetail(fmt.Sprint("level ", fsm.KeepByDefaultLevel))
}

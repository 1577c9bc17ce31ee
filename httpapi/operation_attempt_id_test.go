package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

const zeroUUID = "00000000-0000-0000-0000-000000000000"

func TestEachReserveWithAZeroAttemptIDIsANewAttempt(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for i, id := range []string{
		zeroUUID, "{" + zeroUUID + "}", "(" + zeroUUID + ")", "urn:uuid:" + zeroUUID, "URN:UUID:" + zeroUUID,
		strings.Repeat("0", 32), strings.Repeat("0", 26), "0x" + strings.Repeat("0", 32),
		"{0x00000000,0x0000,0x0000,{0x00,0x00,0x00,0x00,0x00,0x00,0x00,0x00}}",
		strings.Repeat("A", 22), strings.Repeat("A", 22) + "==",
	} {
		key := fmt.Sprint("zero-key-", i)
		body := `{"key":"` + key + `","attemptId":"` + id + `"}`
		grant := ts.postOp("reserve", body).wantStatus(201)
		if grant.stringAt("attemptId") != id || grant.stringAt("record", "attemptId") != id {
			t.Errorf("%s = %s, want the attemptId that was sent", grant.request, grant.raw)
		}
		if refusal := ts.postOp("reserve", body).wantProblem(409, idem.CodeInFlight); refusal.valueAt("attemptId") != nil {
			t.Errorf("second %s = %s, want no other attemptId than was sent", refusal.request, refusal.raw)
		}

		ts.postOp("release", `{"key":"`+key+`","token":"`+grant.stringAt("token")+`"}`).wantStatus(200)
		ts.postOp("reserve", body).wantStatus(201) // a real attemptId would be spent
	}
}

func TestAttemptIDThatIsNearlyZeroResumesItsClaim(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for i, id := range []string{
		zeroUUID[:35] + "1", "1" + zeroUUID[1:], "00000000-0000-4000-8000-000000000000", "worker-" + zeroUUID,
		strings.Repeat("x", 16), strings.Repeat("A", 26),
	} {
		key := fmt.Sprint("near-key-", i)
		if first, second := ts.reserveKey(key, id), ts.reserveKey(key, id); second != first {
			t.Errorf("second reserve with %s: token = %s, want %s", id, second, first)
		}
	}
}

func TestBatchGrantsAKeyOnceToZeroAttemptIDs(t *testing.T) {
	t.Parallel()
	for _, route := range []string{"batch", "batch?joined=all", "batch?joined=replays-first"} {
		item := `{"op":"reserve","key":"zero-key-0001","attemptId":"` + zeroUUID + `"}`
		resp := startTestServer(t).postOp(route, `{"operations":[`+item+","+item+`]}`).wantStatus(200)

		results := decodeResponseAs[struct {
			Results []idem.BatchResult `json:"results"`
		}](t, resp).Results
		if results[0].Status != 201 || results[1].Status != 409 || strings.Count(string(results[0].Body), zeroUUID) != 2 {
			t.Errorf("%s = %s, want one grant that echoes the attemptId, and then 409", route, resp.raw)
		}
	}
}

func TestZeroAttemptIDTouchesNoClaimOfAnotherWorker(t *testing.T) {
	t.Parallel()
	ts := startServerAtTopFeatureLevel(t)
	ts.reserveKey("zero-key-today", zeroUUID)
	asStoredByEarlierRelease := &fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: "zero-key-earlier", AttemptId: zeroUUID, RequestDigest: emptyRequestDigest(),
	}
	if _, err := ts.node.Propose(t.Context(), []*fsm.Command{asStoredByEarlierRelease}, 0); err != nil {
		t.Fatal(err)
	}

	bodies := []string{
		`{"key":"zero-key-today","attemptId":"` + zeroUUID + `"}`,
		`{"key":"zero-key-earlier","attemptId":"` + zeroUUID + `"}`,
	}
	for _, body := range bodies {
		if got := ts.postOp("abandon", body).wantStatus(200).stringAt("outcome"); got != "unclaimed" {
			t.Errorf("abandon of %s: outcome = %s, want unclaimed", body, got)
		}
		ts.postOp("reserve", body).wantProblem(409, idem.CodeInFlight)
	}

	ts.node.advanceClock(time.Minute)
	for _, body := range bodies {
		ts.postOp("reserve", body).wantProblem(409, idem.CodeUncertain)
	}
}

package httpapi

import (
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func startServerAtLatestLevel(t *testing.T) *testServer {
	ts := startTestServer(t)
	if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
		t.Fatal(err)
	}
	return ts
}

func TestAbandon(t *testing.T) {
	t.Parallel()
	ts := startServerAtLatestLevel(t)
	const body = `"key":"abandon-0001","attemptId":"` + attemptA + `"`
	if resp := ts.postOp("abandon", "{"+body+"}").wantStatus(200); resp.valueAt("outcome") != "unclaimed" || resp.header.Get("Onced-Time") == "" {
		t.Errorf("abandon before the reserve = %s, %v, want the outcome unclaimed and an Onced-Time", resp.raw, resp.header)
	}
	ts.reserveKey("abandon-0001", attemptA)
	ts.assertStateUnchanged(func() {
		ts.postOp("abandon", `{"key":"abandon-0001"}`).wantStatus(400)
		ts.postOp("abandon", `{"attemptId":"`+attemptA+`"}`).wantStatus(400)
		ts.postOp("abandon", "{"+body+`,"generation":-1}`).wantStatus(400)
	})
	ts.postOp("abandon", "{"+body+`,"generation":1}`).wantStatus(409)
	resp := ts.postOp("batch", `{"operations":[{"op":"abandon",`+body+`},{"op":"abandon","key":"abandon-0002","attemptId":"`+attemptA+`"}]}`).wantStatus(200)
	if text := string(resp.raw); !strings.Contains(text, `"outcome":"released"`) || !strings.Contains(text, `"outcome":"unclaimed"`) {
		t.Errorf("batch that abandons a claimed and an unknown key = %s, want released and unclaimed", resp.raw)
	}
	ts.postOp("reserve", `{"key":"abandon-0001"}`).wantStatus(201)
}

func TestSentKeyNeverFailsAReserve(t *testing.T) {
	t.Parallel()
	ts := startServerAtLatestLevel(t)
	for key, c := range map[string]struct {
		sent string
		want any
	}{
		"sent-plain":   {`"order 7"`, "order 7"},
		"sent-long":    {`"` + strings.Repeat("é", 300) + `"`, strings.Repeat("é", 255)},
		"sent-control": {`"a\u001b[2J\nb"`, "a\uFFFD[2J\uFFFDb"},
		"sent-empty":   {`""`, nil},
		"sent-null":    {`null`, nil},
	} {
		if resp := ts.postOp("reserve", `{"key":"`+key+`","sentKey":`+c.sent+`}`).wantStatus(201); resp.valueAt("record", "sentKey") != c.want {
			t.Errorf("reserve of %s = %s, want the sentKey %#v", key, resp.raw, c.want)
		}
	}
}

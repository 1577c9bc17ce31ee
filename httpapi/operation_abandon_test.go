package httpapi

import (
	"strings"
	"testing"
)

func TestAbandonReleasesAClaimByItsAttemptID(t *testing.T) {
	t.Parallel()
	ts := startServerAtTopFeatureLevel(t)
	const body = `"key":"abandon-0001","attemptId":"` + attemptA + `"`
	if resp := ts.postOp("abandon", "{"+body+"}").wantStatus(200); resp.valueAt("outcome") != "unclaimed" ||
		resp.header.Get("Onced-Time") == "" {
		t.Errorf("abandon before the reserve = %s, %v, want the outcome unclaimed and an Onced-Time",
			resp.raw, resp.header)
	}
	ts.reserveKey("abandon-0001", attemptA)
	ts.assertStateUnchanged(func() {
		ts.postOp("abandon", `{"key":"abandon-0001"}`).wantStatus(400)
		ts.postOp("abandon", `{"attemptId":"`+attemptA+`"}`).wantStatus(400)
		ts.postOp("abandon", "{"+body+`,"generation":-1}`).wantStatus(400)
	})
	ts.postOp("abandon", "{"+body+`,"generation":1}`).wantStatus(409)
	resp := ts.postOp("batch", `{"operations":[{"op":"abandon",`+body+
		`},{"op":"abandon","key":"abandon-0002","attemptId":"`+attemptA+`"}]}`).wantStatus(200)
	if text := string(resp.raw); !strings.Contains(text, `"outcome":"released"`) ||
		!strings.Contains(text, `"outcome":"unclaimed"`) {
		t.Errorf("batch that abandons a claimed and an unknown key = %s, want released and unclaimed", resp.raw)
	}
	ts.postOp("reserve", `{"key":"abandon-0001"}`).wantStatus(201)
}

package httpapi

import (
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

func TestSweepAndAuditListObeyTheirLimits(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for _, key := range []string{"swept-key-0001", "swept-key-0002"} {
		token := ts.reserveKey(key, attemptA)
		ts.postOp("commit", `{"key":"`+key+`","token":"`+token+`","response":1}`).wantStatus(200)
	}
	ts.node.advanceClock(9 * 24 * time.Hour)

	ts.assertStateUnchanged(func() {
		for body, says := range map[string]string{
			`{"limit":0}`: "limit", `{"limit":10001}`: "limit", `{"limit":"1"}`: "limit",
			`{"all":true}`: "all", `[]`: "body",
		} {
			ts.request("POST", "/v1/sweep", body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(says)
		}
	})

	resp := ts.request("POST", "/v1/sweep", `{"limit":1}`).wantStatus(200)
	if resp.valueAt("removed") != 1.0 || resp.valueAt("more") != true {
		t.Errorf("sweep of two records with limit 1 = %s, want 1 removed and more to come", resp.raw)
	}
	resp = ts.request("POST", "/v1/sweep", "").wantStatus(200)
	if resp.valueAt("removed") != 1.0 || resp.valueAt("more") != false {
		t.Errorf("second sweep = %s, want 1 removed and no more", resp.raw)
	}

	for _, key := range []string{"audit-key-0001", "audit-key-0002", "audit-key-0003"} {
		ts.postOp("cancel", `{"key":"`+key+`","reason":"because \"so\""}`, "X-Correlation-ID", "corr-"+key).
			wantStatus(200)
	}
	resp = ts.request("GET", "/v1/audit?limit=2", "").wantStatus(200)
	entries := resp.valueAt("entries").([]any)
	first := entries[0].(map[string]any)
	if len(entries) != 2 || first["action"] != "cancel" || first["key"] != "audit-key-0001" ||
		first["reason"] != `because "so"` || first["correlationId"] != "corr-audit-key-0001" {
		t.Errorf("first audit page = %s, want 2 entries, the first cancel with its reason and request id first",
			resp.raw)
	}

	resp = ts.request("GET", "/v1/audit?limit=2&cursor="+resp.stringAt("nextCursor"), "").wantStatus(200)
	if n := len(resp.valueAt("entries").([]any)); n != 1 || resp.valueAt("nextCursor") != nil {
		t.Errorf("last audit page = %s, want 1 entry and no cursor", resp.raw)
	}
}

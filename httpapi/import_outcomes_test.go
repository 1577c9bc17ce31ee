package httpapi

import (
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

// Migration from another system: hold the namespace, record what was executed, open it.
func TestOutcomesImportedIntoAHeldNamespaceAreReplayed(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const ns = "/v1/namespaces/default/"
	importBody := func(outcomes string) string {
		return `{"reason":"from Redis","actor":"ann","outcomes":[` + outcomes + `]}`
	}

	ts.assertStateUnchanged(func() {
		ts.request("POST", ns+"settle", importBody(`{"key":"order-0001","verdict":"committed"}`)).
			wantProblem(409, idem.CodeNamespaceNotHeld).wantDetail("/hold")
		for body, says := range map[string]string{
			``: "body", `{}`: "reason", `{"reason":""}`: "reason", `{"reason":"x","actor":""}`: "actor", `{"reason":"x","force":true}`: "force",
		} {
			for _, route := range []string{"hold", "open"} {
				ts.request("POST", ns+route, body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(says)
			}
		}
		ts.request("POST", ns+"hold", `{"reason":"x"}`, "If-Match", `"9"`).wantProblem(412, idem.CodeStaleVersion)
		ts.node.withLock(func() { ts.node.err = &idem.Error{Code: idem.CodeUpgradeNeeded} })
		ts.request("POST", ns+"hold", `{"reason":"x"}`).wantProblem(409, idem.CodeUpgradeNeeded)
		ts.request("POST", ns+"open", `{"reason":"x"}`).wantProblem(409, idem.CodeUpgradeNeeded)
		ts.node.withLock(func() { ts.node.err = nil })
	})

	resp := ts.request("POST", ns+"hold", `{"reason":"the first import"}`).wantStatus(200)
	if resp.stringAt("heldSince") == "" || resp.stringAt("holdReason") != "the first import" ||
		resp.header.Get("ETag") != `"2"` {
		t.Errorf("hold = %s %v, want heldSince, the reason and ETag 2", resp.raw, resp.header)
	}

	ts.assertStateUnchanged(func() {
		resp := ts.postOp("reserve", `{"key":"order-0001"}`).
			wantProblem(409, idem.CodeHeld).wantDetail("the first import").wantDetail("onced import")
		if resp.valueAt("retryable") != false || resp.valueAt("safeNewKey") != false {
			t.Errorf("reserve in a held namespace = %s, want retryable and safeNewKey false", resp.raw)
		}
		ts.postOp("cancel", `{"key":"order-0001","reason":"x"}`).wantProblem(409, idem.CodeHeld)
		for body, says := range map[string]string{
			``: "body", `{"outcomes":[]}`: "outcomes", `{"outcomes":[{"key":"order-0001","verdict":"committed"}]}`: "reason",
			importBody(`{"key":1}`): "key", importBody(`{"key":"order-0001","token":"1"}`): "token", importBody(``): "outcomes",
			importBody(strings.Repeat(`{"key":"order-0001","verdict":"failed"},`, MaxBatchOperations) + `{}`): "1000",
		} {
			ts.request("POST", ns+"settle", body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(says)
		}

		resp = ts.request("POST", ns+"settle",
			importBody(`{"key":"short","verdict":"committed"},{"key":"order-0001","verdict":"not_applied"},`+
				`{"key":"order-0001","verdict":"committed","errorCode":"x"},`+
				`{"key":"order-0001","verdict":"failed","errorCode":"ü"},{"key":"","verdict":"failed"}`)).wantStatus(200)
		refused := resp.valueAt("refused").([]any)
		if len(refused) != 5 || resp.valueAt("recorded") != 0.0 {
			t.Errorf("import of 5 invalid outcomes = %s, want all refused and none recorded", resp.raw)
		}
		for i, says := range []string{"key", "verdict", "errorCode", "errorCode", "key"} {
			detail := refused[i].(map[string]any)["detail"].(string)
			if !strings.HasPrefix(detail, "outcomes["+string(rune('0'+i))+"]: ") || !strings.Contains(detail, says) {
				t.Errorf("detail of refused outcome %d = %q, want it to name its position and %s", i, detail, says)
			}
		}
	})

	list := importBody(`{"key":"order-0001","verdict":"committed","response":{"id":"ch_1","secret":"x"}},` +
		`{"key":"order-0002","verdict":"failed","errorCode":"declined"},{"key":"order-0003","verdict":"maybe"}`)
	for i, want := range []float64{2, 0} { // it can be sent again
		if resp := ts.request("POST", ns+"settle", list).wantStatus(200); resp.valueAt("recorded") != want ||
			resp.valueAt("unchanged") != 2-want || len(resp.valueAt("refused").([]any)) != 1 {
			t.Errorf("import %d = %s, want %v recorded, %v unchanged and 1 refused", i, resp.raw, want, 2-want)
		}
	}

	ts.request("POST", ns+"open", `{"reason":"all are in"}`, "If-Match", `"1"`).wantProblem(412, idem.CodeStaleVersion)
	ts.request("POST", ns+"open", `{"reason":"all are in"}`, "If-Match", `"2"`).wantStatus(200)
	resp = ts.postOp("reserve", `{"key":"order-0001","request":{"amount":1}}`).wantStatus(200)
	if resp.stringAt("record", "response", "id") != "ch_1" ||
		resp.stringAt("record", "response", "secret") != "[REDACTED]" ||
		resp.stringAt("record", "resolution", "actor") != "ann" {
		t.Errorf("replay of an imported commit = %s, want ch_1, the secret redacted, and the actor ann", resp.raw)
	}
	if resp := ts.postOp("reserve", `{"key":"order-0002"}`).
		wantStatus(200); resp.stringAt("record", "status") != "failed" ||
		resp.stringAt("record", "errorCode") != "declined" {
		t.Errorf("replay of an imported failure = %s, want failed with the errorCode declined", resp.raw)
	}
	ts.postOp("reserve", `{"key":"order-0003"}`).wantStatus(201)

	var actions []string
	for _, x := range ts.request("GET", "/v1/audit", "").wantStatus(200).valueAt("entries").([]any) {
		actions = append(actions, x.(map[string]any)["action"].(string))
	}
	if got := strings.Join(actions, " "); got != "namespace.hold settle namespace.open" {
		t.Errorf("audited actions = %s, want namespace.hold settle namespace.open", got)
	}
}

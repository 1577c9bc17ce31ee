package httpapi

import (
	"strings"
	"testing"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func TestNamespaces(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.request("PUT", "/v1/namespaces/orders", `{"preset":"gateway","ttl":"48h","maxRecords":10,"redact":true}`).wantStatus(201)
	if resp.header.Get("ETag") != `"1"` || resp.stringAt("name") != "orders" || resp.stringAt("policy", "ttl") != "48h" || resp.stringAt("policy", "onDuplicate") != "reject" ||
		resp.stringAt("policy", "retention") != "0s" || resp.valueAt("policy", "maxRecords") != 10.0 || resp.valueAt("policy", "redact") != true || resp.valueAt("policy", "preset") != nil {
		t.Errorf("new namespace = %s %v, want ETag 1 and the gateway preset with the given overrides", resp.raw, resp.header)
	}

	resp = ts.request("PUT", "/v1/namespaces/orders", `{"onDuplicate":"replay"}`, "If-Match", `"1"`).wantStatus(200)
	if resp.header.Get("ETag") != `"2"` || resp.stringAt("policy", "ttl") != "48h" || resp.stringAt("policy", "onDuplicate") != "replay" {
		t.Errorf("updated namespace = %s, want ETag 2, onDuplicate replay and the ttl still 48h", resp.raw)
	}

	ts.assertStateUnchanged(func() {
		ts.request("PUT", "/v1/namespaces/orders", `{"ttl":"1h"}`, "If-Match", `"1"`).wantProblem(412, idem.CodeStaleVersion).wantDetail("2")
		ts.request("PUT", "/v1/namespaces/fresh", `{}`, "If-Match", `"1"`).wantProblem(412, idem.CodeStaleVersion)
		ts.request("DELETE", "/v1/namespaces/orders", "", "If-Match", `"1"`).wantProblem(412, idem.CodeStaleVersion)
		for body, says := range map[string]string{
			``: "body", `[]`: "body", `{"TTL":"1h"}`: "TTL", `{"ttl":1}`: "ttl", `{"ttl":"0s"}`: "ttl", `{"ttl":"8761h"}`: "ttl",
			`{"retention":"-1s"}`: "retention", `{"lease":"0s"}`: "lease", `{"lease":"2h"}`: "lease", `{"maxLease":"x"}`: "maxLease",
			`{"onLeaseExpiry":"reject"}`: "onLeaseExpiry", `{"onExpired":"replay"}`: "onExpired", `{"onDuplicate":""}`: "onDuplicate",
			`{"redact":"on"}`: "redact", `{"maxResponseBytes":262145}`: "maxResponseBytes", `{"maxResponseBytes":-1}`: "maxResponseBytes",
			`{"maxRecords":-1}`: "maxRecords", `{"maxBytes":1.5}`: "maxBytes", `{"preset":"lax"}`: "preset",
			`{"fingerprintWindow":"25h"}`: "fingerprintWindow", `{"birthLead":"25h"}`: "birthLead", `{"birthLead":"0s"}`: "birthLead",
			`{"ttl":"1h","ttl":"2h"}`: "ttl", `{"horizon":1}`: "horizon",
			// A rule that no gateway supports would refuse every request of the
			// namespace.
			`{"caller":"alice"}`: "caller", `{"caller":"header:"}`: "caller", `{"caller":"none:x"}`: "caller",
			`{"caller":"whoami:/me"}`: "whoami:/me#/id", `{"caller":"header:cookie"}`: "could run again", `{"caller":"whoami:me#/id"}`: "caller",
		} {
			ts.request("PUT", "/v1/namespaces/other", body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(says)
		}
		ts.request("DELETE", "/v1/namespaces/default", "").wantProblem(400, idem.CodeInvalidRequest).wantDetail("default")
		ts.request("DELETE", "/v1/namespaces/nobody", "").wantProblem(404, idem.CodeNamespaceNotFound)
	})

	ts.request("POST", "/v1/namespaces/orders/reserve", `{"key":"order-key-0001"}`).wantStatus(201)
	resp = ts.request("GET", "/v1/namespaces", "").wantStatus(200)
	names, _ := resp.valueAt("namespaces").([]any)
	if len(names) != 2 || names[1].(map[string]any)["name"] != "orders" {
		t.Errorf("list of namespaces = %s, want default and orders", resp.raw)
	}
	resp = ts.request("GET", "/v1/namespaces/orders", "").wantStatus(200)
	if resp.header.Get("ETag") != `"2"` || resp.header.Get("Onced-Index") == "" {
		t.Errorf("headers of GET namespace = %v, want ETag 2 and an Onced-Index", resp.header)
	}

	ts.request("DELETE", "/v1/namespaces/orders", "").wantProblem(409, idem.CodeNamespaceNotEmpty)
	ts.request("DELETE", "/v1/namespaces/orders?force=false", "").wantProblem(409, idem.CodeNamespaceNotEmpty)
	if resp = ts.request("DELETE", "/v1/namespaces/orders?force=true", "").wantStatus(204); resp.raw != "" {
		t.Errorf("body of the 204 = %q, want none", resp.raw)
	}
	ts.request("GET", "/v1/namespaces/orders/records/order-key-0001", "").wantProblem(410, idem.CodeNamespaceRetired)
	ts.request("GET", "/v1/namespaces/orders/records", "").wantProblem(410, idem.CodeNamespaceRetired)
}

// A hundred thousand namespaces are listed in pages, like records.
func TestNamespacesComeInPages(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for _, name := range []string{"c", "a", "gone", "b"} {
		ts.putNamespace(name, `{}`)
	}
	ts.request("DELETE", "/v1/namespaces/gone", "").wantStatus(204)
	var got []string
	for query := "?limit=2"; query != ""; {
		resp := ts.request("GET", "/v1/namespaces"+query, "").wantStatus(200)
		page, _ := resp.valueAt("namespaces").([]any)
		for _, ns := range page {
			got = append(got, ns.(map[string]any)["name"].(string))
		}
		got = append(got, "|")
		query = ""
		if next, ok := resp.valueAt("nextCursor").(string); ok {
			query = "?limit=2&cursor=" + next
		}
	}
	if want := "a b | c default |"; strings.Join(got, " ") != want {
		t.Errorf("pages of namespaces = %q, want %q", strings.Join(got, " "), want)
	}
	for _, query := range []string{"?limit=0", "?limit=1001", "?cursor=", "?cursor=%2F"} {
		ts.request("GET", "/v1/namespaces"+query, "").wantProblem(400, idem.CodeInvalidRequest)
	}
}

// Migration from another system: hold the namespace, record what was executed, open it.
func TestHoldSettleOpen(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const ns = "/v1/namespaces/default/"
	importBody := func(outcomes string) string {
		return `{"reason":"from Redis","actor":"ann","outcomes":[` + outcomes + `]}`
	}

	ts.assertStateUnchanged(func() {
		ts.request("POST", ns+"settle", importBody(`{"key":"order-0001","verdict":"committed"}`)).wantProblem(409, idem.CodeNamespaceNotHeld).wantDetail("/hold")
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
	if resp.stringAt("heldSince") == "" || resp.stringAt("holdReason") != "the first import" || resp.header.Get("ETag") != `"2"` {
		t.Errorf("hold = %s %v, want heldSince, the reason and ETag 2", resp.raw, resp.header)
	}

	ts.assertStateUnchanged(func() {
		resp := ts.postOp("reserve", `{"key":"order-0001"}`).wantProblem(409, idem.CodeHeld).wantDetail("the first import").wantDetail("onced import")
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

		resp = ts.request("POST", ns+"settle", importBody(`{"key":"short","verdict":"committed"},{"key":"order-0001","verdict":"not_applied"},`+
			`{"key":"order-0001","verdict":"committed","errorCode":"x"},`+
			`{"key":"order-0001","verdict":"failed","errorCode":"ü"},{"key":"","verdict":"failed"}`)).wantStatus(200)
		refused := resp.valueAt("refused").([]any)
		if len(refused) != 5 || resp.valueAt("recorded") != 0.0 {
			t.Errorf("import of 5 invalid outcomes = %s, want all refused and none recorded", resp.raw)
		}
		for i, says := range []string{"key", "verdict", "errorCode", "errorCode", "key"} {
			if detail := refused[i].(map[string]any)["detail"].(string); !strings.HasPrefix(detail, "outcomes["+string(rune('0'+i))+"]: ") || !strings.Contains(detail, says) {
				t.Errorf("detail of refused outcome %d = %q, want it to name its position and %s", i, detail, says)
			}
		}
	})

	list := importBody(`{"key":"order-0001","verdict":"committed","response":{"id":"ch_1","secret":"x"}},` +
		`{"key":"order-0002","verdict":"failed","errorCode":"declined"},{"key":"order-0003","verdict":"maybe"}`)
	for i, want := range []float64{2, 0} { // it can be sent again
		if resp := ts.request("POST", ns+"settle", list).wantStatus(200); resp.valueAt("recorded") != want || resp.valueAt("unchanged") != 2-want || len(resp.valueAt("refused").([]any)) != 1 {
			t.Errorf("import %d = %s, want %v recorded, %v unchanged and 1 refused", i, resp.raw, want, 2-want)
		}
	}

	ts.request("POST", ns+"open", `{"reason":"all are in"}`, "If-Match", `"1"`).wantProblem(412, idem.CodeStaleVersion)
	ts.request("POST", ns+"open", `{"reason":"all are in"}`, "If-Match", `"2"`).wantStatus(200)
	resp = ts.postOp("reserve", `{"key":"order-0001","request":{"amount":1}}`).wantStatus(200)
	if resp.stringAt("record", "response", "id") != "ch_1" || resp.stringAt("record", "response", "secret") != "[REDACTED]" || resp.stringAt("record", "resolution", "actor") != "ann" {
		t.Errorf("replay of an imported commit = %s, want ch_1, the secret redacted, and the actor ann", resp.raw)
	}
	if resp := ts.postOp("reserve", `{"key":"order-0002"}`).wantStatus(200); resp.stringAt("record", "status") != "failed" || resp.stringAt("record", "errorCode") != "declined" {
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

func TestPresetKeepsTheCallerRule(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	patch := &fsmpb.PolicyPatch{Preset: new("strict")}
	if expandPolicyPreset(patch, 1); fsm.LevelOf(&fsm.Command{Policy: patch}) != 1 {
		t.Error("a cluster at level 1 would refuse a preset")
	}
	if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
		t.Fatal(err)
	}
	const changed = `{"caller":"header:X-User","ttl":"1h","retention":"1h","lease":"1s","maxLease":"2s","onLeaseExpiry":"rerun","onExpired":"rerun",
		"onDuplicate":"reject","redact":false,"maxResponseBytes":1,"maxRecords":1,"maxBytes":1,"fingerprintWindow":"1s","birthLead":"1m"}`
	for _, preset := range []string{"strict", "gateway"} {
		path := "/v1/namespaces/" + preset
		ts.request("PUT", path, changed).wantStatus(201)
		got := ts.request("PUT", path, `{"preset":"`+preset+`"}`).wantStatus(200)
		policy, _ := fsm.Preset(preset)
		policy.Caller = "header:X-User"
		want, _ := json.Marshal(toAPINamespace(&fsm.Namespace{Policy: policy}, fsm.Level).Policy)
		if !strings.Contains(got.raw, string(want)) || got.valueAt("callerEpoch") != 1.0 {
			t.Errorf("namespace after a preset = %s, want callerEpoch 1 and the policy %s", got.raw, want)
		}
		if got = ts.request("PUT", path, `{"preset":"strict","caller":""}`).wantStatus(200); got.stringAt("policy", "caller") != "" {
			t.Errorf("a call that names caller does not change it: %s", got.raw)
		}
	}
}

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
	e := newEdge(t)
	g := e.do("PUT", "/v1/namespaces/orders", `{"preset":"gateway","ttl":"48h","maxRecords":10,"redact":true}`).ok(201)
	if g.header.Get("ETag") != `"1"` || g.str("name") != "orders" || g.str("policy", "ttl") != "48h" || g.str("policy", "onDuplicate") != "reject" ||
		g.str("policy", "retention") != "0s" || g.at("policy", "maxRecords") != 10.0 || g.at("policy", "redact") != true || g.at("policy", "preset") != nil {
		t.Errorf("new namespace = %s %v, want ETag 1 and the gateway preset with the given overrides", g.raw, g.header)
	}

	g = e.do("PUT", "/v1/namespaces/orders", `{"onDuplicate":"replay"}`, "If-Match", `"1"`).ok(200)
	if g.header.Get("ETag") != `"2"` || g.str("policy", "ttl") != "48h" || g.str("policy", "onDuplicate") != "replay" {
		t.Errorf("updated namespace = %s, want ETag 2, onDuplicate replay and the ttl still 48h", g.raw)
	}

	e.unchanged(func() {
		e.do("PUT", "/v1/namespaces/orders", `{"ttl":"1h"}`, "If-Match", `"1"`).problem(412, idem.CodeStaleVersion).says("2")
		e.do("PUT", "/v1/namespaces/fresh", `{}`, "If-Match", `"1"`).problem(412, idem.CodeStaleVersion)
		e.do("DELETE", "/v1/namespaces/orders", "", "If-Match", `"1"`).problem(412, idem.CodeStaleVersion)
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
			e.do("PUT", "/v1/namespaces/other", body).problem(400, idem.CodeInvalidRequest).says(says)
		}
		e.do("DELETE", "/v1/namespaces/default", "").problem(400, idem.CodeInvalidRequest).says("default")
		e.do("DELETE", "/v1/namespaces/nobody", "").problem(404, idem.CodeNamespaceNotFound)
	})

	e.do("POST", "/v1/namespaces/orders/reserve", `{"key":"order-key-0001"}`).ok(201)
	g = e.do("GET", "/v1/namespaces", "").ok(200)
	names, _ := g.at("namespaces").([]any)
	if len(names) != 2 || names[1].(map[string]any)["name"] != "orders" {
		t.Errorf("list of namespaces = %s, want default and orders", g.raw)
	}
	g = e.do("GET", "/v1/namespaces/orders", "").ok(200)
	if g.header.Get("ETag") != `"2"` || g.header.Get("Onced-Index") == "" {
		t.Errorf("headers of GET namespace = %v, want ETag 2 and an Onced-Index", g.header)
	}

	e.do("DELETE", "/v1/namespaces/orders", "").problem(409, idem.CodeNamespaceNotEmpty)
	e.do("DELETE", "/v1/namespaces/orders?force=false", "").problem(409, idem.CodeNamespaceNotEmpty)
	if g = e.do("DELETE", "/v1/namespaces/orders?force=true", "").ok(204); g.raw != "" {
		t.Errorf("body of the 204 = %q, want none", g.raw)
	}
	e.do("GET", "/v1/namespaces/orders/records/order-key-0001", "").problem(410, idem.CodeNamespaceRetired)
	e.do("GET", "/v1/namespaces/orders/records", "").problem(410, idem.CodeNamespaceRetired)
}

// A hundred thousand namespaces are listed in pages, like records.
func TestNamespacesComeInPages(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	for _, name := range []string{"c", "a", "gone", "b"} {
		e.namespace(name, `{}`)
	}
	e.do("DELETE", "/v1/namespaces/gone", "").ok(204)
	var got []string
	for query := "?limit=2"; query != ""; {
		g := e.do("GET", "/v1/namespaces"+query, "").ok(200)
		page, _ := g.at("namespaces").([]any)
		for _, ns := range page {
			got = append(got, ns.(map[string]any)["name"].(string))
		}
		got = append(got, "|")
		query = ""
		if next, ok := g.at("nextCursor").(string); ok {
			query = "?limit=2&cursor=" + next
		}
	}
	if want := "a b | c default |"; strings.Join(got, " ") != want {
		t.Errorf("pages of namespaces = %q, want %q", strings.Join(got, " "), want)
	}
	for _, query := range []string{"?limit=0", "?limit=1001", "?cursor=", "?cursor=%2F"} {
		e.do("GET", "/v1/namespaces"+query, "").problem(400, idem.CodeInvalidRequest)
	}
}

// Migration from another system: hold the namespace, record what was executed, open it.
func TestHoldSettleOpen(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	const ns = "/v1/namespaces/default/"
	told := func(outcomes string) string {
		return `{"reason":"from Redis","actor":"ann","outcomes":[` + outcomes + `]}`
	}

	e.unchanged(func() {
		e.do("POST", ns+"settle", told(`{"key":"order-0001","verdict":"committed"}`)).problem(409, idem.CodeNamespaceNotHeld).says("/hold")
		for body, says := range map[string]string{
			``: "body", `{}`: "reason", `{"reason":""}`: "reason", `{"reason":"x","actor":""}`: "actor", `{"reason":"x","force":true}`: "force",
		} {
			for _, route := range []string{"hold", "open"} {
				e.do("POST", ns+route, body).problem(400, idem.CodeInvalidRequest).says(says)
			}
		}
		e.do("POST", ns+"hold", `{"reason":"x"}`, "If-Match", `"9"`).problem(412, idem.CodeStaleVersion)
		e.node.set(func() { e.node.err = &idem.Error{Code: idem.CodeUpgradeNeeded} })
		e.do("POST", ns+"hold", `{"reason":"x"}`).problem(409, idem.CodeUpgradeNeeded)
		e.do("POST", ns+"open", `{"reason":"x"}`).problem(409, idem.CodeUpgradeNeeded)
		e.node.set(func() { e.node.err = nil })
	})

	g := e.do("POST", ns+"hold", `{"reason":"the first import"}`).ok(200)
	if g.str("heldSince") == "" || g.str("holdReason") != "the first import" || g.header.Get("ETag") != `"2"` {
		t.Errorf("hold = %s %v, want heldSince, the reason and ETag 2", g.raw, g.header)
	}

	e.unchanged(func() {
		g := e.post("reserve", `{"key":"order-0001"}`).problem(409, idem.CodeHeld).says("the first import").says("onced import")
		if g.at("retryable") != false || g.at("safeNewKey") != false {
			t.Errorf("reserve in a held namespace = %s, want retryable and safeNewKey false", g.raw)
		}
		e.post("cancel", `{"key":"order-0001","reason":"x"}`).problem(409, idem.CodeHeld)
		for body, says := range map[string]string{
			``: "body", `{"outcomes":[]}`: "outcomes", `{"outcomes":[{"key":"order-0001","verdict":"committed"}]}`: "reason",
			told(`{"key":1}`): "key", told(`{"key":"order-0001","token":"1"}`): "token", told(``): "outcomes",
			told(strings.Repeat(`{"key":"order-0001","verdict":"failed"},`, MaxBatchOperations) + `{}`): "1000",
		} {
			e.do("POST", ns+"settle", body).problem(400, idem.CodeInvalidRequest).says(says)
		}

		g = e.do("POST", ns+"settle", told(`{"key":"short","verdict":"committed"},{"key":"order-0001","verdict":"not_applied"},`+
			`{"key":"order-0001","verdict":"committed","errorCode":"x"},`+
			`{"key":"order-0001","verdict":"failed","errorCode":"ü"},{"key":"","verdict":"failed"}`)).ok(200)
		refused := g.at("refused").([]any)
		if len(refused) != 5 || g.at("recorded") != 0.0 {
			t.Errorf("import of 5 invalid outcomes = %s, want all refused and none recorded", g.raw)
		}
		for i, says := range []string{"key", "verdict", "errorCode", "errorCode", "key"} {
			if detail := refused[i].(map[string]any)["detail"].(string); !strings.HasPrefix(detail, "outcomes["+string(rune('0'+i))+"]: ") || !strings.Contains(detail, says) {
				t.Errorf("detail of refused outcome %d = %q, want it to name its position and %s", i, detail, says)
			}
		}
	})

	list := told(`{"key":"order-0001","verdict":"committed","response":{"id":"ch_1","secret":"x"}},` +
		`{"key":"order-0002","verdict":"failed","errorCode":"declined"},{"key":"order-0003","verdict":"maybe"}`)
	for i, want := range []float64{2, 0} { // it can be sent again
		if g := e.do("POST", ns+"settle", list).ok(200); g.at("recorded") != want || g.at("unchanged") != 2-want || len(g.at("refused").([]any)) != 1 {
			t.Errorf("import %d = %s, want %v recorded, %v unchanged and 1 refused", i, g.raw, want, 2-want)
		}
	}

	e.do("POST", ns+"open", `{"reason":"all are in"}`, "If-Match", `"1"`).problem(412, idem.CodeStaleVersion)
	e.do("POST", ns+"open", `{"reason":"all are in"}`, "If-Match", `"2"`).ok(200)
	g = e.post("reserve", `{"key":"order-0001","request":{"amount":1}}`).ok(200)
	if g.str("record", "response", "id") != "ch_1" || g.str("record", "response", "secret") != "[REDACTED]" || g.str("record", "resolution", "actor") != "ann" {
		t.Errorf("replay of an imported commit = %s, want ch_1, the secret redacted, and the actor ann", g.raw)
	}
	if g := e.post("reserve", `{"key":"order-0002"}`).ok(200); g.str("record", "status") != "failed" || g.str("record", "errorCode") != "declined" {
		t.Errorf("replay of an imported failure = %s, want failed with the errorCode declined", g.raw)
	}
	e.post("reserve", `{"key":"order-0003"}`).ok(201)

	var deeds []string
	for _, x := range e.do("GET", "/v1/audit", "").ok(200).at("entries").([]any) {
		deeds = append(deeds, x.(map[string]any)["action"].(string))
	}
	if got := strings.Join(deeds, " "); got != "namespace.hold settle namespace.open" {
		t.Errorf("audited actions = %s, want namespace.hold settle namespace.open", got)
	}
}

func TestPresetKeepsTheCallerRule(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	patch := &fsmpb.PolicyPatch{Preset: new("strict")}
	if expandPolicyPreset(patch, 1); fsm.LevelOf(&fsm.Command{Policy: patch}) != 1 {
		t.Error("a cluster at level 1 would refuse a preset")
	}
	if _, err := e.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
		t.Fatal(err)
	}
	const changed = `{"caller":"header:X-User","ttl":"1h","retention":"1h","lease":"1s","maxLease":"2s","onLeaseExpiry":"rerun","onExpired":"rerun",
		"onDuplicate":"reject","redact":false,"maxResponseBytes":1,"maxRecords":1,"maxBytes":1,"fingerprintWindow":"1s","birthLead":"1m"}`
	for _, preset := range []string{"strict", "gateway"} {
		path := "/v1/namespaces/" + preset
		e.do("PUT", path, changed).ok(201)
		got := e.do("PUT", path, `{"preset":"`+preset+`"}`).ok(200)
		policy, _ := fsm.Preset(preset)
		policy.Caller = "header:X-User"
		want, _ := json.Marshal(toAPINamespace(&fsm.Namespace{Policy: policy}, fsm.Level).Policy)
		if !strings.Contains(got.raw, string(want)) || got.at("callerEpoch") != 1.0 {
			t.Errorf("namespace after a preset = %s, want callerEpoch 1 and the policy %s", got.raw, want)
		}
		if got = e.do("PUT", path, `{"preset":"strict","caller":""}`).ok(200); got.str("policy", "caller") != "" {
			t.Errorf("a call that names caller does not change it: %s", got.raw)
		}
	}
}

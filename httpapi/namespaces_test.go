package httpapi

import (
	"encoding/json/v2"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

func TestNamespacesAreCreatedUpdatedAndDeleted(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	resp := ts.request("PUT", "/v1/namespaces/orders",
		`{"preset":"gateway","ttl":"48h","maxRecords":10,"redact":true}`).wantStatus(201)
	if resp.header.Get("ETag") != `"1"` || resp.stringAt("name") != "orders" ||
		resp.stringAt("policy", "ttl") != "48h" || resp.stringAt("policy", "onDuplicate") != "reject" ||
		resp.stringAt("policy", "retention") != "0s" || resp.valueAt("policy", "maxRecords") != 10.0 ||
		resp.valueAt("policy", "redact") != true || resp.valueAt("policy", "preset") != nil {
		t.Errorf("new namespace = %s %v, want ETag 1 and the gateway preset with the given overrides",
			resp.raw, resp.header)
	}

	resp = ts.request("PUT", "/v1/namespaces/orders", `{"onDuplicate":"replay"}`, "If-Match", `"1"`).wantStatus(200)
	if resp.header.Get("ETag") != `"2"` || resp.stringAt("policy", "ttl") != "48h" ||
		resp.stringAt("policy", "onDuplicate") != "replay" {
		t.Errorf("updated namespace = %s, want ETag 2, onDuplicate replay and the ttl still 48h", resp.raw)
	}

	ts.assertStateUnchanged(func() {
		ts.request("PUT", "/v1/namespaces/orders", `{"ttl":"1h"}`, "If-Match", `"1"`).
			wantProblem(412, idem.CodeStaleVersion).wantDetail("2")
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
		ts.request("DELETE", "/v1/namespaces/default", "").
			wantProblem(400, idem.CodeInvalidRequest).wantDetail("default")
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

func TestPresetResetsThePolicyButKeepsTheCallerRule(t *testing.T) {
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
		policy.Caller, policy.MaxResponseBytes = "header:X-User", 1
		want, _ := json.Marshal(toAPINamespace(&fsm.Namespace{Policy: policy}, fsm.Level).Policy)
		if !strings.Contains(got.raw, string(want)) || got.valueAt("callerEpoch") != 1.0 {
			t.Errorf("namespace after a preset = %s, want callerEpoch 1 and the policy %s", got.raw, want)
		}
		if got = ts.request("PUT", path, `{"preset":"strict","caller":""}`).wantStatus(200); got.stringAt("policy", "caller") != "" {
			t.Errorf("a call that names caller does not change it: %s", got.raw)
		}
	}
}

func TestKeepForeverKeepsVerdictsPastTheirRetention(t *testing.T) {
	t.Parallel()
	ts := startServerAtTopFeatureLevel(t)
	const namespace, record = "/v1/namespaces/default", "/v1/namespaces/default/records/order-7001"
	if resp := ts.request("GET", namespace, "").wantStatus(200); strings.Contains(string(resp.raw), "keepForever") {
		t.Errorf("default policy = %s, want keepForever left out, so that a saved copy cannot turn it off later",
			resp.raw)
	}

	token := ts.postOp("reserve", `{"key":"order-7001"}`).wantStatus(201).stringAt("token")
	ts.postOp("fail", `{"key":"order-7001","token":"`+token+`","errorCode":"declined"}`).wantStatus(200)
	for _, body := range []string{`{"keepForever":true}`, `{}`, `{"keepForever":null}`, `{"preset":"strict"}`, `{"retention":"1h"}`} {
		if resp := ts.request("PUT", namespace, body).wantStatus(200); !strings.Contains(string(resp.raw), `"keepForever":true`) {
			t.Errorf("namespace after PUT %s = %s, want keepForever true", body, resp.raw)
		}
	}

	for body, cause := range map[string]string{
		`{"retention":"forever"}`:   "set keepForever to true",
		`{"keepForever":"yes"}`:     "keepForever",
		`{"preset":"gateway"}`:      "also set keepForever to false",
		`{"onLeaseExpiry":"rerun"}`: "also set keepForever to false",
	} {
		if resp := ts.request("PUT", namespace, body).wantStatus(400); !strings.Contains(resp.stringAt("detail"), cause) {
			t.Errorf("PUT %s = %s, want a detail with %q", body, resp.raw, cause)
		}
	}

	if resp := ts.request("GET", record, "").wantStatus(200); resp.valueAt("keptForever") != true ||
		resp.valueAt("retainedUntil") == nil {
		t.Errorf("record within its retention = %s, want keptForever and retainedUntil", resp.raw)
	}

	ts.node.advanceClock(9 * 24 * time.Hour)
	if resp := ts.request("POST", "/v1/sweep", `{}`).wantStatus(200); !strings.Contains(string(resp.raw), `"removed":0,"kept":1`) {
		t.Errorf("sweep under keepForever = %s, want 0 removed and 1 kept", resp.raw)
	}
	if resp := ts.request("GET", record, "").wantStatus(200); resp.valueAt("keptForever") != true ||
		resp.valueAt("retainedUntil") != nil {
		t.Errorf("record after its retention = %s, want keptForever and no retainedUntil", resp.raw)
	}
	if resp := ts.postOp("reserve", `{"key":"order-7001"}`).wantStatus(410); resp.stringAt("verdict") != "failed" {
		t.Errorf("reserve of a key that is kept forever = %s, want the verdict failed", resp.raw)
	}
	if resp := ts.request("GET", "/v1/stats", "").wantStatus(200); !strings.Contains(string(resp.raw), `"expiredFailed":1,"kept":1`) {
		t.Errorf("stats = %s, want 1 expiredFailed and 1 kept", resp.raw)
	}
}

func TestANewNamespaceKeepsItsKeysUnlessItsRequestOptsOut(t *testing.T) {
	t.Parallel()
	ts := startServerAtTopFeatureLevel(t)
	for i, c := range []struct {
		body  string
		keeps bool
	}{
		{`{}`, true},
		{`{"preset":"strict"}`, true},
		{`{"ttl":"1h","maxRecords":10,"caller":"none"}`, true},
		{`{"retention":null,"keepForever":null,"onExpired":"reject","onLeaseExpiry":"uncertain"}`, true},
		{`{"retention":"1h","keepForever":true}`, true},
		{`{"preset":"gateway","onExpired":"reject","keepForever":true}`, true},
		{`{"retention":"168h"}`, false},
		{`{"retention":"0s"}`, false},
		{`{"preset":"strict","retention":"1h"}`, false},
		{`{"onExpired":"rerun"}`, false},
		{`{"onLeaseExpiry":"rerun"}`, false},
		{`{"preset":"gateway"}`, false},
		{`{"preset":"gateway","onExpired":"reject"}`, false},
		{`{"keepForever":false}`, false},
	} {
		name := "new" + itoa(uint64(i))
		want := func(name, body string, status int) []byte {
			t.Helper()
			got := ts.request("PUT", "/v1/namespaces/"+name, body).wantStatus(status)
			if keeps := got.valueAt("policy", "keepForever") == true; keeps != c.keeps {
				t.Errorf("made with %s, PUT %s to %s: keepForever = %t, want %t", c.body, body, name, keeps, c.keeps)
			}
			saved, err := json.Marshal(got.valueAt("policy"))
			if err != nil {
				t.Fatal(err)
			}
			return saved
		}

		saved := string(want(name, c.body, 201))
		want(name+"-copy", saved, 201)
		for _, later := range []string{saved, `{}`, `{"preset":"strict"}`, `{"retention":"2h"}`} {
			want(name, later, 200)
		}
	}
}

func TestANamespaceFromLevel8GoesOnForgetting(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for _, level := range []uint32{8, 9} {
		if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: level}}, 0); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"default", "shop"} {
			got := ts.request("PUT", "/v1/namespaces/"+name, `{}`)
			if got.stringAt("name") != name || got.valueAt("policy", "keepForever") != nil {
				t.Errorf("PUT {} to %s at level %d = %s, want a namespace without keepForever", name, level, got.raw)
			}
		}
	}
}

func TestANewNamespaceStores256KiBFromLevel9(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	wantLimit := func(name, body string, want float64) {
		t.Helper()
		if got := ts.request("PUT", "/v1/namespaces/"+name, body); got.valueAt("policy", "maxResponseBytes") != want {
			t.Errorf("PUT %s to %s: %s, want maxResponseBytes %.0f", body, name, got.raw, want)
		}
	}
	wantLimit("old", `{}`, 64<<10)
	if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: 9}}, 0); err != nil {
		t.Fatal(err)
	}

	for i, body := range []string{`{}`, `{"preset":"strict"}`, `{"preset":"gateway"}`} {
		wantLimit("old", body, 64<<10)
		wantLimit("new"+itoa(uint64(i)), body, 256<<10)
		wantLimit("new"+itoa(uint64(i)), `{"preset":"strict"}`, 256<<10)
	}
	wantLimit("old", `{"maxResponseBytes":1048576}`, 1<<20)
	ts.request("PUT", "/v1/namespaces/old", `{"maxResponseBytes":1048577}`).
		wantProblem(400, idem.CodeInvalidRequest).wantDetail("1 MiB")
}

func TestACallerRuleOutsideASCIIChangesOnlyFromLevel9(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const path, rule = "/v1/namespaces/shop", "whoami:/me#/\U0002ebf0"
	propose := func(c *fsm.Command) {
		if _, err := ts.node.Propose(t.Context(), []*fsm.Command{c}, 0); err != nil {
			t.Fatal(err)
		}
	}
	propose(&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: 8})
	ts.request("PUT", path, `{"caller":"`+rule+`"}`).wantProblem(409, idem.CodeUpgradeNeeded)
	ts.request("GET", path, "").wantProblem(404, idem.CodeNamespaceNotFound)

	// An earlier release has accepted the rule.
	propose(&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "shop", Policy: &fsmpb.PolicyPatch{Caller: new(rule)}})
	ts.request("PUT", path, `{"caller":"none"}`).wantProblem(409, idem.CodeUpgradeNeeded).wantDetail("onced upgrade finish")
	if got := ts.request("PUT", path, `{"ttl":"1h","caller":"`+rule+`"}`).wantStatus(200); got.stringAt("policy", "caller") != rule {
		t.Errorf("after a PUT of the saved policy: %s, want the same caller rule", got.raw)
	}

	propose(&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: 9})
	ts.request("PUT", path, `{"caller":"none"}`).wantStatus(200)
	ts.request("PUT", path, `{"caller":"`+rule+`"}`).wantStatus(200)
}

package httpapi

import (
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestKeepForever(t *testing.T) {
	t.Parallel()
	ts := startServerAtLatestLevel(t)
	const namespace, record = "/v1/namespaces/default", "/v1/namespaces/default/records/order-7001"
	if resp := ts.request("GET", namespace, "").wantStatus(200); strings.Contains(string(resp.raw), "keepForever") {
		t.Errorf("default policy = %s, want keepForever left out, so that a saved copy cannot turn it off later", resp.raw)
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
		`{"preset":"gateway"}`:      "contradicts keepForever",
		`{"onLeaseExpiry":"rerun"}`: "contradicts keepForever",
	} {
		if resp := ts.request("PUT", namespace, body).wantStatus(400); !strings.Contains(resp.stringAt("detail"), cause) {
			t.Errorf("PUT %s = %s, want a detail with %q", body, resp.raw, cause)
		}
	}

	if resp := ts.request("GET", record, "").wantStatus(200); resp.valueAt("keptForever") != true || resp.valueAt("retainedUntil") == nil {
		t.Errorf("record within its retention = %s, want keptForever and retainedUntil", resp.raw)
	}

	ts.node.advanceClock(9 * 24 * time.Hour)
	if resp := ts.request("POST", "/v1/sweep", `{}`).wantStatus(200); !strings.Contains(string(resp.raw), `"removed":0,"kept":1`) {
		t.Errorf("sweep under keepForever = %s, want 0 removed and 1 kept", resp.raw)
	}
	if resp := ts.request("GET", record, "").wantStatus(200); resp.valueAt("keptForever") != true || resp.valueAt("retainedUntil") != nil {
		t.Errorf("record after its retention = %s, want keptForever and no retainedUntil", resp.raw)
	}
	if resp := ts.postOp("reserve", `{"key":"order-7001"}`).wantStatus(410); resp.stringAt("verdict") != "failed" {
		t.Errorf("reserve of a key that is kept forever = %s, want the verdict failed", resp.raw)
	}
	if resp := ts.request("GET", "/v1/stats", "").wantStatus(200); !strings.Contains(string(resp.raw), `"expiredFailed":1,"kept":1`) {
		t.Errorf("stats = %s, want 1 expiredFailed and 1 kept", resp.raw)
	}
}

func TestOnlyAnOperatorUnbindsAKey(t *testing.T) {
	t.Parallel()
	ts, root := startServerWithAuth(t)
	if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
		t.Fatal(err)
	}
	writer, operator := bearerHeader(ts.createAPIToken(root, "shop", "write", "a")), bearerHeader(ts.createAPIToken(root, "ann", "operator", "a"))
	const in = "/v1/namespaces/a/"
	token := ts.request("POST", in+"reserve", `{"key":"order-7001","request":1}`, writer...).wantStatus(201).stringAt("token")
	ts.node.advanceClock(time.Hour)
	verdict := func(more string) string {
		return `{"key":"order-7001","token":"` + token + `","reason":"declined","actor":"ann",` + more + `}`
	}
	ts.request("POST", in+"resolve", verdict(`"verdict":"failed","unbound":true`), operator...).wantStatus(400)
	ts.request("POST", in+"resolve", verdict(`"verdict":"not_applied"`), operator...).wantStatus(200)
	ts.request("POST", in+"reserve", `{"key":"order-7001","request":2}`, writer...).wantStatus(422)
	if resp := ts.request("GET", in+"records/order-7001", "", writer...).wantStatus(200); resp.valueAt("token") != nil {
		t.Errorf("record read by a writer = %s, want no fencing token", resp.raw)
	}
	if resp := ts.request("GET", in+"records/order-7001", "", operator...).wantStatus(200); resp.valueAt("token") != token {
		t.Errorf("record read by an operator = %s, want the fencing token %s", resp.raw, token)
	}
	ts.request("POST", in+"resolve", verdict(`"verdict":"not_applied","unbound":true`), writer...).wantStatus(403)
	ts.request("POST", in+"resolve", verdict(`"verdict":"not_applied","unbound":true`), operator...).wantStatus(200)
	if resp := ts.request("GET", in+"records/order-7001", "", operator...).wantStatus(200); resp.valueAt("unbound") != true || resp.valueAt("token") != nil {
		t.Errorf("record after unbinding = %s, want unbound and no fencing token", resp.raw)
	}
	ts.request("POST", in+"reserve", `{"key":"order-7001","request":2}`, writer...).wantStatus(201)
}

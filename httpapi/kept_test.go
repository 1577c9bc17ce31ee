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
	e := edgeAtTopLevel(t)
	const namespace, record = "/v1/namespaces/default", "/v1/namespaces/default/records/order-7001"
	if g := e.do("GET", namespace, "").ok(200); strings.Contains(string(g.raw), "keepForever") {
		t.Errorf("default policy = %s, want keepForever left out, so that a saved copy cannot turn it off later", g.raw)
	}

	token := e.post("reserve", `{"key":"order-7001"}`).ok(201).str("token")
	e.post("fail", `{"key":"order-7001","token":"`+token+`","errorCode":"declined"}`).ok(200)
	for _, body := range []string{`{"keepForever":true}`, `{}`, `{"keepForever":null}`, `{"preset":"strict"}`, `{"retention":"1h"}`} {
		if g := e.do("PUT", namespace, body).ok(200); !strings.Contains(string(g.raw), `"keepForever":true`) {
			t.Errorf("namespace after PUT %s = %s, want keepForever true", body, g.raw)
		}
	}

	for body, cause := range map[string]string{
		`{"retention":"forever"}`:   "set keepForever to true",
		`{"keepForever":"yes"}`:     "keepForever",
		`{"preset":"gateway"}`:      "contradicts keepForever",
		`{"onLeaseExpiry":"rerun"}`: "contradicts keepForever",
	} {
		if g := e.do("PUT", namespace, body).ok(400); !strings.Contains(g.str("detail"), cause) {
			t.Errorf("PUT %s = %s, want a detail with %q", body, g.raw, cause)
		}
	}

	if g := e.do("GET", record, "").ok(200); g.at("keptForever") != true || g.at("retainedUntil") == nil {
		t.Errorf("record within its retention = %s, want keptForever and retainedUntil", g.raw)
	}

	e.node.advance(9 * 24 * time.Hour)
	if g := e.do("POST", "/v1/sweep", `{}`).ok(200); !strings.Contains(string(g.raw), `"removed":0,"kept":1`) {
		t.Errorf("sweep under keepForever = %s, want 0 removed and 1 kept", g.raw)
	}
	if g := e.do("GET", record, "").ok(200); g.at("keptForever") != true || g.at("retainedUntil") != nil {
		t.Errorf("record after its retention = %s, want keptForever and no retainedUntil", g.raw)
	}
	if g := e.post("reserve", `{"key":"order-7001"}`).ok(410); g.str("verdict") != "failed" {
		t.Errorf("reserve of a key that is kept forever = %s, want the verdict failed", g.raw)
	}
	if g := e.do("GET", "/v1/stats", "").ok(200); !strings.Contains(string(g.raw), `"expiredFailed":1,"kept":1`) {
		t.Errorf("stats = %s, want 1 expiredFailed and 1 kept", g.raw)
	}
}

func TestOnlyAnOperatorUnbindsAKey(t *testing.T) {
	t.Parallel()
	e, root := guardedEdge(t)
	if _, err := e.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
		t.Fatal(err)
	}
	writer, operator := bearing(e.token(root, "shop", "write", "a")), bearing(e.token(root, "ann", "operator", "a"))
	const in = "/v1/namespaces/a/"
	token := e.do("POST", in+"reserve", `{"key":"order-7001","request":1}`, writer...).ok(201).str("token")
	e.node.advance(time.Hour)
	verdict := func(more string) string {
		return `{"key":"order-7001","token":"` + token + `","reason":"declined","actor":"ann",` + more + `}`
	}
	e.do("POST", in+"resolve", verdict(`"verdict":"failed","unbound":true`), operator...).ok(400)
	e.do("POST", in+"resolve", verdict(`"verdict":"not_applied"`), operator...).ok(200)
	e.do("POST", in+"reserve", `{"key":"order-7001","request":2}`, writer...).ok(422)
	if g := e.do("GET", in+"records/order-7001", "", writer...).ok(200); g.at("token") != nil {
		t.Errorf("record read by a writer = %s, want no fencing token", g.raw)
	}
	if g := e.do("GET", in+"records/order-7001", "", operator...).ok(200); g.at("token") != token {
		t.Errorf("record read by an operator = %s, want the fencing token %s", g.raw, token)
	}
	e.do("POST", in+"resolve", verdict(`"verdict":"not_applied","unbound":true`), writer...).ok(403)
	e.do("POST", in+"resolve", verdict(`"verdict":"not_applied","unbound":true`), operator...).ok(200)
	if g := e.do("GET", in+"records/order-7001", "", operator...).ok(200); g.at("unbound") != true || g.at("token") != nil {
		t.Errorf("record after unbinding = %s, want unbound and no fencing token", g.raw)
	}
	e.do("POST", in+"reserve", `{"key":"order-7001","request":2}`, writer...).ok(201)
}

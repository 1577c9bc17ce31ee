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
		t.Errorf("a policy that is saved now would turn it off later: %s", g.raw)
	}
	token := e.post("reserve", `{"key":"order-7001"}`).ok(201).str("token")
	e.post("fail", `{"key":"order-7001","token":"`+token+`","errorCode":"declined"}`).ok(200)
	for _, body := range []string{`{"keepForever":true}`, `{}`, `{"keepForever":null}`, `{"preset":"strict"}`, `{"retention":"1h"}`} {
		if g := e.do("PUT", namespace, body).ok(200); !strings.Contains(string(g.raw), `"keepForever":true`) {
			t.Errorf("after %s: %s", body, g.raw)
		}
	}
	for body, cause := range map[string]string{
		`{"retention":"forever"}`:   "set keepForever to true",
		`{"keepForever":"yes"}`:     "keepForever",
		`{"preset":"gateway"}`:      "contradicts keepForever",
		`{"onLeaseExpiry":"rerun"}`: "contradicts keepForever",
	} {
		if g := e.do("PUT", namespace, body).ok(400); !strings.Contains(g.str("detail"), cause) {
			t.Errorf("%s: %s", body, g.raw)
		}
	}
	if g := e.do("GET", record, "").ok(200); g.at("keptForever") != true || g.at("retainedUntil") == nil {
		t.Errorf("within its retention: %s", g.raw)
	}
	e.node.advance(9 * 24 * time.Hour)
	if g := e.do("POST", "/v1/sweep", `{}`).ok(200); !strings.Contains(string(g.raw), `"removed":0,"kept":1`) {
		t.Errorf("the sweep: %s", g.raw)
	}
	if g := e.do("GET", record, "").ok(200); g.at("keptForever") != true || g.at("retainedUntil") != nil {
		t.Errorf("after its retention: %s", g.raw)
	}
	if g := e.post("reserve", `{"key":"order-7001"}`).ok(410); g.str("verdict") != "failed" {
		t.Errorf("a repeat: %s", g.raw)
	}
	if g := e.do("GET", "/v1/stats", "").ok(200); !strings.Contains(string(g.raw), `"expiredFailed":1,"kept":1`) {
		t.Errorf("the counts: %s", g.raw)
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
		t.Errorf("a writer sees %s", g.raw)
	}
	if g := e.do("GET", in+"records/order-7001", "", operator...).ok(200); g.at("token") != token {
		t.Errorf("an operator sees %s", g.raw)
	}
	e.do("POST", in+"resolve", verdict(`"verdict":"not_applied","unbound":true`), writer...).ok(403)
	e.do("POST", in+"resolve", verdict(`"verdict":"not_applied","unbound":true`), operator...).ok(200)
	if g := e.do("GET", in+"records/order-7001", "", operator...).ok(200); g.at("unbound") != true || g.at("token") != nil {
		t.Errorf("after it, an operator sees %s", g.raw)
	}
	e.do("POST", in+"reserve", `{"key":"order-7001","request":2}`, writer...).ok(201)
}

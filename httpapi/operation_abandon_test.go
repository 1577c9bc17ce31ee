package httpapi

import (
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func edgeAtTopLevel(t *testing.T) *edge {
	e := newEdge(t)
	if _, err := e.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
		t.Fatal(err)
	}
	return e
}

func TestAbandon(t *testing.T) {
	t.Parallel()
	e := edgeAtTopLevel(t)
	const body = `"key":"abandon-0001","attemptId":"` + attemptA + `"`
	if g := e.post("abandon", "{"+body+"}").ok(200); g.at("outcome") != "unclaimed" || g.header.Get("Onced-Time") == "" {
		t.Errorf("abandon before the reserve = %s, %v, want the outcome unclaimed and an Onced-Time", g.raw, g.header)
	}
	e.reserve("abandon-0001", attemptA)
	e.unchanged(func() {
		e.post("abandon", `{"key":"abandon-0001"}`).ok(400)
		e.post("abandon", `{"attemptId":"`+attemptA+`"}`).ok(400)
		e.post("abandon", "{"+body+`,"generation":-1}`).ok(400)
	})
	e.post("abandon", "{"+body+`,"generation":1}`).ok(409)
	g := e.post("batch", `{"operations":[{"op":"abandon",`+body+`},{"op":"abandon","key":"abandon-0002","attemptId":"`+attemptA+`"}]}`).ok(200)
	if text := string(g.raw); !strings.Contains(text, `"outcome":"released"`) || !strings.Contains(text, `"outcome":"unclaimed"`) {
		t.Errorf("batch that abandons a claimed and an unknown key = %s, want released and unclaimed", g.raw)
	}
	e.post("reserve", `{"key":"abandon-0001"}`).ok(201)
}

func TestSentKeyNeverFailsAReserve(t *testing.T) {
	t.Parallel()
	e := edgeAtTopLevel(t)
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
		if g := e.post("reserve", `{"key":"`+key+`","sentKey":`+c.sent+`}`).ok(201); g.at("record", "sentKey") != c.want {
			t.Errorf("reserve of %s = %s, want the sentKey %#v", key, g.raw, c.want)
		}
	}
}

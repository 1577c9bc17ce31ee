package httpapi

import (
	"net/url"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

func TestFindByWhatWasSent(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	e.post("reserve", `{"key":"shared-0001"}`).ok(201)
	e.do("PUT", "/v1/namespaces/default", `{"caller":"header:X-User"}`).ok(200)
	if g := e.do("GET", "/v1/find?sent=shared-0001&caller=alice", "").ok(200); !strings.Contains(g.raw, "shared-0001") {
		t.Errorf("find of a key from before the caller rule = %s, want shared-0001", g.raw)
	}
	for _, c := range []struct{ sent, caller, guarded string }{
		{"order-0001", "", "order-0001"},
		{"order-0001", "alice", "order-0001"},
		{"order-0001", "bob", "order-0001:test"},
		{"q+/Z==", "", "q+/Z==:live"},
		{"né", "", "nÃ©"},
	} {
		key := idem.StoredKey(c.guarded, c.caller)
		e.post("reserve", `{"key":"`+key+`"}`).ok(201)
		query := url.Values{"sent": {c.sent}}
		if c.caller != "" {
			query.Set("caller", c.caller)
		}
		if g := e.do("GET", "/v1/find?"+query.Encode(), "").ok(200); strings.Count(g.raw, `"key":`) != 1 || !strings.Contains(g.raw, key) {
			t.Errorf("find of %+v = %s, want only the key %s", c, g.raw, key)
		}
	}
	for _, query := range []string{"caller=alice", "key=order-0001&caller=alice", "key=order-0001&sent=1"} {
		e.do("GET", "/v1/find?"+query, "").problem(400, idem.CodeInvalidRequest)
	}
}

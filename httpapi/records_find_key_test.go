package httpapi

import (
	"net/url"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

func TestFindLocatesARecordByTheKeyThatWasSent(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.postOp("reserve", `{"key":"shared-0001"}`).wantStatus(201)
	ts.request("PUT", "/v1/namespaces/default", `{"caller":"header:X-User"}`).wantStatus(200)
	if resp := ts.request("GET", "/v1/find?sent=shared-0001&caller=alice", "").wantStatus(200); !strings.Contains(resp.raw, "shared-0001") {
		t.Errorf("find of a key from before the caller rule = %s, want shared-0001", resp.raw)
	}

	for _, c := range []struct{ sent, caller, guarded string }{
		{"order-0001", "", "order-0001"},
		{"order-0001", "alice", "order-0001"},
		{"order-0001", "bob", "order-0001:test"},
		{"q+/Z==", "", "q+/Z==:live"},
		{"né", "", "nÃ©"},
	} {
		key := idem.StoredKey(c.guarded, c.caller)
		ts.postOp("reserve", `{"key":"`+key+`"}`).wantStatus(201)
		query := url.Values{"sent": {c.sent}}
		if c.caller != "" {
			query.Set("caller", c.caller)
		}
		if resp := ts.request("GET", "/v1/find?"+query.Encode(), "").
			wantStatus(200); strings.Count(resp.raw, `"key":`) != 1 || !strings.Contains(resp.raw, key) {
			t.Errorf("find of %+v = %s, want only the key %s", c, resp.raw, key)
		}
	}

	for _, query := range []string{"caller=alice", "key=order-0001&caller=alice", "key=order-0001&sent=1"} {
		ts.request("GET", "/v1/find?"+query, "").wantProblem(400, idem.CodeInvalidRequest)
	}
}

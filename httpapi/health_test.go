package httpapi

import (
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

func TestStatusEndpointsReportTheNodesState(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	if resp := ts.request("GET", "/healthz", "").wantStatus(200); resp.raw != `{"status":"ok"}`+"\n" {
		t.Errorf("GET /healthz = %s, want only the status ok", resp.raw)
	}
	if resp := ts.request("GET", "/readyz", "").wantStatus(200); resp.stringAt("status") != "ready" ||
		resp.valueAt("checks") != nil {
		t.Errorf("GET /readyz = %s, want ready, without checks", resp.raw)
	}

	ts.node.withLock(func() {
		ts.node.leader = ""
		ts.node.checks[0] = idem.Check{Name: "leader", Detail: "none is known: 1 of 3 nodes reachable"}
	})
	resp := ts.request("GET", "/readyz", "").wantStatus(503)
	if resp.stringAt("reason") != "leader: none is known: 1 of 3 nodes reachable" ||
		resp.header.Get("Retry-After") != "1" {
		t.Errorf("GET /readyz without a leader = %s, want the failed check as reason, and Retry-After 1", resp.raw)
	}
	for _, q := range []string{"?verbose", "?verbose=true"} {
		resp = ts.request("GET", "/readyz"+q, "").wantStatus(503)
		if checks, _ := resp.valueAt("checks").([]any); len(checks) != 2 {
			t.Errorf("GET /readyz%s = %s, want 2 checks", q, resp.raw)
		}
	}
	ts.request("GET", "/healthz", "").wantStatus(200)
	if resp = ts.request("GET", "/v1/cluster", "").wantStatus(200); !strings.Contains(resp.raw, `"leader":null`) ||
		!strings.Contains(resp.raw, `"nodes":[]`) {
		t.Errorf("cluster status without a leader = %s, want a null leader and an empty list of nodes", resp.raw)
	}

	ts.node.withLock(func() { ts.node.leader = "n1" })
	ts.reserveKey("stats-key-0001", attemptA)
	resp = ts.request("GET", "/v1/stats", "").wantStatus(200)
	if resp.valueAt("namespaces", "default", "pending") != 1.0 || resp.valueAt("appliedIndex") != 1.0 ||
		len(resp.stringAt("stateHash")) != 16 || resp.valueAt("logBytes") != 4096.0 {
		t.Errorf("stats after one reserve = %s, want 1 pending, appliedIndex 1, a stateHash and logBytes 4096",
			resp.raw)
	}

	resp = ts.request("GET", "/", "").wantStatus(200)
	for _, part := range []string{"onced v0.0.0-test", "n1", "http://127.0.0.1:4747", "/openapi.json"} {
		if !strings.Contains(resp.raw, part) {
			t.Errorf("the root page lacks %q: %s", part, resp.raw)
		}
	}
}

package httpapi

import (
	"fmt"
	"testing"

	"github.com/onced/onced/idem"
)

func TestAuditListCanBeReversedAndFiltered(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	for i := range 5 {
		ts.postOp("cancel", fmt.Sprintf(`{"key":"order-000%d","reason":"sold out"}`, i%3)).wantStatus(200)
	}

	all := decodeResponseAs[auditPage](t, ts.request("GET", "/v1/audit", "").wantStatus(200)).Entries
	var back []uint64
	for query := "?order=newest&limit=2"; ; {
		page := decodeResponseAs[auditPage](t, ts.request("GET", "/v1/audit"+query, "").wantStatus(200))
		for _, a := range page.Entries {
			back = append(back, a.Sequence)
		}
		if page.NextCursor == "" {
			break
		}
		query = "?order=newest&limit=2&cursor=" + page.NextCursor
	}

	if len(back) != len(all) {
		t.Fatalf("audit entries, newest first = %v, want %d as with the oldest first", back, len(all))
	}
	for i, a := range all {
		if back[len(back)-1-i] != a.Sequence {
			t.Errorf("audit entries, newest first = %v, want the reverse of the default order", back)
		}
	}

	for query, want := range map[string]int{"key=order-0001": 1, "action=cancel": 3, "namespace=nowhere": 0} {
		if got := decodeResponseAs[auditPage](t, ts.request("GET", "/v1/audit?"+query, "").wantStatus(200)); len(got.Entries) != want {
			t.Errorf("%s: %d entries, want %d", query, len(got.Entries), want)
		}
	}
	ts.request("GET", "/v1/audit?order=upwards", "").wantProblem(400, idem.CodeInvalidRequest).wantDetail("order")
}

// Sequence numbers are used again after a restore, so a cursor is worth nothing without the cluster's id.
func TestEachAuditPageNamesItsCluster(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.node.machine.FenceRestore(testStartTime, "c2", false)
	for _, query := range []string{"", "?order=newest", "?cursor=99", "?action=unknown"} {
		if page := decodeResponseAs[auditPage](t, ts.request("GET", "/v1/audit"+query, "").wantStatus(200)); page.ClusterID != "c2" {
			t.Errorf("audit page for the query %q = %+v, want the cluster id c2", query, page)
		}
	}
}

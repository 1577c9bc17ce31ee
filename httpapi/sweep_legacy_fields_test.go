package httpapi

import (
	"fmt"
	"testing"
	"time"
)

func TestSweepResponseKeepsItsLegacyFields(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.request("PUT", "/v1/namespaces/jobs", `{"onLeaseExpiry":"rerun"}`).wantStatus(201)
	for i := range 4 {
		if i == 3 { // the last two records are not due
			ts.node.advanceClock(30 * 24 * time.Hour)
		}
		key := fmt.Sprintf("swept-key-%04d", i)
		ts.postOp("commit", `{"key":"`+key+`","token":"`+ts.reserveKey(key, attemptA)+`"}`).wantStatus(200)
		ts.request("POST", "/v1/namespaces/jobs/reserve", `{"key":"`+key+`"}`).wantStatus(201)
	}
	for _, remaining := range []float64{4, 2, 0} {
		if resp := ts.request("POST", "/v1/sweep", `{"limit":2}`).wantStatus(200); resp.valueAt("dropped") != 2.0 ||
			resp.valueAt("tombstoned") != 0.0 || resp.valueAt("remaining") != remaining {
			t.Errorf("sweep = %s, want 2 dropped, 0 tombstoned and %v remaining", resp.raw, remaining)
		}
	}
}

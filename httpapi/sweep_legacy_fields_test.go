package httpapi

import (
	"fmt"
	"testing"
	"time"
)

func TestLegacyFieldsOfASweep(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	e.do("PUT", "/v1/namespaces/jobs", `{"onLeaseExpiry":"rerun"}`).ok(201)
	for i := range 4 {
		if i == 3 { // the last two records are not due
			e.node.advance(30 * 24 * time.Hour)
		}
		key := fmt.Sprintf("swept-key-%04d", i)
		e.post("commit", `{"key":"`+key+`","token":"`+e.reserve(key, attemptA)+`"}`).ok(200)
		e.do("POST", "/v1/namespaces/jobs/reserve", `{"key":"`+key+`"}`).ok(201)
	}
	for _, remaining := range []float64{4, 2, 0} {
		if g := e.do("POST", "/v1/sweep", `{"limit":2}`).ok(200); g.at("dropped") != 2.0 || g.at("tombstoned") != 0.0 || g.at("remaining") != remaining {
			t.Errorf("sweep = %s, want 2 dropped, 0 tombstoned and %v remaining", g.raw, remaining)
		}
	}
}

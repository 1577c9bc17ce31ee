package httpapi

import (
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// A grant says exclusive only if no policy and no retry can take the key over.
func TestExclusiveGrant(t *testing.T) {
	t.Parallel()
	const safe, rerun, redrive = `{"onLeaseExpiry":"uncertain"}`, `{"onLeaseExpiry":"rerun"}`, `,"redriveFor":"1h"`
	for name, c := range map[string]struct {
		atClaim, more string
		exclusive     bool
	}{
		"by default":   {safe, "", true},
		"under rerun":  {rerun, "", false},
		"with redrive": {safe, redrive, false},
	} {
		t.Run(name, func(t *testing.T) {
			ts := startTestServer(t)
			if _, err := ts.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
				t.Fatal(err)
			}

			for _, policy := range []string{c.atClaim, safe, rerun} { // the same attempt resumes its claim
				ts.request("PUT", "/v1/namespaces/default", policy).wantStatus(200)
				resp := ts.postOp("reserve", `{"key":"exclusive-0001","attemptId":"`+attemptA+`"`+c.more+`}`).wantStatus(201)
				if got := resp.valueAt("exclusive"); (got == true) != c.exclusive || got == false {
					t.Errorf("grant under the policy %s = %s, want exclusive = %t (left out if false)", policy, resp.raw, c.exclusive)
				}
			}

			ts.node.advanceClock(time.Minute)
			want := 201
			if c.exclusive {
				want = 409
			}
			if resp := ts.postOp("reserve", `{"key":"exclusive-0001"`+c.more+`}`); resp.status != want {
				t.Errorf("reserve by another attempt after the lease = %s, want status %d", resp.raw, want)
			}
		})
	}
}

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
			e := newEdge(t)
			if _, err := e.node.Propose(t.Context(), []*fsm.Command{{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level}}, 0); err != nil {
				t.Fatal(err)
			}

			for _, policy := range []string{c.atClaim, safe, rerun} { // the same attempt resumes its claim
				e.do("PUT", "/v1/namespaces/default", policy).ok(200)
				g := e.post("reserve", `{"key":"exclusive-0001","attemptId":"`+attemptA+`"`+c.more+`}`).ok(201)
				if got := g.at("exclusive"); (got == true) != c.exclusive || got == false {
					t.Errorf("grant under the policy %s = %s, want exclusive = %t (left out if false)", policy, g.raw, c.exclusive)
				}
			}

			e.node.advance(time.Minute)
			want := 201
			if c.exclusive {
				want = 409
			}
			if g := e.post("reserve", `{"key":"exclusive-0001"`+c.more+`}`); g.status != want {
				t.Errorf("reserve by another attempt after the lease = %s, want status %d", g.raw, want)
			}
		})
	}
}

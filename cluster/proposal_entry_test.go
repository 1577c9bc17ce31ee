package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/internal/clock"
	"github.com/onced/onced/fsm"
)

// Without an entry, a deposed leader would serve the read from its own old state.
func TestAStrongReadGetsAnEntryEvenIfEveryCommandBesideItIsRefused(t *testing.T) {
	withNearFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		leader := fc.nodes[fc.leader]
		check := func(cause string, basis fsm.Basis) {
			refused := func() *proposal {
				p := newProposal(t.Context(), []*fsm.Command{reserveCmd("order")})
				p.basis = basis
				return p
			}
			forwarded := refused()
			forwarded.hasStrongReads = true
			for name, c := range map[string]struct {
				batch []*proposal
				entry bool
			}{
				"no read":          {[]*proposal{refused()}, false},
				"a local read":     {[]*proposal{refused(), newProposal(t.Context(), nil)}, true},
				"a forwarded read": {[]*proposal{forwarded}, true},
			} {
				before := leader.fsm.Index()
				o := leader.appendBatchCheckingCredentials(t.Context(), c.batch).wait()
				if o.fate != committed || o.decision.Results[0].Code == "" || (o.decision.Index > before) != c.entry || o.decision.Index < before {
					t.Errorf("%s and %s at index %d: %+v, %v; want a refusal, and a new entry = %t", cause, name, before, o.decision, o.err, c.entry)
				}
			}
		}

		check("a token that is gone", fsm.Basis{Credential: "gone", CredentialVersion: 1})
		fc.faults[fc.leader].freeBytes.Store(1 << 29)
		check("little free space", fsm.Basis{})
	})
}

// Only this node's wall clock would set log time, however wrong it is.
func TestALeaderMakesNoEntryWithoutATimestamp(t *testing.T) {
	withNearFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		n := &Node{fsm: apply.New(apply.Options{}), clock: clock.NewLog(time.Now, time.Now, nil), store: fc.nodes[fc.leader].store}
		n.clock.SetVoterCount(3)
		n.raft.Store(fc.nodes[fc.leader].raft.Load())
		if o := n.stampAndAppendEntry(t.Context(), &fsm.Entry{}).wait(); o.fate != rejected || !errors.Is(o.err, errNoClock) {
			t.Errorf("before the clocks of a majority are known: %+v, want it rejected", o)
		}
	})
}

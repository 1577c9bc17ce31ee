package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/internal/clock"
	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/fsm"
)

// Without an entry, a deposed leader would serve the read from its own old state.
func TestAStrongReadGetsAnEntryEvenIfEveryCommandBesideItIsRefused(t *testing.T) {
	withNearFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		leader := fc.nodes[fc.leader]
		check := func(cause string, basis fsm.Basis) {
			refused := func() *proposal.Proposal {
				p := proposal.New(t.Context(), []*fsm.Command{reserveCmd("order")})
				p.Basis = basis
				return p
			}
			forwarded := refused()
			forwarded.HasStrongReads = true
			for name, c := range map[string]struct {
				batch []*proposal.Proposal
				entry bool
			}{
				"no read":          {[]*proposal.Proposal{refused()}, false},
				"a local read":     {[]*proposal.Proposal{refused(), proposal.New(t.Context(), nil)}, true},
				"a forwarded read": {[]*proposal.Proposal{forwarded}, true},
			} {
				before := leader.fsm.Index()
				o := leader.appendBatchCheckingCredentials(t.Context(), c.batch).Wait()
				if o.Fate != proposal.Committed || o.Decision.Results[0].Code == "" || (o.Decision.Index > before) != c.entry || o.Decision.Index < before {
					t.Errorf("%s and %s at index %d: %+v, %v; want a refusal, and a new entry = %t", cause, name, before, o.Decision, o.Err, c.entry)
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
		if o := n.stampAndAppendEntry(t.Context(), &fsm.Entry{}).Wait(); o.Fate != proposal.Rejected || !errors.Is(o.Err, errNoClock) {
			t.Errorf("before the clocks of a majority are known: %+v, want it rejected", o)
		}
	})
}

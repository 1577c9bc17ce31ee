package proposal

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/onced/onced/fsm"
)

func TestEachProposalOfABatchGetsItsOwnResults(t *testing.T) {
	t.Parallel()
	var batch []*Proposal
	for i, size := range []int{2, 0, 1, 3} {
		batch = append(batch, New(t.Context(), reserveCmdsForKeyRange(10*i, 10*i+size)))
	}
	d := &fsm.Decision{}
	for _, c := range CommandsOfBatch(batch) {
		d.Results = append(d.Results, fsm.Result{Detail: c.Key})
	}

	deliverBatchOutcome(batch, Outcome{Fate: Committed, Decision: d})
	for i, p := range batch {
		if !slices.EqualFunc(p.Commands, p.out.Decision.Results, func(c *fsm.Command, r fsm.Result) bool { return c.Key == r.Detail }) {
			t.Errorf("proposal %d got %+v, want the results of %v", i, p.out.Decision.Results, p.Commands)
		}
	}
}

// The key would stay claimed, and nobody would work on it.
func TestAProposalWhoseCallerHasHungUpGetsIntoNoBatch(t *testing.T) {
	t.Parallel()
	ctx, hangUp := context.WithCancel(t.Context())
	p := New(ctx, []*fsm.Command{reserveCmd("order")})
	hangUp()
	if taken := p.takeIfCallerStillWaits(); taken || p.out.Fate != Rejected || !errors.Is(p.out.Err, errHungUp) {
		t.Errorf("taken = %t, with the outcome %+v; want it rejected because the caller has hung up", taken, p.out)
	}
}

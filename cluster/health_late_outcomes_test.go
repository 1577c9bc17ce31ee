package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

func TestOnlyOutcomesThatAreLateForTenSecondsCauseAWarning(t *testing.T) {
	t.Parallel()
	type call struct {
		cmds    []*fsm.Command
		took    time.Duration
		results []fsm.Result
		err     error
	}
	commit, reserve := []*fsm.Command{commitCmd("order", 1)}, []*fsm.Command{reserveCmd("order")}
	both, decided := slices.Concat(reserve, commit), make([]fsm.Result, 2)
	unavailable := fsm.Result{Code: idem.CodeUnavailable}
	for name, tt := range map[string]struct {
		call
		pause     time.Duration
		warnsFrom int // the first call after which there is a warning; 0: none
	}{
		"quick commits":              {call{commit, time.Second, decided, nil}, time.Second, 0},
		"slow commits":               {call{commit, 2 * time.Second, decided, nil}, 0, 5},
		"one very slow commit":       {call{commit, 10 * time.Second, decided, nil}, 0, 1},
		"commits that time out":      {call{commit, time.Second, nil, proposal.NewUnavailableError(proposal.Indeterminate, proposal.ErrNoResponse)}, 0, 10},
		"commits that are refused":   {call{commit, 0, nil, proposal.NewOverloadedError()}, 5 * time.Second, 3},
		"a failure now and then":     {call{commit, 5 * time.Second, nil, proposal.NewOverloadedError()}, 6 * time.Second, 0},
		"commits that are too large": {call{commit, 0, nil, &idem.Error{Code: idem.CodeRequestTooLarge}}, time.Second, 0},
		"claims that are refused":    {call{reserve, 3 * time.Second, nil, proposal.NewOverloadedError()}, 0, 0},
		"a commit fails in a list":   {call{both, time.Second, []fsm.Result{{}, unavailable}, nil}, 0, 10},
		"a claim fails in a list":    {call{both, time.Second, []fsm.Result{unavailable, {}}, nil}, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var tracker lateOutcomeTracker
				for k := 1; k <= 20; k++ {
					time.Sleep(tt.pause)
					began := time.Now()
					time.Sleep(tt.took)
					tracker.recordCall(began, tt.cmds, &fsm.Decision{Results: tt.results}, tt.err)
					if got, want := len(tracker.warnings(true)) > 0, tt.warnsFrom > 0 && k >= tt.warnsFrom; got != want {
						t.Fatalf("after call %d: warns = %t, want %t", k, got, want)
					}
				}
			})
		})
	}
}

func TestTheWarningOfLateOutcomesBridgesShortPauses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var tracker lateOutcomeTracker
		tracker.recordLateCall(time.Now().Add(-lateOutcomesWarnAfter))
		for _, pause := range []time.Duration{longestGapDuringWarning, longestGapDuringWarning, longestGapDuringWarning + 1} {
			time.Sleep(pause)
			atEnd := len(tracker.warnings(true)) > 0
			tracker.recordLateCall(time.Now())
			if after, want := len(tracker.warnings(true)) > 0, pause <= longestGapDuringWarning; atEnd != want || after != want {
				t.Errorf("a pause of %v: warns at its end = %t, and after the next late call = %t; want %t", pause, atEnd, after, want)
			}
		}
	})
}

func (fc *faultyCluster) warningsOfKind(at int, kind string) []idem.Warning {
	return slices.DeleteFunc(fc.nodes[at].Status(fc.t.Context()).Warnings, func(w idem.Warning) bool { return w.Kind != kind })
}

func TestTheStatusWarnsWhileTheLinksCannotCarryTheResponses(t *testing.T) {
	withNearFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		const responseBytes, perSecond = 16 << 10, 10
		for _, m := range fc.members {
			fc.net.slow.Store(m.Address, responseBytes*perSecond/2)
		}
		leader, follower := fc.nodes[fc.leader], fc.nthFollowerIndex(1)
		var operations sync.WaitGroup
		for k := range 20 * perSecond {
			operations.Go(func() {
				claim := reserveCmd(fmt.Sprint("order-", k))
				if d, err := leader.Propose(context.Background(), []*fsm.Command{claim}, 0); err == nil && d.Results[0].Record != nil {
					commit := commitCmd(claim.Key, d.Results[0].Record.Token)
					commit.Response = make([]byte, responseBytes)
					_ = tryPropose(leader, commit)
				}
			})
			time.Sleep(time.Second / perSecond)
		}
		if got := fc.warningsOfKind(follower, "outcomes_late"); len(got) != 1 || got[0].Node != leader.ID() {
			t.Errorf("after 20 s at twice what the links carry, the warnings are %v, want one of %s", got, leader.ID())
		}

		fc.net.slow.Clear()
		operations.Wait()
		time.Sleep(longestGapDuringWarning + time.Second)
		if got := fc.warningsOfKind(follower, "outcomes_late"); len(got) > 0 {
			t.Errorf("after the load has ended, the warnings are %v, want none", got)
		}
	})
}

func TestOutcomesThatFailWithoutAMajorityCauseNoSecondWarning(t *testing.T) {
	withNearFaultyCluster(t, 3, func(t *testing.T, fc *faultyCluster) {
		fc.crash(fc.nthFollowerIndex(1))
		fc.crash(fc.nthFollowerIndex(2))
		for range 4 {
			_, _ = fc.nodes[fc.leader].Propose(context.Background(), []*fsm.Command{commitCmd("order", 1)}, 0)
		}
		if got := fc.warningsOfKind(fc.leader, "outcomes_late"); len(got) > 0 {
			t.Errorf("without a majority, the warnings are %v, want none", got)
		}
	})
}

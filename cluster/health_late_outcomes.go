package cluster

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/cluster/internal/proposal"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Whether this node's calls store their outcomes in time. Claims, pings and probes are small, so they still pass
// a link that cannot carry the responses. Keys then turn uncertain while everything else looks healthy.

const (
	outcomeLateAfter = 2 * time.Second
	// lateOutcomesWarnAfter is longer than an election, or a surge that the cluster works off.
	lateOutcomesWarnAfter   = 10 * time.Second
	longestGapBeforeWarning = 5 * time.Second // between two late outcomes of one period
	// longestGapDuringWarning bridges the pauses in which a gateway sheds its load, so the warning does not flicker.
	longestGapDuringWarning = 20 * time.Second
)

// lateOutcomeTracker knows the latest period in which outcomes and renewals have failed or waited for long.
// The zero value is ready for use.
type lateOutcomeTracker struct {
	mu          sync.Mutex
	from, until time.Time
}

// recordCall takes the result of a call that has just ended. It may have any commands.
func (t *lateOutcomeTracker) recordCall(began time.Time, cmds []*fsm.Command, d *fsm.Decision, err error) {
	slow := time.Since(began) >= outcomeLateAfter
	for i, c := range cmds {
		if proposal.IsOutcomeOrRenewal(c) && (slow || isUndecided(err) || err == nil && d.Results[i].Code == idem.CodeUnavailable) {
			t.recordLateCall(began)
			return
		}
	}
}

// isUndecided reports whether a call has failed because the cluster could not decide it, and not because it was wrong.
func isUndecided(err error) bool {
	failure, ok := err.(*idem.Error)
	return ok && slices.Contains([]idem.Code{idem.CodeUnavailable, idem.CodeOverloaded}, failure.Code)
}

func (t *lateOutcomeTracker) recordLateCall(began time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	longestGap := longestGapBeforeWarning
	if t.until.Sub(t.from) >= lateOutcomesWarnAfter {
		longestGap = longestGapDuringWarning
	}
	if began.Sub(t.until) > longestGap || began.Before(t.from) {
		t.from = began
	}
	t.until = time.Now()
}

// warnings returns one warning while such a period lasts, once it is long enough. Without a leader all calls
// fail, for a cause that the status names already, so that ends the period.
func (t *lateOutcomeTracker) warnings(hasLeader bool) []idem.Warning {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !hasLeader {
		t.from, t.until = time.Time{}, time.Time{}
	}
	if t.until.Sub(t.from) < lateOutcomesWarnAfter || time.Since(t.until) > longestGapDuringWarning {
		return nil
	}
	return []idem.Warning{{
		Kind: "outcomes_late", Summary: "outcomes wait or fail",
		Detail: fmt.Sprintf("for %v or more, commits and other outcomes that callers sent to this node have failed or taken over %v. "+
			"A key becomes uncertain if its lease ends before its outcome is stored", lateOutcomesWarnAfter, outcomeLateAfter),
		Remedy: "look for a saturated link or disk at any node. Until that is fixed, send fewer keys or smaller responses: " +
			"see docs/run/sizing.md#distance",
	}}
}

package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A call that fails breaks no rule of the model, and neither does a sweep that never comes. So a
// run also counts what has succeeded, and fails if a count stays at zero.

// successTimeout is how long the load may go on after the faults, for counts that are still zero.
const successTimeout = 30 * time.Second

// What is counted, beside the kinds of write.
const (
	countOrder       = "order"
	countReplay      = "replay"
	countBatch       = "batch"
	countFingerprint = "fingerprint"
	countLeaderGet   = "get_at_leader"
	countFollowerGet = "get_at_follower"
	countSwept       = "swept"
	fencedPrefix     = "fenced_" // before the kind of a call that was refused for its fencing token
)

// Success says how often one thing has succeeded in a run.
type Success struct {
	Name  string `json:"name"`
	Count int    `json:"count"`
}

// Successes has a count for each thing that must succeed in a run.
type Successes []Success

func (all Successes) String() string {
	var fields []string
	for _, s := range all {
		fields = append(fields, fmt.Sprintf("%s=%d", s.Name, s.Count))
	}
	return strings.Join(fields, " ")
}

func (all Successes) namesAtZero() (names []string) {
	for _, s := range all {
		if s.Count == 0 {
			names = append(names, s.Name)
		}
	}
	return names
}

// successCounter counts the successes in a history that is still growing.
type successCounter struct {
	faults    []*InjectedFault
	counts    map[string]int
	seen      int                  // calls of the history
	settledAt map[[2]string]uint64 // by namespace and key: the index of an outcome that can expire
}

func newSuccessCounter(faults []*InjectedFault) *successCounter {
	return &successCounter{faults: faults, counts: map[string]int{}, settledAt: map[[2]string]uint64{}}
}

// countNew counts the calls that the history has gained.
func (c *successCounter) countNew(history []*Op) {
	for _, o := range history[c.seen:] {
		if o.Fate == FateKnown && o.Client != auditClientID {
			c.countCall(o)
			c.countRemoval(o)
		}
	}
	c.seen = len(history)
}

func (c *successCounter) countCall(o *Op) {
	countIf := func(name string, happened bool) {
		if happened {
			c.counts[name]++
		}
	}
	a, wrote := o.Answer, o.isAcknowledgedWrite()
	isHeld := a.Record != nil && (a.Record.Status == "pending" || a.Record.Status == "uncertain")
	isReadInKnownRole := a.Says == "ok" && o.Leader != "" && !c.overlapsFault(o)

	countIf(o.Kind, wrote && o.Batch == 0)
	countIf(countBatch, wrote && o.Batch != 0)
	countIf(countOrder, wrote && o.Kind == Commit && o.NS == "orders")
	countIf(countFingerprint, wrote && o.Fingerprint != "")
	countIf(countReplay, a.Says == "replayed")
	countIf(countLeaderGet, isReadInKnownRole && o.Leader == o.Node)
	countIf(countFollowerGet, isReadInKnownRole && o.Leader != o.Node)
	countIf(fencedPrefix+o.Kind, a.Says == "stale_token" && isHeld)
}

// overlapsFault reports whether a fault may have changed the role of the call's node meanwhile.
func (c *successCounter) overlapsFault(o *Op) bool {
	return slices.ContainsFunc(c.faults, func(i *InjectedFault) bool {
		return o.Return >= i.began && o.Call <= i.active.to+i.ReadyMs*int64(time.Millisecond)
	})
}

// countRemoval counts an outcome whose record a later call did not find. The model judges whether
// it was due.
func (c *successCounter) countRemoval(o *Op) {
	key := [2]string{o.NS, o.Key}
	switch index, wasSettled := c.settledAt[key]; {
	case o.isAcknowledgedWrite() && o.Answer.Record.settled() && policyOf(o.NS).TTL < longTTLMs:
		c.settledAt[key] = o.Answer.Index
	case wasSettled && o.Answer.Says == "not_found" && o.Answer.Index > index:
		c.counts[countSwept]++
		delete(c.settledAt, key)
	}
}

// wantedBy returns the counts of what a run is sure to try.
func (c *successCounter) wantedBy(run Config) (all Successes) {
	names := slices.Concat([]string{countOrder, Reserve}, fencedKinds, []string{Cancel, countReplay, countBatch, countLeaderGet})
	if run.Nodes > 1 {
		names = append(names, countFollowerGet)
	}
	for _, kind := range fencedKinds {
		names = append(names, fencedPrefix+kind)
	}
	if run.Workload == Mixed {
		names = append(names, countSwept)
	}
	if run.Workload == Mixed && run.Clients > firstTradingClient {
		names = append(names, countFingerprint)
	}

	for _, name := range names {
		all = append(all, Success{name, c.counts[name]})
	}
	return all
}

// awaitSuccesses waits until no count is zero, and otherwise fails the run. It must be called under load.
func (r *runner) awaitSuccesses(ctx context.Context) {
	counter := newSuccessCounter(r.report.Faults)
	countAndNameMissing := func() string {
		counter.countNew(r.history.Ops())
		r.report.Successes = append(counter.wantedBy(r.Config), r.successesOutsideHistory()...)
		return strings.Join(r.report.Successes.namesAtZero(), ", ")
	}
	missing := countAndNameMissing()
	if missing == "" || ctx.Err() != nil {
		return
	}

	r.Progress("the load goes on for up to %v, until these have succeeded: %s", successTimeout, missing)
	ctx, cancel := context.WithTimeout(ctx, successTimeout)
	defer cancel()
	for missing != "" && sleepCtx(ctx, scriptPause) == nil {
		missing = countAndNameMissing()
	}
	if missing != "" {
		r.report.addFailure("these never succeeded, not even %v after the faults: %s", successTimeout, missing)
	}
}

func (r *runner) successesOutsideHistory() (all Successes) {
	if r.admin != nil {
		all = append(all, Success{"admin_round", int(r.admin.rounds.Load())})
	}
	if r.keepForever != nil {
		all = append(all, Success{"kept_repeat", int(r.keepForever.lateRefusals.Load())})
	}
	for _, s := range r.surges {
		all = append(all, s.successes()...)
	}
	return all
}

package chaos

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/onced/onced/idem"
)

// The checks of availability. They run while the node is still unhealthy.

const (
	writesResumeWithin = 20 * time.Second // writes go on after the leader got unhealthy
	steadyWritesFor    = 10 * time.Second // and then keep succeeding
	fastWritesWithin   = time.Minute      // they are fast again after the leader's disk got slow
	electWithin        = 30 * time.Second // a leader is elected beside an unhealthy node, or on slow disks
)

func (cr *cellRun) now() time.Duration { return time.Duration(cr.history.now()) }

// checkAvailability watches the writers, and then checks what the nodes say of themselves.
// before is the status from before the fault. The error means that it could not judge.
func (cr *cellRun) checkAvailability(ctx context.Context, writers []*availabilityWriter, before idem.ClusterStatus) error {
	cell := cr.result.Cell
	if cell.needsPeerRestart {
		if err := cr.restartFollower(ctx); err != nil {
			return err
		}
	}

	grace := time.Duration(0) // in which writes may fail
	if cell.target == onLeader {
		grace = writesResumeWithin
	}
	if cell.killsLeader {
		grace = electWithin
	}

	from := cr.now()
	// A later call may still be under way when checkToleranceByKillingNodes kills a node.
	cr.noFailureWindow = [2]time.Time{
		time.Now().Add(grace),
		time.Now().Add(max(grace, writesResumeWithin) + steadyWritesFor - writeTimeout),
	}
	if err := sleepCtx(ctx, max(grace, writesResumeWithin)+steadyWritesFor); err != nil {
		return err
	}

	healthy := slices.DeleteFunc(slices.Clone(writers),
		func(w *availabilityWriter) bool { return w.node != nil && w.node == cr.victim })
	for _, w := range healthy {
		gap, wrong := checkWriteGapAndFailures(w, from, cr.now(), grace)
		if gap > cr.result.LongestGap {
			cr.result.LongestGap, cr.result.slowestWriter = gap, w.name
		}
		if wrong != "" {
			cr.result.addFailure("through %s, %s", w.name, wrong)
		}
	}

	if cell.fastWriteLimit > 0 && cell.target == onLeader {
		cr.checkWritesFastAgain(ctx, healthy, from)
	}
	cr.checkReadiness(ctx, writers)

	status, err := cr.status(ctx)
	if err != nil {
		cr.result.addFailure("a healthy node gives no status: %v", err)
		return nil
	}
	if cr.victim == nil && status.Term != before.Term {
		cr.result.addFailure("all nodes are alike, but there were elections: the term rose from %d to %d",
			before.Term, status.Term)
	}
	if cr.victim != nil && len(cr.result.Wrong) == 0 {
		cr.checkToleranceByKillingNodes(ctx, healthy, status)
	}
	return nil
}

// status returns the status as a healthy node sees it. One call may time out on a busy machine.
func (cr *cellRun) status(ctx context.Context) (s idem.ClusterStatus, err error) {
	for range 3 {
		s, err = cr.env.nodes.status(ctx, cr.healthyNodes()[0])
		if err == nil {
			break
		}
	}
	return s, err
}

// checkWriteGapAndFailures returns the longest time without a write between from and to, and what is
// wrong, or "". Only writes that began in the first grace of that time may fail.
func checkWriteGapAndFailures(w *availabilityWriter, from, to, grace time.Duration) (gap time.Duration, wrong string) {
	gap = w.longestGap(from, to)
	late := w.writesSince(from + grace)
	failed := slices.DeleteFunc(slices.Clone(late), func(x timedWrite) bool { return x.err == nil })
	switch {
	case len(failed) > 0:
		last := failed[len(failed)-1]
		wrong = fmt.Sprintf("%d of %d writes failed after %v, the last at %.1f s: %v",
			len(failed), len(late), grace, (last.began - from).Seconds(), last.err)
	case gap > max(grace, writesResumeWithin) || len(late) == 0:
		wrong = fmt.Sprintf("no write succeeded for %.1f s", gap.Seconds())
	}
	return gap, wrong
}

// restartFollower makes the unhealthy node log warnings, look up a name and open connections.
func (cr *cellRun) restartFollower(ctx context.Context) error {
	n := cr.healthyFollower(cr.env.nodes.leader(ctx))
	n.kill()
	_ = sleepCtx(ctx, 3*time.Second) // until the others have missed it
	if err := cr.env.nodes.start(n); err != nil || cr.result.target == onLeader {
		return err
	}
	return cr.env.nodes.awaitReady(ctx, recoveryTimeout, cr.healthyNodes()...)
}

// checkWritesFastAgain waits until each writer has had several fast writes in a row.
func (cr *cellRun) checkWritesFastAgain(ctx context.Context, writers []*availabilityWriter, from time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, from+fastWritesWithin-cr.now())
	defer cancel()
	var latest time.Duration
	for _, w := range writers {
		err := poll(ctx, func() (bool, error) {
			at, fast := startOfFirstFastStreak(w.writesSince(from+time.Second), cr.result.fastWriteLimit)
			latest = max(latest, at-from)
			return fast, nil
		})
		if err != nil {
			cr.result.addFailure("through %s, writes still take over %v after %v",
				w.name, cr.result.fastWriteLimit, fastWritesWithin)
			return
		}
	}
	cr.result.addNote("writes were fast again after %.1f s", latest.Seconds())
}

// startOfFirstFastStreak returns when the first five writes in a row began that each succeeded
// within limit.
func startOfFirstFastStreak(writes []timedWrite, limit time.Duration) (at time.Duration, found bool) {
	for i := 0; i+5 <= len(writes); i++ {
		if !slices.ContainsFunc(writes[i:i+5], func(x timedWrite) bool { return x.err != nil || x.ended-x.began > limit }) {
			return writes[i].began, true
		}
	}
	return 0, false
}

// checkReadiness checks that the healthy nodes are ready, and that a node through which
// nothing can be written is not.
func (cr *cellRun) checkReadiness(ctx context.Context, writers []*availabilityWriter) {
	if err := cr.env.nodes.awaitReady(ctx, recoveryTimeout, cr.healthyNodes()...); err != nil {
		cr.result.addFailure("%v", err)
	}
	if cr.victim == nil {
		return
	}
	if !cr.victim.running() {
		cr.result.addNote("%s ended with %d", cr.victim.ID, cr.victim.process().Cmd.ProcessState.ExitCode())
		return
	}
	if writers[cr.env.nodeIndex(cr.victim)].succeededSince(cr.now() - steadyWritesFor - writeTimeout) {
		cr.result.addNote("%s serves", cr.victim.ID)
		return
	}
	if _, err := cr.env.nodes.httpGet(ctx, cr.victim, "/readyz"); err == nil {
		cr.result.addFailure("%s says that it is ready, but no write succeeds through it", cr.victim.ID)
	}
}

// checkToleranceByKillingNodes tests how many nodes the status says may be lost. If the status counts the unhealthy
// node, that many healthy nodes are killed, and a write must still succeed.
func (cr *cellRun) checkToleranceByKillingNodes(
	ctx context.Context, writers []*availabilityWriter, status idem.ClusterStatus,
) {
	mayLose := status.Quorum.CanLose
	if mayLose < cr.Nodes/2 {
		cr.result.addNote("%s is not counted", cr.victim.ID)
		return
	}
	victims := cr.healthyNodes()
	leads := func(n *Node) bool { return status.Leader != nil && n.ID == *status.Leader }
	first := max(0, slices.IndexFunc(victims, leads))
	victims[0], victims[first] = victims[first], victims[0]
	for _, n := range victims[:mayLose] {
		n.kill()
	}
	from := cr.now()
	ctx, cancel := context.WithTimeout(ctx, electWithin)
	defer cancel()
	err := poll(ctx, func() (bool, error) {
		return slices.ContainsFunc(writers, func(w *availabilityWriter) bool { return w.succeededSince(from) }), nil
	})
	if err != nil {
		cr.result.addFailure("the status said that %d may be lost, but without %s no write succeeded for %v",
			mayLose, victims[0].ID, electWithin)
		return
	}
	cr.result.addNote("%s is counted, and writes went on %.1f s after %s was killed",
		cr.victim.ID, (cr.now() - from).Seconds(), victims[0].ID)
}

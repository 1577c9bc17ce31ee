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
	resumeWithin = 20 * time.Second // writes go on after the leader got sick
	steadyFor    = 10 * time.Second // and then keep succeeding
	fastWithin   = time.Minute      // they are fast again after the leader's disk got slow
	electWithin  = 30 * time.Second // a leader is elected beside a sick node, or on slow disks
)

func (t *trial) now() time.Duration { return time.Duration(t.history.now()) }

// judgeAvailability watches the writers, and then checks what the nodes say of themselves.
// before is the status from before the sickness. The error means that it could not judge.
func (t *trial) judgeAvailability(ctx context.Context, writers []*writer, before idem.ClusterStatus) error {
	cell := t.result.Cell
	if cell.reconnects {
		if err := t.restartFollower(ctx); err != nil {
			return err
		}
	}

	grace := time.Duration(0) // in which writes may fail
	if cell.on == onLeader {
		grace = resumeWithin
	}
	if cell.killsLeader {
		grace = electWithin
	}

	from := t.now()
	// A later call may still be under way when judgeReserve kills a node.
	t.steady = [2]time.Time{time.Now().Add(grace), time.Now().Add(max(grace, resumeWithin) + steadyFor - writeTime)}
	if err := pause(ctx, max(grace, resumeWithin)+steadyFor); err != nil {
		return err
	}

	healthy := slices.DeleteFunc(slices.Clone(writers), func(w *writer) bool { return w.node != nil && w.node == t.sick })
	for _, w := range healthy {
		gap, wrong := judgeWrites(w, from, t.now(), grace)
		if gap > t.result.LongestGap {
			t.result.LongestGap, t.result.slowest = gap, w.name
		}
		if wrong != "" {
			t.result.wrong("through %s, %s", w.name, wrong)
		}
	}

	if cell.fastAgain > 0 && cell.on == onLeader {
		t.judgeSpeed(ctx, healthy, from)
	}
	t.judgeReadiness(ctx, writers)

	status, err := t.status(ctx)
	if err != nil {
		t.result.wrong("a healthy node gives no status: %v", err)
		return nil
	}
	if t.sick == nil && status.Term != before.Term {
		t.result.wrong("all nodes are alike, but there were elections: the term rose from %d to %d", before.Term, status.Term)
	}
	if t.sick != nil && len(t.result.Wrong) == 0 {
		t.judgeReserve(ctx, healthy, status)
	}
	return nil
}

// status returns the status as a healthy node sees it. One call may time out on a busy machine.
func (t *trial) status(ctx context.Context) (s idem.ClusterStatus, err error) {
	for range 3 {
		s, err = t.rig.nodes.status(ctx, t.healthy()[0])
		if err == nil {
			break
		}
	}
	return s, err
}

// judgeWrites returns the longest time without a write between from and to, and what is
// wrong, or "". Only writes that began in the first grace of that time may fail.
func judgeWrites(w *writer, from, to, grace time.Duration) (gap time.Duration, wrong string) {
	gap = w.longestGap(from, to)
	late := w.since(from + grace)
	failed := slices.DeleteFunc(slices.Clone(late), func(x write) bool { return x.err == nil })
	switch {
	case len(failed) > 0:
		last := failed[len(failed)-1]
		wrong = fmt.Sprintf("%d of %d writes failed after %v, the last at %.1f s: %v",
			len(failed), len(late), grace, (last.began - from).Seconds(), last.err)
	case gap > max(grace, resumeWithin) || len(late) == 0:
		wrong = fmt.Sprintf("no write succeeded for %.1f s", gap.Seconds())
	}
	return gap, wrong
}

// restartFollower makes the sick node log warnings, look up a name and open connections.
func (t *trial) restartFollower(ctx context.Context) error {
	n := t.healthyFollower(t.rig.nodes.leader(ctx))
	n.kill()
	_ = pause(ctx, 3*time.Second) // until the others have missed it
	if err := t.rig.nodes.start(n); err != nil || t.result.on == onLeader {
		return err
	}
	return t.rig.nodes.awaitReady(ctx, recoverTime, t.healthy()...)
}

// judgeSpeed waits until each writer has had several fast writes in a row.
func (t *trial) judgeSpeed(ctx context.Context, writers []*writer, from time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, from+fastWithin-t.now())
	defer cancel()
	var latest time.Duration
	for _, w := range writers {
		err := poll(ctx, func() (bool, error) {
			at, fast := firstFastWrites(w.since(from+time.Second), t.result.fastAgain)
			latest = max(latest, at-from)
			return fast, nil
		})
		if err != nil {
			t.result.wrong("through %s, writes still take over %v after %v", w.name, t.result.fastAgain, fastWithin)
			return
		}
	}
	t.result.note("writes were fast again after %.1f s", latest.Seconds())
}

// firstFastWrites returns when the first five writes in a row began that each succeeded
// within limit.
func firstFastWrites(writes []write, limit time.Duration) (at time.Duration, found bool) {
	for i := 0; i+5 <= len(writes); i++ {
		if !slices.ContainsFunc(writes[i:i+5], func(x write) bool { return x.err != nil || x.ended-x.began > limit }) {
			return writes[i].began, true
		}
	}
	return 0, false
}

// judgeReadiness checks that the healthy nodes are ready, and that a node through which
// nothing can be written is not.
func (t *trial) judgeReadiness(ctx context.Context, writers []*writer) {
	if err := t.rig.nodes.awaitReady(ctx, recoverTime, t.healthy()...); err != nil {
		t.result.wrong("%v", err)
	}
	if t.sick == nil {
		return
	}
	if !t.sick.running() {
		t.result.note("%s ended with %d", t.sick.ID, t.sick.process().Cmd.ProcessState.ExitCode())
		return
	}
	if writers[t.rig.place(t.sick)].succeededSince(t.now() - steadyFor - writeTime) {
		t.result.note("%s serves", t.sick.ID)
		return
	}
	if _, err := t.rig.nodes.get(ctx, t.sick, "/readyz"); err == nil {
		t.result.wrong("%s says that it is ready, but no write succeeds through it", t.sick.ID)
	}
}

// judgeReserve tests how many nodes the status says may be lost. If the status counts the unhealthy
// node, that many healthy nodes are killed, and a write must still succeed.
func (t *trial) judgeReserve(ctx context.Context, writers []*writer, status idem.ClusterStatus) {
	mayLose := status.Quorum.CanLose
	if mayLose < t.Nodes/2 {
		t.result.note("%s is not counted", t.sick.ID)
		return
	}
	victims := t.healthy()
	leads := func(n *Node) bool { return status.Leader != nil && n.ID == *status.Leader }
	first := max(0, slices.IndexFunc(victims, leads))
	victims[0], victims[first] = victims[first], victims[0]
	for _, n := range victims[:mayLose] {
		n.kill()
	}
	from := t.now()
	ctx, cancel := context.WithTimeout(ctx, electWithin)
	defer cancel()
	err := poll(ctx, func() (bool, error) {
		return slices.ContainsFunc(writers, func(w *writer) bool { return w.succeededSince(from) }), nil
	})
	if err != nil {
		t.result.wrong("the status said that %d may be lost, but without %s no write succeeded for %v",
			mayLose, victims[0].ID, electWithin)
		return
	}
	t.result.note("%s is counted, and writes went on %.1f s after %s was killed",
		t.sick.ID, (t.now() - from).Seconds(), victims[0].ID)
}

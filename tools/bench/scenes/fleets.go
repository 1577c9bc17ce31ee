package scenes

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/onced/onced/internal/lab/surge"
)

// callerFleet is a kind of callers of package gocallers, which have connections of their own.
type callerFleet struct {
	clients int
	flags   []string
}

var (
	plainServices   = callerFleet{20, []string{"--plain"}}
	carefulServices = callerFleet{20, []string{"--plain", "--careful"}}
	separateClients = callerFleet{1000, nil}
)

func (f callerFleet) plain() bool { return slices.Contains(f.flags, "--plain") }

const (
	waitingCallers    = 128 // that measure the capacity of a fleet
	callsToFindLeader = 6   // after which a Go client writes to the leader
	otherTenantRate   = 10  // orders a second in another namespace
)

// startFleet adds a load whose clients have not connected yet.
func (tb *testbed) startFleet(ctx context.Context, f callerFleet, cluster surge.Cluster) (*surge.Load, error) {
	line, err := tb.buildGoCallers(ctx, tb.build)
	if err != nil {
		return nil, err
	}
	l := tb.newLoad()
	tb.loads = append(tb.loads, l)
	tb.tenants[l] = cluster
	return l, l.StartClients(ctx, cluster, append(line, f.flags...),
		usualOrQuick(tb.runner, f.clients, min(3, f.clients)))
}

// startWarmFleet adds a load whose clients have been at work: their connections are open.
func (tb *testbed) startWarmFleet(ctx context.Context, f callerFleet) (*surge.Load, error) {
	l, err := tb.startFleet(ctx, f, tb.cluster)
	if err != nil {
		return nil, err
	}
	for range callsToFindLeader {
		if err := l.WarmUpClients(ctx); err != nil {
			return nil, err
		}
	}
	if f.plain() {
		_, err = l.MeasureCapacity(ctx, usualOrQuick(tb.runner, waitingCallers, 4), 0, time.Second)
	}
	return l, err
}

// startOtherTenant adds Go clients with jobs in another namespace, outside the callers' share.
func (tb *testbed) startOtherTenant(ctx context.Context) (*surge.Load, error) {
	cluster, err := tb.cluster.CreateTenant(ctx, "other")
	if err != nil {
		return nil, err
	}
	l, err := tb.startFleet(ctx, callerFleet{clients: 3}, cluster)
	if err != nil {
		return nil, err
	}
	if err := l.WarmUpClients(ctx); err != nil {
		return nil, err
	}
	return l, l.StartJobs(ctx, longJobs)
}

// fleetAction puts a fleet with a known capacity through a scenario, and notes its figures in res.
type fleetAction func(l *surge.Load, reached float64) error

// runWithFleet measures the capacity of a fleet, and then applies the pressure while another
// namespace is at work.
func (tb *testbed) runWithFleet(ctx context.Context, f callerFleet, cores float64, res runResult, apply fleetAction) error {
	l, err := tb.startWarmFleet(ctx, f)
	if err != nil {
		return err
	}
	other, err := tb.startOtherTenant(ctx)
	if err != nil {
		return err
	}
	termBefore, err := tb.term(ctx)
	if err != nil {
		return err
	}

	if err := tb.divideCPU(l, cores, smallMachinePeriod); err != nil {
		return err
	}
	res[capacity], err = l.MeasureCapacity(ctx, usualOrQuick(tb.runner, waitingCallers, 4),
		time.Second, usualOrQuick(tb.runner, 3*time.Second, time.Second))
	if err != nil {
		return err
	}

	noteConnections := countConnections(l, res)
	from := other.SetRate(otherTenantRate)
	if err := errors.Join(apply(l, res[capacity]), noteConnections()); err != nil {
		return err
	}

	verdict, err := tb.finish(ctx, !f.plain())
	if err != nil {
		return err
	}

	termAfter, err := tb.term(ctx)
	ours := l.FiguresBetween(from, time.Now())
	res[failedCalls] = float64(ours.Failed)
	res[lateness] = milliseconds(ours.Late)
	res[noOutcome] = float64(verdict.NoOutcome)
	res[unsettledKeys] = float64(verdict.Unsettled)
	res[elections] = termAfter - termBefore
	res[otherLeasesLost] = float64(verdict.LostLeases)
	res[otherFailed] = float64(other.FiguresBetween(from, time.Now()).Failed)
	if ours.Failed > 0 {
		logf("  the commonest error, %s", l.CommonestError())
	}
	return err
}

// finish stops the orders, lifts the limits, waits for all calls, and judges
// all keys. If the callers settle keys in the background, as Go clients do, it waits for that too.
func (tb *testbed) finish(ctx context.Context, settles bool) (surge.Verdict, error) {
	for _, l := range tb.loads {
		l.SetRate(0)
	}
	err := errors.Join(tb.limits.lift(), tb.drain(ctx))
	if err == nil && settles {
		err = tb.cluster.AwaitSettled(ctx)
	}
	if err != nil {
		return surge.Verdict{}, err
	}
	return tb.auditKeys(ctx)
}

// overloadFleet offers a multiple of a fleet's capacity while the nodes are watched, and then a tenth of it.
func overloadFleet(f callerFleet, times float64) func(context.Context, *testbed, float64, runResult) error {
	return func(ctx context.Context, tb *testbed, cores float64, res runResult) error {
		return tb.runWithFleet(ctx, f, cores, res, func(l *surge.Load, reached float64) error {
			stopWatching := tb.watchNodes(ctx)
			during, _, _ := offerLoad(ctx, l, times*reached,
				cmp.Or(tb.For, usualOrQuick(tb.runner, 8*time.Second, 2*time.Second)))
			eased := l.SetRate(max(reached/10, 10))
			err := stopWatching(res)
			res[offered] = during.Offered
			res[goodput] = during.Goodput / reached
			res[recovery] = secondsToRecover(ctx, l, eased)
			return err
		})
	}
}

// rollingRestart restarts the nodes gracefully, the leader first, each when the one before is ready.
func rollingRestart(ctx context.Context, tb *testbed, cores float64, res runResult) error {
	return tb.runWithFleet(ctx, plainServices, cores, res, func(l *surge.Load, reached float64) error {
		leader, followers, err := tb.nodes.Leader(ctx)
		if err != nil {
			return err
		}
		tb.keepLimitsOnRestart()
		from := l.SetRate(reached / 3)
		_ = surge.Sleep(ctx, time.Second)
		began := time.Now()
		for _, m := range slices.Insert(followers, 0, leader) {
			if err := tb.nodes.Restart(ctx, m, tb.build.onced); err != nil {
				return err
			}
		}
		res[restartTook] = time.Since(began).Seconds()
		res[recovery] = secondsToRecover(ctx, l, time.Now())
		res[offered] = l.FiguresBetween(from, l.SetRate(0)).Offered
		return nil
	})
}

// pauseLeader stops the leader's process under a light load, until the orders are prompt again.
func pauseLeader(ctx context.Context, tb *testbed, _ float64, res runResult) error {
	const rate = 30
	l, err := tb.startWarmFleet(ctx, callerFleet{3, []string{"--claim-timeout", "0"}})
	if err != nil {
		return err
	}
	leader, _, err := tb.nodes.Leader(ctx)
	if err != nil {
		return err
	}
	from := l.SetRate(rate)
	_ = surge.Sleep(ctx, time.Second)
	if err := leader.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	res[recovery] = secondsToRecover(ctx, l, time.Now())
	if err := errors.Join(tb.drain(ctx), leader.Signal(syscall.SIGCONT)); err != nil {
		return err
	}
	all := l.FiguresBetween(from, time.Now())
	res[longestCall] = milliseconds(all.Longest)
	res[failedCalls] = float64(all.Failed)
	_, err = tb.auditKeys(ctx)
	return err
}

// measureBesideShortDeadlines measures the calls of one Go client on a distant cluster: alone, and while five
// more calls a second have a deadline that they cannot meet.
func measureBesideShortDeadlines(ctx context.Context, tb *testbed, _ float64, res runResult) error {
	rate := usualOrQuick(tb.runner, 200.0, quickRate)
	length := cmp.Or(tb.For, usualOrQuick(tb.runner, 6*time.Second, time.Second))
	if err := tb.delayCallerTraffic(ctx); err != nil {
		return err
	}

	var spans []surge.Figures
	for _, flags := range [][]string{{}, {"--hurried-every", "200ms"}} {
		l, err := tb.startFleet(ctx, callerFleet{1, append(flags, "--claim-timeout", "0")}, tb.cluster)
		if err != nil {
			return err
		}
		if err := l.WarmUpClients(ctx); err != nil {
			return err
		}
		_, from, to := offerLoad(ctx, l, rate, length)
		if err := l.Drain(ctx); err != nil {
			return err
		}
		spans = append(spans, l.FiguresBetween(from, to))
	}

	alone, beside := spans[0], spans[1]
	res[medianAlone] = milliseconds(alone.Median)
	res[medianTime] = milliseconds(beside.Median)
	res[againstAlone] = res[medianTime] / res[medianAlone]
	res[failedCalls] = float64(alone.Failed + beside.Failed)
	_, err := tb.auditKeys(ctx)
	return err
}

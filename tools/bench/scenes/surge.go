package scenes

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/tools/bench/host"
)

// surgeScenario is a row of the table surge.
type surgeScenario struct {
	part, title string
	callers     string
	count       int     // of clients or gateways
	cores       float64 // of each node
	play        surgeAction
}

// surgeAction puts a connected load through a scenario, until its orders may stop. It notes its figures in
// res, and returns the span whose orders count.
type surgeAction func(ctx context.Context, s *testbed, l *surge.Load, res runResult) (from, to time.Time, err error)

var surgeScenarios = []surgeScenario{
	{"kill-100", "leader killed under 100 clients", goClients, 100, 0.5, killLeader(700)},
	{"kill-1000", "leader killed under 1,000 clients", goClients, 1000, 0.5, killLeader(700)},
	{"kill-gateways", "leader killed under 10 gateways", gateways, 10, 0.5, killLeader(500)},
	{"twice", "twice the capacity, 8 clients", goClients, 8, 0.25, overloadCluster(2)},
	{"fivefold", "five times the capacity, 8 clients", goClients, 8, 0.125, overloadCluster(5)},
	{"crowd", "3,000 callers connect in 2 s", goClients, 3, 0.25, connectManyClients},
}

const (
	longJobs       = 4
	quickRate      = 30               // orders a second, with --quick
	queuesFillIn   = 3 * time.Second  // the callers' claim timeout
	recoveryWithin = 15 * time.Second // or the table says that there was none
)

// runSurgeScenario runs a scenario on a new cluster.
func (r *runner) runSurgeScenario(ctx context.Context, b *oncedBuild, sc surgeScenario) (runResult, error) {
	res := runResult{}
	return res, r.withTestbed(ctx, b, func(tb *testbed) error {
		l, err := tb.connectedLoad(ctx, sc.callers, usualOrQuick(r, sc.count, min(2, sc.count)),
			cmp.Or(r.Cores, sc.cores))
		if err != nil {
			return err
		}
		termBefore, err := tb.term(ctx)
		if err != nil {
			return err
		}
		if sc.callers != gateways {
			if err := l.StartJobs(ctx, longJobs); err != nil {
				return err
			}
		}

		from, to, err := sc.play(ctx, tb, l, res)
		if err != nil {
			return err
		}
		if err := tb.drain(ctx); err != nil {
			return err
		}

		if err := tb.cluster.AwaitSettled(ctx); err != nil {
			return err
		}
		verdict, err := tb.auditKeys(ctx)
		if err != nil {
			return err
		}

		termAfter, err := tb.term(ctx)
		res[elections] = termAfter - termBefore
		res[unsettledKeys] = float64(verdict.Unsettled)
		res[failedCalls] = float64(l.FiguresBetween(from, to).Failed)
		for _, each := range tb.loads {
			res[lateness] = max(res[lateness], milliseconds(each.FiguresBetween(from, to).Late))
		}
		if sc.callers == gateways {
			delete(res, newConnections) // they would include those of the gateways' callers
		} else {
			res[leasesLost] = float64(verdict.LostLeases)
		}

		if res[failedCalls] > 0 {
			logf("  the commonest error, %s", l.CommonestError())
		}
		return err
	})
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

// secondsToRecover waits until the cluster has recovered. It returns infinity if it does not.
func secondsToRecover(ctx context.Context, l *surge.Load, from time.Time) float64 {
	took, recovered := l.AwaitRecovery(ctx, from, recoveryWithin)
	if !recovered {
		return math.Inf(1)
	}
	return took.Seconds()
}

// countConnections returns a function that notes the connections since now, for each client.
func countConnections(l *surge.Load, res runResult) (note func() error) {
	before, errBefore := host.AcceptedConnections()
	return func() error {
		after, err := host.AcceptedConnections()
		res[newConnections] = (after - before) / float64(l.ClientCount())
		return cmp.Or(errBefore, err)
	}
}

// killLeader kills the leader under a steady rate. It stays away.
func killLeader(rate float64) surgeAction {
	return func(ctx context.Context, tb *testbed, l *surge.Load, res runResult) (from, to time.Time, err error) {
		from = l.SetRate(usualOrQuick(tb.runner, rate, quickRate))
		_ = surge.Sleep(ctx, usualOrQuick(tb.runner, 2*time.Second, time.Second))
		leader, _, err := tb.nodes.Leader(ctx)
		if err != nil {
			return from, to, err
		}
		noteConnections := countConnections(l, res)
		killed := time.Now()
		leader.Kill()
		_ = surge.Sleep(ctx, usualOrQuick(tb.runner, 6*time.Second, 0)) // a collapse may begin after the election
		res[recovery] = secondsToRecover(ctx, l, killed)
		to = l.SetRate(0)
		res[offered] = l.FiguresBetween(from, to).Offered
		return from, to, noteConnections()
	}
}

// measureCapacity returns the orders a second of 256 callers that wait.
func (r *runner) measureCapacity(ctx context.Context, l *surge.Load) (float64, error) {
	return l.MeasureCapacity(ctx, usualOrQuick(r, 256, 4), time.Second, usualOrQuick(r, 3*time.Second, 2*time.Second))
}

// offerLoad keeps up a rate, and returns the figures from after the callers' queues have filled.
// Failed and Late in them are not complete.
func offerLoad(
	ctx context.Context, l *surge.Load, rate float64, length time.Duration,
) (f surge.Figures, from, to time.Time) {
	from = l.SetRate(rate).Add(min(queuesFillIn, length/2))
	_ = surge.Sleep(ctx, length)
	to = time.Now()
	return l.FiguresBetween(from, to), from, to
}

// overloadCluster offers a multiple of the capacity, and then a tenth of it.
func overloadCluster(times float64) surgeAction {
	return func(ctx context.Context, tb *testbed, l *surge.Load, res runResult) (from, to time.Time, err error) {
		reached, err := tb.measureCapacity(ctx, l)
		if err != nil {
			return from, to, err
		}
		noteConnections := countConnections(l, res)
		from = time.Now()
		during, _, _ := offerLoad(ctx, l, times*reached,
			cmp.Or(tb.For, usualOrQuick(tb.runner, 8*time.Second, 2*time.Second)))
		res[recovery] = secondsToRecover(ctx, l, l.SetRate(max(reached/10, 10)))
		to = l.SetRate(0)
		res[capacity] = reached
		res[offered] = during.Offered
		res[goodput] = during.Goodput / reached
		return from, to, noteConnections()
	}
}

// connectManyClients lets new clients make one call each, beside the load's steady rate. The failed calls of
// the row are those of the load, which was connected before.
func connectManyClients(ctx context.Context, tb *testbed, l *surge.Load, res runResult) (from, to time.Time, err error) {
	const rate, within = 50, 2 * time.Second
	newcomers, err := tb.addLoad(ctx, goClients, usualOrQuick(tb.runner, 3000, 20))
	if err != nil {
		return from, to, err
	}
	from = l.SetRate(rate)
	_ = surge.Sleep(ctx, time.Second)
	noteConnections := countConnections(newcomers, res)
	if err := newcomers.SendOneOrderPerClient(ctx, within); err != nil {
		return from, to, err
	}
	arrived := time.Now()
	if err := newcomers.Drain(ctx); err != nil {
		return from, to, fmt.Errorf("the newcomers: %w", err)
	}
	res[recovery] = secondsToRecover(ctx, l, arrived)
	to = l.SetRate(0)
	res[offered] = l.FiguresBetween(from, to).Offered
	theirs := newcomers.FiguresBetween(from, to)
	logf("  %d calls of the %d newcomers failed", theirs.Failed, theirs.Orders)
	return from, to, noteConnections()
}

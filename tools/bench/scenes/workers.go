package scenes

import (
	"cmp"
	"context"
	"time"

	"github.com/onced/onced/internal/lab/surge"
)

// These scenarios show the order in which one Go client sends the claims that wait in it.
var workerScenarios = []scenario{
	{"workers-64", "64 workers on one Go client", 0, closedLoopWorkers(64)},
	{"workers-256-unbatched", "256 workers on one Go client without batches", 0, closedLoopWorkers(256, "--unbatched")},
	{"workers-4000", "4,000 workers on one Go client", 0.25, closedLoopWorkers(4000)},
	{"workers-4000-unbatched", "4,000 workers on one Go client without batches", 0, closedLoopWorkers(4000, "--unbatched")},
	{"client-threefold", "One Go client at three times its capacity", 0.1, overloadOneClient()},
	{"client-threefold-unbatched", "One Go client without batches at three times its capacity", 0.25, overloadOneClient("--unbatched")},
}

// SharedClientParts returns the scenarios in which all callers share a client.
func SharedClientParts() []string { return scenarioParts(workerScenarios) }

// clientOfLeader starts a client whose only endpoint is the leader, and shares out the processors.
func (tb *testbed) clientOfLeader(ctx context.Context, cores float64, flags []string) (*surge.Load, error) {
	leader, _, err := tb.nodes.Leader(ctx)
	if err != nil {
		return nil, err
	}
	onlyLeader := tb.cluster
	onlyLeader.Endpoints = []string{leader.URL}

	l, err := tb.startFleet(ctx, callerFleet{1, append([]string{"--no-discovery"}, flags...)}, onlyLeader)
	if err != nil {
		return nil, err
	}
	if err := l.WarmUpClients(ctx); err != nil {
		return nil, err
	}
	return l, tb.divideCPU(l, cores, smallMachinePeriod)
}

// closedLoopWorkers plays callers that each place their next order when they have the result of the last.
func closedLoopWorkers(count int, flags ...string) func(context.Context, *testbed, float64, runResult) error {
	return func(ctx context.Context, tb *testbed, cores float64, res runResult) error {
		warmup := cmp.Or(tb.Warmup, usualOrQuick(tb.runner, 3*time.Second, 0))
		length := cmp.Or(tb.For, usualOrQuick(tb.runner, 10*time.Second, time.Second))
		l, err := tb.clientOfLeader(ctx, cores, append([]string{"--claim-timeout", "0"}, flags...))
		if err != nil {
			return err
		}

		from := time.Now()
		if res[waitingRate], err = l.MeasureCapacity(ctx, usualOrQuick(tb.runner, count, 4), warmup, length); err != nil {
			return err
		}
		_, err = tb.finish(ctx, false)

		measured := l.FiguresBetween(from.Add(warmup), time.Now())
		res[medianTime] = milliseconds(measured.Median)
		res[p99Time] = milliseconds(measured.P99)
		res[p99AgainstMedian] = res[p99Time] / res[medianTime]

		all := l.FiguresBetween(from, time.Now())
		res[longestCall] = milliseconds(all.Longest)
		res[failedCalls] = float64(all.Failed)
		return err
	}
}

// overloadOneClient offers three times what 1,000 workers reach. Fewer would not fill its batches.
func overloadOneClient(flags ...string) func(context.Context, *testbed, float64, runResult) error {
	return func(ctx context.Context, tb *testbed, cores float64, res runResult) error {
		l, err := tb.clientOfLeader(ctx, cores, flags)
		if err != nil {
			return err
		}
		res[capacity], err = l.MeasureCapacity(ctx, usualOrQuick(tb.runner, 1000, 4), time.Second,
			usualOrQuick(tb.runner, 3*time.Second, time.Second))
		if err != nil {
			return err
		}

		during, _, _ := offerLoad(ctx, l, 3*res[capacity],
			cmp.Or(tb.For, usualOrQuick(tb.runner, 10*time.Second, 2*time.Second)))
		res[offered] = during.Offered
		res[waitingRate] = during.Goodput
		res[goodput] = during.Goodput / res[capacity]
		res[failedCalls] = float64(during.Failed)
		res[lateness] = milliseconds(during.Late)
		_, err = tb.finish(ctx, false)
		return err
	}
}

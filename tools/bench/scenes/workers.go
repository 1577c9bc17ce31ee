package scenes

import (
	"cmp"
	"context"
	"time"

	"github.com/onced/onced/internal/lab/surge"
)

// These scenarios show the order in which one Go client sends the claims that wait in it.
var workerScenarios = []scenario{
	{"workers-64", "64 workers on one Go client", 0, workers(64)},
	{"workers-256-unbatched", "256 workers on one Go client without batches", 0, workers(256, "--unbatched")},
	{"workers-4000", "4,000 workers on one Go client", 0.25, workers(4000)},
	{"workers-4000-unbatched", "4,000 workers on one Go client without batches", 0, workers(4000, "--unbatched")},
	{"client-threefold", "One Go client at three times its capacity", 0.1, overloadOneClient()},
	{"client-threefold-unbatched", "One Go client without batches at three times its capacity", 0.25, overloadOneClient("--unbatched")},
}

// WithOneClient returns the scenarios in which all callers share a client.
func WithOneClient() []string { return scenarioParts(workerScenarios) }

// clientOfLeader starts a client whose only endpoint is the leader, and shares out the processors.
func (s *stage) clientOfLeader(ctx context.Context, cores float64, flags []string) (*surge.Load, error) {
	leader, _, err := s.nodes.Leader(ctx)
	if err != nil {
		return nil, err
	}
	onlyLeader := s.cluster
	onlyLeader.Endpoints = []string{leader.URL}

	l, err := s.startFleet(ctx, fleet{1, append([]string{"--no-discovery"}, flags...)}, onlyLeader)
	if err != nil {
		return nil, err
	}
	if err := l.Connect(ctx); err != nil {
		return nil, err
	}
	return l, s.share(l, cores, asSmallMachine)
}

// workers plays callers that each place their next order when they have the result of the last.
func workers(count int, flags ...string) func(context.Context, *stage, float64, result) error {
	return func(ctx context.Context, s *stage, cores float64, res result) error {
		warmup := cmp.Or(s.Warmup, sized(s.runner, 3*time.Second, 0))
		length := cmp.Or(s.For, sized(s.runner, 10*time.Second, time.Second))
		l, err := s.clientOfLeader(ctx, cores, append([]string{"--claim-timeout", "0"}, flags...))
		if err != nil {
			return err
		}

		from := time.Now()
		if res[waitingRate], err = l.Capacity(ctx, sized(s.runner, count, 4), warmup, length); err != nil {
			return err
		}
		_, err = s.finish(ctx, false)

		measured := l.Between(from.Add(warmup), time.Now())
		res[medianTime] = milliseconds(measured.Median)
		res[p99Time] = milliseconds(measured.P99)
		res[p99AgainstMedian] = res[p99Time] / res[medianTime]

		all := l.Between(from, time.Now())
		res[longestCall] = milliseconds(all.Longest)
		res[failedCalls] = float64(all.Failed)
		return err
	}
}

// overloadOneClient offers three times what 1,000 workers reach. Fewer would not fill its batches.
func overloadOneClient(flags ...string) func(context.Context, *stage, float64, result) error {
	return func(ctx context.Context, s *stage, cores float64, res result) error {
		l, err := s.clientOfLeader(ctx, cores, flags)
		if err != nil {
			return err
		}
		res[capacity], err = l.Capacity(ctx, sized(s.runner, 1000, 4), time.Second, sized(s.runner, 3*time.Second, time.Second))
		if err != nil {
			return err
		}

		during, _, _ := offer(ctx, l, 3*res[capacity], cmp.Or(s.For, sized(s.runner, 10*time.Second, 2*time.Second)))
		res[offered] = during.Offered
		res[waitingRate] = during.Goodput
		res[goodput] = during.Goodput / res[capacity]
		res[failedCalls] = float64(during.Failed)
		res[lateness] = milliseconds(during.Late)
		_, err = s.finish(ctx, false)
		return err
	}
}

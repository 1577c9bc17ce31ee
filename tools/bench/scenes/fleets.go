package scenes

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/tools/bench/host"
)

// fleet is a kind of callers of package gocallers, which have connections of their own.
type fleet struct {
	clients int
	flags   []string
}

var (
	plainServices   = fleet{20, []string{"--plain"}}
	carefulServices = fleet{20, []string{"--plain", "--careful"}}
	separateClients = fleet{1000, nil}
)

func (f fleet) plain() bool { return slices.Contains(f.flags, "--plain") }

const (
	waitingCallers = 128 // that measure the capacity of a fleet
	callsToSettle  = 6   // after which a Go client writes to the leader
	otherRate      = 10  // orders a second in another namespace
)

// startFleet adds a load whose clients have not connected yet.
func (s *stage) startFleet(ctx context.Context, f fleet, cluster surge.Cluster) (*surge.Load, error) {
	line, err := s.goCallers(ctx, s.build)
	if err != nil {
		return nil, err
	}
	l := s.newLoad()
	s.loads = append(s.loads, l)
	s.tenants[l] = cluster
	return l, l.StartClients(ctx, cluster, append(line, f.flags...), sized(s.runner, f.clients, min(3, f.clients)))
}

// warmFleet adds a load whose clients have been at work: their connections are open.
func (s *stage) warmFleet(ctx context.Context, f fleet) (*surge.Load, error) {
	l, err := s.startFleet(ctx, f, s.cluster)
	if err != nil {
		return nil, err
	}
	for range callsToSettle {
		if err := l.Connect(ctx); err != nil {
			return nil, err
		}
	}
	if f.plain() {
		_, err = l.Capacity(ctx, sized(s.runner, waitingCallers, 4), 0, time.Second)
	}
	return l, err
}

// startOtherTenant adds Go clients with jobs in another namespace, outside the callers' share.
func (s *stage) startOtherTenant(ctx context.Context) (*surge.Load, error) {
	cluster, err := s.cluster.Tenant(ctx, "other")
	if err != nil {
		return nil, err
	}
	l, err := s.startFleet(ctx, fleet{clients: 3}, cluster)
	if err != nil {
		return nil, err
	}
	if err := l.Connect(ctx); err != nil {
		return nil, err
	}
	return l, l.StartJobs(ctx, jobs)
}

// pressure puts a fleet with a known capacity through a scenario, and notes its figures in res.
type pressure func(l *surge.Load, reached float64) error

// underFleet measures the capacity of a fleet, and then applies the pressure while another
// namespace is at work.
func (s *stage) underFleet(ctx context.Context, f fleet, cores float64, res result, apply pressure) error {
	l, err := s.warmFleet(ctx, f)
	if err != nil {
		return err
	}
	other, err := s.startOtherTenant(ctx)
	if err != nil {
		return err
	}
	termBefore, err := s.term(ctx)
	if err != nil {
		return err
	}

	if err := s.share(l, cores, asSmallMachine); err != nil {
		return err
	}
	res[capacity], err = l.Capacity(ctx, sized(s.runner, waitingCallers, 4), time.Second, sized(s.runner, 3*time.Second, time.Second))
	if err != nil {
		return err
	}

	noteConnections := countConnections(l, res)
	from := other.SetRate(otherRate)
	if err := errors.Join(apply(l, res[capacity]), noteConnections()); err != nil {
		return err
	}

	verdict, err := s.finish(ctx, !f.plain())
	if err != nil {
		return err
	}

	termAfter, err := s.term(ctx)
	ours := l.Between(from, time.Now())
	res[failedCalls] = float64(ours.Failed)
	res[lateness] = milliseconds(ours.Late)
	res[noOutcome] = float64(verdict.NoOutcome)
	res[unsettledKeys] = float64(verdict.Unsettled)
	res[elections] = termAfter - termBefore
	res[otherLeasesLost] = float64(verdict.LostLeases)
	res[otherFailed] = float64(other.Between(from, time.Now()).Failed)
	if ours.Failed > 0 {
		say("  the commonest error, %s", l.CommonestError())
	}
	return err
}

// finish stops the orders, lifts the limits, waits for all calls, saves the profiles, and judges
// all keys. If the callers settle keys in the background, as Go clients do, it waits for that too.
func (s *stage) finish(ctx context.Context, settles bool) (surge.Verdict, error) {
	for _, l := range s.loads {
		l.SetRate(0)
	}
	err := errors.Join(s.limits.lift(), s.drain(ctx))
	if err == nil && settles {
		err = s.cluster.AwaitSettled(ctx)
	}
	if err == nil {
		err = s.saveProfiles(ctx, s.part+"-")
	}
	if err != nil {
		return surge.Verdict{}, err
	}
	return s.audit(ctx)
}

// flood offers a multiple of a fleet's capacity while the nodes are watched, and then a tenth of it.
func flood(f fleet, times float64) func(context.Context, *stage, float64, result) error {
	return func(ctx context.Context, s *stage, cores float64, res result) error {
		return s.underFleet(ctx, f, cores, res, func(l *surge.Load, reached float64) error {
			if err := s.chooseProfiled(ctx, l); err != nil {
				return err
			}
			s.toggleProfiles()
			stopWatching := s.watchNodes(ctx)
			during, _, _ := offer(ctx, l, times*reached, cmp.Or(s.For, sized(s.runner, 8*time.Second, 2*time.Second)))
			s.toggleProfiles()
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
func rollingRestart(ctx context.Context, s *stage, cores float64, res result) error {
	return s.underFleet(ctx, plainServices, cores, res, func(l *surge.Load, reached float64) error {
		leader, followers, err := s.nodes.Leader(ctx)
		if err != nil {
			return err
		}
		s.keepShares()
		from := l.SetRate(reached / 3)
		_ = surge.Pause(ctx, time.Second)
		began := time.Now()
		for _, m := range slices.Insert(followers, 0, leader) {
			if err := s.nodes.Restart(ctx, m, s.build.onced); err != nil {
				return err
			}
		}
		res[restartTook] = time.Since(began).Seconds()
		res[recovery] = secondsToRecover(ctx, l, time.Now())
		res[offered] = l.Between(from, l.SetRate(0)).Offered
		return nil
	})
}

// waitingClients measures the rate of separate Go clients, each with one caller that waits.
func waitingClients(ctx context.Context, s *stage, cores float64, res result) error {
	warmup := cmp.Or(s.Warmup, sized(s.runner, 3*time.Second, 0))
	length := cmp.Or(s.For, sized(s.runner, 4*time.Second, time.Second))
	l, err := s.warmFleet(ctx, separateClients)
	if err != nil {
		return err
	}
	leader, followers, err := s.nodes.Leader(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(s.chooseProfiled(ctx, l), s.share(l, cores, asSmallMachine)); err != nil {
		return err
	}

	pids := map[figure]int{leaderCPU: leader.Pid(), followerCPU: followers[0].Pid(), callersCPU: l.Programs()[0].Pid()}
	var before, after result
	var meterErr error
	metered := make(chan struct{})
	go func() {
		defer close(metered)
		_ = surge.Pause(ctx, warmup)
		s.toggleProfiles()
		defer s.toggleProfiles()
		if before, meterErr = microsecondsOf(pids); meterErr == nil {
			_ = surge.Pause(ctx, length)
			after, meterErr = microsecondsOf(pids)
		}
	}()

	from := time.Now()
	res[waitingRate], err = l.Capacity(ctx, l.Clients(), warmup, length)
	<-metered
	if err := errors.Join(err, meterErr); err != nil {
		return err
	}

	for f := range pids {
		res[f] = (after[f] - before[f]) / (res[waitingRate] * length.Seconds())
	}
	_, err = s.finish(ctx, false)
	all := l.Between(from, time.Now())
	res[failedCalls] = float64(all.Failed)
	res[medianTime] = milliseconds(all.Median)
	res[p99Time] = milliseconds(all.P99)
	return err
}

// microsecondsOf returns the processor time that processes have used so far.
func microsecondsOf(pids map[figure]int) (result, error) {
	res := result{}
	for f, pid := range pids {
		used, err := host.TreeCPU([]int{pid})
		if err != nil {
			return nil, err
		}
		res[f] = float64(used.Microseconds())
	}
	return res, nil
}

// leaderHangs stops the leader's process under a light load, until the orders are prompt again.
func leaderHangs(ctx context.Context, s *stage, _ float64, res result) error {
	const rate = 30
	l, err := s.warmFleet(ctx, fleet{3, []string{"--claim-timeout", "0"}})
	if err != nil {
		return err
	}
	leader, _, err := s.nodes.Leader(ctx)
	if err != nil {
		return err
	}
	from := l.SetRate(rate)
	_ = surge.Pause(ctx, time.Second)
	if err := leader.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	res[recovery] = secondsToRecover(ctx, l, time.Now())
	if err := errors.Join(s.drain(ctx), leader.Signal(syscall.SIGCONT)); err != nil {
		return err
	}
	all := l.Between(from, time.Now())
	res[longestCall] = milliseconds(all.Longest)
	res[failedCalls] = float64(all.Failed)
	_, err = s.audit(ctx)
	return err
}

// besideHurried measures the calls of one Go client on a distant cluster: alone, and while five
// more calls a second have a deadline that they cannot meet.
func besideHurried(ctx context.Context, s *stage, _ float64, res result) error {
	rate := sized(s.runner, 200.0, tinyRate)
	length := cmp.Or(s.For, sized(s.runner, 6*time.Second, time.Second))
	if err := s.moveCallersAway(ctx); err != nil {
		return err
	}

	var spans []surge.Figures
	for _, flags := range [][]string{{}, {"--hurried-every", "200ms"}} {
		l, err := s.startFleet(ctx, fleet{1, append(flags, "--claim-timeout", "0")}, s.cluster)
		if err != nil {
			return err
		}
		if err := l.Connect(ctx); err != nil {
			return err
		}
		_, from, to := offer(ctx, l, rate, length)
		if err := l.Drain(ctx); err != nil {
			return err
		}
		spans = append(spans, l.Between(from, to))
	}

	alone, beside := spans[0], spans[1]
	res[medianAlone] = milliseconds(alone.Median)
	res[medianTime] = milliseconds(beside.Median)
	res[againstAlone] = res[medianTime] / res[medianAlone]
	res[failedCalls] = float64(alone.Failed + beside.Failed)
	_, err := s.audit(ctx)
	return err
}

// newcomers slows the cluster's entries, and keeps it busy with plain callers that wait. Then 300
// more connect within a second, and each places one order.
func newcomers(slow func(*stage, context.Context) error) func(context.Context, *stage, float64, result) error {
	const within, busyBefore = time.Second, 2 * time.Second
	return func(ctx context.Context, s *stage, _ float64, res result) error {
		if err := slow(s, ctx); err != nil {
			return err
		}

		busy, err := s.startFleet(ctx, plainServices, s.cluster)
		if err != nil {
			return err
		}
		late, err := s.startFleet(ctx, fleet{300, plainServices.flags}, s.cluster)
		if err != nil {
			return err
		}
		if err := errors.Join(busy.Connect(ctx), s.chooseProfiled(ctx, busy)); err != nil {
			return err
		}

		working, stop := context.WithCancel(ctx)
		defer stop()
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			_, _ = busy.Capacity(working, sized(s.runner, 256, 4), 0, time.Hour) // it ends with working
		}()
		_ = surge.Pause(ctx, busyBefore)

		s.toggleProfiles()
		from := time.Now()
		err = errors.Join(late.CallEach(ctx, within), late.Drain(ctx))
		to := time.Now()
		s.toggleProfiles()
		stop()
		<-stopped
		if err != nil {
			return err
		}

		theirs := late.Between(from, to)
		res[medianTime] = milliseconds(theirs.Median)
		res[p99Time] = milliseconds(theirs.P99)
		res[failedCalls] = float64(theirs.Failed)
		res[busyRate] = busy.Between(from, to).Goodput
		_, err = s.finish(ctx, false)
		return err
	}
}

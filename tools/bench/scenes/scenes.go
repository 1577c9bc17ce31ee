package scenes

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/tools/bench/host"
)

// scene is a row of the table surge.
type scene struct {
	part, title string
	callers     string
	count       int     // of clients, gateways or processes
	cores       float64 // of each node
	play        play
}

// play puts a connected load through a scenario, until its orders may stop. It notes its figures in
// res, and returns the span whose orders count.
type play func(ctx context.Context, s *stage, l *surge.Load, res result) (from, to time.Time, err error)

var goScenes = []scene{
	{"kill-100", "leader killed under 100 clients", goClients, 100, 0.5, killLeader(700)},
	{"kill-1000", "leader killed under 1,000 clients", goClients, 1000, 0.5, killLeader(700)},
	{"kill-gateways", "leader killed under 10 gateways", gateways, 10, 0.5, killLeader(500)},
	{"twice", "twice the capacity, 8 clients", goClients, 8, 0.25, overload(2)},
	{"fivefold", "five times the capacity, 8 clients", goClients, 8, 0.125, overload(5)},
	{"crowd", "3,000 callers connect in 2 s", goClients, 3, 0.25, crowd},
}

func languageScenes() (scenes []scene) {
	for _, language := range []string{python, typeScript, java} {
		name := strings.ToLower(language)
		scenes = append(scenes,
			scene{name + "-twice", language + ": twice the capacity, one process", language, 1, 0.1, overload(2)},
			scene{name + "-many", language + ": twice the capacity, 16 processes", language, 16, 0.1, overload(2)},
			scene{name + "-kill", language + ": leader killed under 16 processes", language, 16, 0.5, killLeader(300)})
	}
	return scenes
}

const (
	jobs           = 4
	tinyRate       = 30               // orders a second, with --quick
	queuesFillIn   = 3 * time.Second  // the callers' claim timeout
	recoveryWithin = 15 * time.Second // or the table says that there was none
)

// playOnce runs a scenario on a new cluster.
func (r *runner) playOnce(ctx context.Context, b *build, sc scene) (result, error) {
	res := result{}
	return res, r.onStage(ctx, b, func(s *stage) error {
		l, err := s.connectedLoad(ctx, sc.callers, sized(r, sc.count, min(2, sc.count)), cmp.Or(r.Cores, sc.cores))
		if err != nil {
			return err
		}
		termBefore, err := s.term(ctx)
		if err != nil {
			return err
		}
		if sc.callers != gateways {
			if err := l.StartJobs(ctx, jobs); err != nil {
				return err
			}
		}

		from, to, err := sc.play(ctx, s, l, res)
		if err != nil {
			return err
		}
		if err := s.drain(ctx); err != nil {
			return err
		}

		if err := s.cluster.AwaitSettled(ctx); err != nil {
			return err
		}
		verdict, err := s.audit(ctx)
		if err != nil {
			return err
		}

		termAfter, err := s.term(ctx)
		res[elections] = termAfter - termBefore
		res[unsettledKeys] = float64(verdict.Unsettled)
		res[failedCalls] = float64(l.Between(from, to).Failed)
		for _, each := range s.loads {
			res[lateness] = max(res[lateness], milliseconds(each.Between(from, to).Late))
		}
		if sc.callers == gateways {
			delete(res, newConnections) // they would include those of the gateways' callers
		} else {
			res[leasesLost] = float64(verdict.LostLeases)
		}

		if res[failedCalls] > 0 {
			say("  the commonest error, %s", l.CommonestError())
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
func countConnections(l *surge.Load, res result) (note func() error) {
	before, errBefore := host.Connections()
	return func() error {
		after, err := host.Connections()
		res[newConnections] = (after - before) / float64(l.Clients())
		return cmp.Or(errBefore, err)
	}
}

// killLeader kills the leader under a steady rate. It stays away.
func killLeader(rate float64) play {
	return func(ctx context.Context, s *stage, l *surge.Load, res result) (from, to time.Time, err error) {
		from = l.SetRate(sized(s.runner, rate, tinyRate))
		_ = surge.Pause(ctx, sized(s.runner, 2*time.Second, time.Second))
		leader, _, err := s.nodes.Leader(ctx)
		if err != nil {
			return from, to, err
		}
		noteConnections := countConnections(l, res)
		killed := time.Now()
		leader.Kill()
		_ = surge.Pause(ctx, sized(s.runner, 6*time.Second, 0)) // a collapse may begin after the election
		res[recovery] = secondsToRecover(ctx, l, killed)
		to = l.SetRate(0)
		res[offered] = l.Between(from, to).Offered
		return from, to, noteConnections()
	}
}

// capacityOf returns the orders a second of 256 callers that wait.
func (r *runner) capacityOf(ctx context.Context, l *surge.Load) (float64, error) {
	return l.Capacity(ctx, sized(r, 256, 4), time.Second, sized(r, 3*time.Second, 2*time.Second))
}

// offer keeps up a rate, and returns the figures from after the callers' queues have filled.
// Failed and Late in them are not complete.
func offer(ctx context.Context, l *surge.Load, rate float64, length time.Duration) (f surge.Figures, from, to time.Time) {
	from = l.SetRate(rate).Add(min(queuesFillIn, length/2))
	_ = surge.Pause(ctx, length)
	to = time.Now()
	return l.Between(from, to), from, to
}

// overload offers a multiple of the capacity, and then a tenth of it.
func overload(times float64) play {
	return func(ctx context.Context, s *stage, l *surge.Load, res result) (from, to time.Time, err error) {
		reached, err := s.capacityOf(ctx, l)
		if err != nil {
			return from, to, err
		}
		noteConnections := countConnections(l, res)
		from = time.Now()
		during, _, _ := offer(ctx, l, times*reached, cmp.Or(s.For, sized(s.runner, 8*time.Second, 2*time.Second)))
		res[recovery] = secondsToRecover(ctx, l, l.SetRate(max(reached/10, 10)))
		to = l.SetRate(0)
		res[capacity] = reached
		res[offered] = during.Offered
		res[goodput] = during.Goodput / reached
		return from, to, noteConnections()
	}
}

// crowd lets new clients make one call each, beside the load's steady rate. The failed calls of
// the row are those of the load, which was connected before.
func crowd(ctx context.Context, s *stage, l *surge.Load, res result) (from, to time.Time, err error) {
	const rate, within = 50, 2 * time.Second
	newcomers, err := s.addLoad(ctx, goClients, sized(s.runner, 3000, 20))
	if err != nil {
		return from, to, err
	}
	from = l.SetRate(rate)
	_ = surge.Pause(ctx, time.Second)
	noteConnections := countConnections(newcomers, res)
	if err := newcomers.CallEach(ctx, within); err != nil {
		return from, to, err
	}
	arrived := time.Now()
	if err := newcomers.Drain(ctx); err != nil {
		return from, to, fmt.Errorf("the newcomers: %w", err)
	}
	res[recovery] = secondsToRecover(ctx, l, arrived)
	to = l.SetRate(0)
	res[offered] = l.Between(from, to).Offered
	theirs := newcomers.Between(from, to)
	say("  %d calls of the %d newcomers failed", theirs.Failed, theirs.Orders)
	return from, to, noteConnections()
}

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/onced/onced/client"
)

// turn is what callers that share a Go client got from a cluster.
type turn struct {
	operations int64
	took       time.Duration
	latencies  []time.Duration
	processor  float64 // seconds of all nodes
	last       metrics // of the first node
}

func (t turn) rate() float64 { return float64(t.operations) / t.took.Seconds() }
func (t turn) p99() float64  { return ms(quantile(t.latencies, 0.99)) }

// work is what a caller repeats.
type work func(context.Context, *client.Client) error

// call makes the call, and checks its result and how often its work ran.
func (o operation) call(ctx context.Context, c *client.Client, wantRuns int) error {
	runs := 0
	got, err := client.Do(ctx, c, client.Call{Key: o.key, Request: o.request}, func(context.Context, client.Attempt) (string, error) {
		runs++
		return o.result, nil
	})
	if err == nil && (runs != wantRuns || got.Value != o.result) {
		err = fmt.Errorf("key %s ran %d times and gave %q, want %d and %q", o.key, runs, got.Value, wantRuns, o.result)
	}
	return err
}

func newKeys(ctx context.Context, c *client.Client) error { return freshOperation(0).call(ctx, c, 1) }

// ending says whether a turn is over, by its length and the metrics of the first node.
type ending func(time.Duration, metrics) (bool, error)

func lasting(d time.Duration) ending {
	return func(took time.Duration, _ metrics) (bool, error) { return took >= d, nil }
}

// takeTurn saturates c. The turn begins when the first call has succeeded and warmup has
// passed. It fails if a call does.
func (c *cluster) takeTurn(ctx context.Context, do work, warmup time.Duration, over ending) (t turn, err error) {
	shared, err := client.New(client.WithEndpoints(c.urls()...))
	if err != nil {
		return t, err
	}
	defer shared.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var (
		callers         sync.WaitGroup
		counting, ended atomic.Bool
		done            atomic.Int64
		latencies       [clients][]time.Duration
	)
	answered, first := context.WithCancel(ctx)
	defer first()
	for i := range clients {
		callers.Go(func() {
			for n := 0; !ended.Load(); n++ {
				began, counted := time.Now(), counting.Load()
				if err := do(ctx, shared); err != nil {
					fail(err)
					return
				}
				if done.Add(1); counted {
					latencies[i] = append(latencies[i], time.Since(began))
				} else if n == 0 {
					first()
				}
			}
		})
	}
	<-answered.Done()
	if err = pause(ctx, warmup); err == nil {
		counting.Store(true)
		t, err = c.watch(ctx, &done, over)
	}
	ended.Store(true)
	callers.Wait()
	t.latencies = slices.Concat(latencies[:]...)
	if ctx.Err() != nil {
		return t, context.Cause(ctx)
	}
	return t, err
}

// watch counts operations until the turn is over.
func (c *cluster) watch(ctx context.Context, done *atomic.Int64, over ending) (t turn, err error) {
	used, err := c.processor(ctx)
	began, before := time.Now(), done.Load()
	for ends := false; !ends && err == nil; {
		if err = pause(ctx, 250*time.Millisecond); err == nil {
			t.last, err = scrape(ctx, c.nodes[0].url)
		}
		if t.took, t.operations = time.Since(began), done.Load()-before; err == nil {
			ends, err = over(t.took, t.last)
		}
	}
	if err != nil {
		return t, err
	}
	if t.operations == 0 {
		return t, errNothing
	}
	t.processor, err = c.processor(ctx)
	t.processor -= used
	return t, err
}

func (c *cluster) processor(ctx context.Context) (seconds float64, err error) {
	for _, n := range c.nodes {
		m, err := scrape(ctx, n.url)
		if err != nil {
			return 0, err
		}
		seconds += m["process_cpu_seconds_total"]
	}
	return seconds, nil
}

// youngTurn measures a new cluster of as many nodes as old has. Those are stopped meanwhile,
// so they can neither disturb it nor catch up with their sweeps and compactions.
func (r *runner) youngTurn(ctx context.Context, old *cluster, length time.Duration) (turn, error) {
	if err := old.signal(syscall.SIGSTOP); err != nil {
		return turn{}, err
	}
	t, err := r.young(ctx, len(old.nodes), length)
	return t, errors.Join(err, old.signal(syscall.SIGCONT))
}

func (r *runner) young(ctx context.Context, nodes int, length time.Duration) (turn, error) {
	c, err := r.newCluster(ctx, nodes)
	if err != nil {
		return turn{}, err
	}
	t, err := c.takeTurn(ctx, newKeys, r.warmup, lasting(length))
	return t, errors.Join(err, r.drop(c))
}

func (c *cluster) signal(s syscall.Signal) (err error) {
	for _, n := range c.nodes {
		err = errors.Join(err, n.Signal(s))
	}
	return err
}

// rounds has the turns of an old cluster, and of a young one before each.
type rounds struct{ old, young []turn }

func (k *rounds) add(r *runner, old, young turn) {
	k.old, k.young = append(k.old, old), append(k.young, young)
	r.say("%.0f a second with p99 %.1f ms for %.1f s; young: %.0f with %.1f ms", old.rate(), old.p99(), old.took.Seconds(), young.rate(), young.p99())
}

func (k *rounds) ratios() (all []float64) {
	for i, old := range k.old {
		all = append(all, old.rate()/k.young[i].rate())
	}
	return all
}

func medianOf(turns []turn, figure func(turn) float64) float64 {
	var all []float64
	for _, t := range turns {
		all = append(all, figure(t))
	}
	return median(all)
}

func together(turns []turn) (all turn) {
	for _, t := range turns {
		all.operations, all.took, all.processor = all.operations+t.operations, all.took+t.took, all.processor+t.processor
	}
	return all
}

// report adds the figures of both clusters to a table.
func (k *rounds) report(to *table) {
	old, young, ratios := together(k.old), together(k.young), k.ratios()
	each := func(t turn) float64 { return 1e6 * t.processor / float64(t.operations) }
	to.add("guarded operations", medianOf(k.old, turn.rate), perSecond, "young: "+number(medianOf(k.young, turn.rate), perSecond))
	to.add("against a young cluster", median(ratios), times, fmt.Sprintf("rounds: %.2f to %.2f", slices.Min(ratios), slices.Max(ratios)))
	to.add("the same over all rounds", old.rate()/young.rate(), times, "compactions come in bursts, which a median may miss")
	to.add("p99", medianOf(k.old, turn.p99), milliseconds, "young: "+number(medianOf(k.young, turn.p99), milliseconds))
	to.add("processor time of an operation", each(old), microseconds, "of all nodes; young: "+number(each(young), microseconds))
}

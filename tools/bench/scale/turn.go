package scale

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/tools/bench/table"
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
func (t turn) p99() float64  { return ms(table.Quantile(t.latencies, 0.99)) }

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
	var measured span
	k, err := c.beside(ctx, bench.Load{Clients: clients}, do, func(ctx context.Context) (err error) {
		if err := pause(ctx, warmup); err != nil {
			return err
		}
		t, measured, err = c.watch(ctx, over)
		return err
	})
	if err := errors.Join(err, k.firstFailure()); err != nil {
		return t, err
	}
	err = t.count(k, measured)
	return t, err
}

// beside lets callers that share a Go client repeat their work while meanwhile runs. That begins
// when the first call has succeeded.
func (c *cluster) beside(ctx context.Context, load bench.Load, do work, meanwhile func(context.Context) error, options ...client.Option) (*calls, error) {
	options = append(options, client.WithEndpoints(c.urls()...))
	if c.token != "" {
		options = append(options, client.WithCAFile(c.CAFile), client.WithToken(c.token))
	}
	shared, err := client.New(options...)
	if err != nil {
		return &calls{}, err
	}
	defer shared.Close()
	if err := do(ctx, shared); err != nil {
		return &calls{}, err
	}
	load.Start = always(func(ctx context.Context) (int, error) { return 1, do(ctx, shared) })
	return during(ctx, load, meanwhile)
}

// count adds the calls that ended in the measured time.
func (t *turn) count(k *calls, measured span) error {
	for _, call := range k.all {
		ended := call.began.Add(call.took)
		if ended.After(measured.from) && ended.Before(measured.to) {
			t.operations++
			t.latencies = append(t.latencies, call.took)
		}
	}
	if t.operations == 0 {
		return errNothing
	}
	return nil
}

// watch waits until the turn is over, and returns what the nodes say of it, and its time.
func (c *cluster) watch(ctx context.Context, over ending) (t turn, measured span, err error) {
	used, err := c.processor(ctx)
	measured.from = time.Now()
	for ends := false; !ends && err == nil; {
		err = pause(ctx, 250*time.Millisecond)
		if err == nil {
			t.last, err = c.scrape(ctx, c.Members[0])
		}
		measured.to = time.Now()
		t.took = measured.to.Sub(measured.from)
		if err == nil {
			ends, err = over(t.took, t.last)
		}
	}
	if err != nil {
		return t, measured, err
	}
	t.processor, err = c.processor(ctx)
	t.processor -= used
	return t, measured, err
}

func (c *cluster) processor(ctx context.Context) (seconds float64, err error) {
	for _, n := range c.Members {
		m, err := c.scrape(ctx, n)
		if err != nil {
			return 0, err
		}
		seconds += m.sum("process_cpu_seconds_total")
	}
	return seconds, nil
}

// youngTurn measures a new cluster of as many nodes as old has. Those are stopped meanwhile,
// so they can neither disturb it nor catch up with their sweeps and compactions.
func (r *runner) youngTurn(ctx context.Context, old *cluster, length time.Duration) (turn, error) {
	if err := old.signal(syscall.SIGSTOP); err != nil {
		return turn{}, err
	}
	t, err := r.young(ctx, len(old.Members), length)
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
	for _, n := range c.Members {
		err = errors.Join(err, n.Signal(s))
	}
	return err
}

// rounds has the turns of an old cluster, and of an empty one before each.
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
	return table.Median(all)
}

func together(turns []turn) (all turn) {
	for _, t := range turns {
		all.operations, all.took, all.processor = all.operations+t.operations, all.took+t.took, all.processor+t.processor
	}
	return all
}

// report adds the figures of both clusters to a table.
func (k *rounds) report(to *figures) {
	old, young, ratios := together(k.old), together(k.young), k.ratios()
	each := func(t turn) float64 { return 1e6 * t.processor / float64(t.operations) }
	to.add("guarded operations", medianOf(k.old, turn.rate), perSecond, "young: "+number(medianOf(k.young, turn.rate), perSecond))
	to.add("against a young cluster", table.Median(ratios), times, "rounds: "+table.Range(ratios))
	to.add("the same over all rounds", old.rate()/young.rate(), times, "compactions come in bursts, which a median may miss")
	to.add("p99", medianOf(k.old, turn.p99), milliseconds, "young: "+number(medianOf(k.young, turn.p99), milliseconds))
	to.add("processor time of an operation", each(old), microseconds, "of all nodes; young: "+number(each(young), microseconds))
}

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

// turnResult is what callers that share a Go client got from a cluster.
type turnResult struct {
	operations int64
	took       time.Duration
	latencies  []time.Duration
	cpuSeconds float64 // seconds of all nodes
	last       metrics // of the first node
}

func (t turnResult) rate() float64 { return float64(t.operations) / t.took.Seconds() }
func (t turnResult) p99() float64  { return ms(table.Quantile(t.latencies, 0.99)) }

// callerWork is what a caller repeats.
type callerWork func(context.Context, *client.Client) error

// call makes the call, and checks its result and how often its work ran.
func (o operation) call(ctx context.Context, c *client.Client, wantRuns int) error {
	runs := 0
	call := client.Call{Key: o.key, Request: o.request}
	got, err := client.Do(ctx, c, call, func(context.Context, client.Attempt) (string, error) {
		runs++
		return o.result, nil
	})
	if err == nil && (runs != wantRuns || got.Value != o.result) {
		err = fmt.Errorf("key %s ran %d times and gave %q, want %d and %q", o.key, runs, got.Value, wantRuns, o.result)
	}
	return err
}

func callNewKey(ctx context.Context, c *client.Client) error {
	return freshOperation(0).call(ctx, c, 1)
}

// endCondition says whether a turn is over, by its length and the metrics of the first node.
type endCondition func(time.Duration, metrics) (bool, error)

func endAfter(d time.Duration) endCondition {
	return func(took time.Duration, _ metrics) (bool, error) { return took >= d, nil }
}

// measureTurn saturates c. The turn begins when the first call has succeeded and warmup has
// passed. It fails if a call does.
func (c *cluster) measureTurn(
	ctx context.Context, do callerWork, warmup time.Duration, over endCondition,
) (t turnResult, err error) {
	var measured timeSpan
	calls, err := c.runUnderLoad(ctx, bench.Load{Clients: saturatingClients}, do, func(ctx context.Context) (err error) {
		if err := pause(ctx, warmup); err != nil {
			return err
		}
		t, measured, err = c.awaitTurnEnd(ctx, over)
		return err
	})
	if err := errors.Join(err, calls.firstFailure()); err != nil {
		return t, err
	}
	err = t.addCalls(calls, measured)
	return t, err
}

// runUnderLoad lets callers that share a Go client repeat their work while meanwhile runs. That begins
// when the first call has succeeded.
func (c *cluster) runUnderLoad(
	ctx context.Context, load bench.Load, do callerWork, meanwhile func(context.Context) error,
	options ...client.Option,
) (*callLog, error) {
	options = append([]client.Option{client.WithEndpoints(c.urls()...), client.WithNamespace(client.DefaultNamespace)}, options...)
	if c.token != "" {
		options = append(options, client.WithCAFile(c.CAFile), client.WithToken(c.token))
	}
	shared, err := client.New(options...)
	if err != nil {
		return &callLog{}, err
	}
	defer shared.Close()
	if err := do(ctx, shared); err != nil {
		return &callLog{}, err
	}
	load.Start = sameOpForAll(func(ctx context.Context) (int, error) { return 1, do(ctx, shared) })
	return runLoadDuring(ctx, load, meanwhile)
}

// addCalls adds the calls that ended in the measured time.
func (t *turnResult) addCalls(calls *callLog, measured timeSpan) error {
	for _, call := range calls.all {
		ended := call.began.Add(call.took)
		if ended.After(measured.from) && ended.Before(measured.to) {
			t.operations++
			t.latencies = append(t.latencies, call.took)
		}
	}
	if t.operations == 0 {
		return errNoOperations
	}
	return nil
}

// awaitTurnEnd waits until the turn is over, and returns what the nodes say of it, and its time.
func (c *cluster) awaitTurnEnd(ctx context.Context, over endCondition) (t turnResult, measured timeSpan, err error) {
	used, err := c.cpuSeconds(ctx)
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
	t.cpuSeconds, err = c.cpuSeconds(ctx)
	t.cpuSeconds -= used
	return t, measured, err
}

func (c *cluster) cpuSeconds(ctx context.Context) (seconds float64, err error) {
	for _, n := range c.Members {
		m, err := c.scrape(ctx, n)
		if err != nil {
			return 0, err
		}
		seconds += m.sum("process_cpu_seconds_total")
	}
	return seconds, nil
}

// pauseAndMeasureEmpty measures a new cluster of as many nodes as old has. Those are stopped meanwhile,
// so they can neither disturb it nor catch up with their sweeps and compactions.
func (r *runner) pauseAndMeasureEmpty(ctx context.Context, old *cluster, length time.Duration) (turnResult, error) {
	if err := old.signal(syscall.SIGSTOP); err != nil {
		return turnResult{}, err
	}
	t, err := r.measureEmptyCluster(ctx, len(old.Members), length)
	return t, errors.Join(err, old.signal(syscall.SIGCONT))
}

func (r *runner) measureEmptyCluster(ctx context.Context, nodes int, length time.Duration) (turnResult, error) {
	c, err := r.startCluster(ctx, nodes)
	if err != nil {
		return turnResult{}, err
	}
	t, err := c.measureTurn(ctx, callNewKey, r.warmup, endAfter(length))
	return t, errors.Join(err, r.removeCluster(c))
}

func (c *cluster) signal(s syscall.Signal) (err error) {
	for _, n := range c.Members {
		err = errors.Join(err, n.Signal(s))
	}
	return err
}

// pairedTurns has the turns of an old cluster, and of an empty one before each.
type pairedTurns struct{ old, empty []turnResult }

func (pairs *pairedTurns) add(r *runner, old, empty turnResult) {
	pairs.old, pairs.empty = append(pairs.old, old), append(pairs.empty, empty)
	r.logf("%.0f a second with p99 %.1f ms for %.1f s; young: %.0f with %.1f ms",
		old.rate(), old.p99(), old.took.Seconds(), empty.rate(), empty.p99())
}

func (pairs *pairedTurns) ratios() (all []float64) {
	for i, old := range pairs.old {
		all = append(all, old.rate()/pairs.empty[i].rate())
	}
	return all
}

func medianOf(turns []turnResult, figure func(turnResult) float64) float64 {
	var all []float64
	for _, t := range turns {
		all = append(all, figure(t))
	}
	return table.Median(all)
}

func sumTurns(turns []turnResult) (all turnResult) {
	for _, t := range turns {
		all.operations, all.took, all.cpuSeconds = all.operations+t.operations, all.took+t.took, all.cpuSeconds+t.cpuSeconds
	}
	return all
}

// report adds the figures of both clusters to a table.
func (pairs *pairedTurns) report(to *figures) {
	old, empty, ratios := sumTurns(pairs.old), sumTurns(pairs.empty), pairs.ratios()
	each := func(t turnResult) float64 { return 1e6 * t.cpuSeconds / float64(t.operations) }
	to.add("guarded operations", medianOf(pairs.old, turnResult.rate), perSecond,
		"young: "+withUnit(medianOf(pairs.empty, turnResult.rate), perSecond))
	to.add("against a young cluster", table.Median(ratios), times, "rounds: "+table.Range(ratios))
	to.add("the same over all rounds", old.rate()/empty.rate(), times,
		"compactions come in bursts, which a median may miss")
	to.add("p99", medianOf(pairs.old, turnResult.p99), milliseconds,
		"young: "+withUnit(medianOf(pairs.empty, turnResult.p99), milliseconds))
	to.add("processor time of an operation", each(old), microseconds,
		"of all nodes; young: "+withUnit(each(empty), microseconds))
}

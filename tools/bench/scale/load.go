package scale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/bench"
)

const (
	fillErrors = 50  // allowed while filling, because an election must not end a long run
	fillers    = 8   // clients that fill
	fillBatch  = 500 // records in a batch: all of them fit into a leader's queue of 4,096 commands
	besideRate = 200 // operations per second of a background load

	untilEnded = 24 * time.Hour // the length of a load that ends with its context
)

// fill commits n records in a namespace, with batches at the leader.
func (r *runner) fill(ctx context.Context, c *cluster, namespace string, n int) error {
	leader, _, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	begun := time.Now()
	err = r.saturate(ctx, c, func() error { return fillAt(ctx, leader.URL, namespace, n) })
	if err == nil {
		took := time.Since(begun)
		r.say("filled %s records in %.1f s, %.0f a second", sized(n), took.Seconds(), float64(n)/took.Seconds())
	}
	return err
}

func fillAt(ctx context.Context, url, namespace string, n int) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	start, err := (&bench.Onced{Endpoints: []string{url}, Namespace: namespace, Spread: bench.SpreadLeader, BatchSize: fillBatch}).Start("batch")
	if err != nil {
		return err
	}
	var taken, filled, failures atomic.Int64
	fill := func(client int) (bench.Op, error) {
		commit, err := start(client)
		return func(ctx context.Context) (int, error) {
			if taken.Add(fillBatch) >= int64(n+fillBatch) {
				taken.Add(-fillBatch) // this client may still have to replace a failed batch
				return 0, pause(ctx, 20*time.Millisecond)
			}
			done, err := commit(ctx)
			taken.Add(int64(done - fillBatch))
			switch {
			case filled.Add(int64(done)) >= int64(n):
				end(errFilled)
			case err != nil && failures.Add(1) > fillErrors:
				end(err)
			case err != nil:
				_ = pause(ctx, 200*time.Millisecond)
			}
			return done, err
		}, err
	}
	_, err = bench.Load{Clients: fillers, For: untilEnded, Start: fill}.Run(ctx, nil)
	if errors.Is(context.Cause(ctx), errFilled) {
		return nil
	}
	return cmp.Or(context.Cause(ctx), err)
}

var errFilled = errors.New("all records are committed")

// w1 measures guarded operations at the leader.
func (r *runner) w1(ctx context.Context, c *cluster) (*bench.Result, error) {
	leader, _, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return r.full(ctx, c, "lifecycle", &bench.Onced{Endpoints: []string{leader.URL}, Spread: bench.SpreadLeader}, r.plan.w1)
}

// w2 measures duplicates of committed keys, with clients spread over all nodes.
func (r *runner) w2(ctx context.Context, c *cluster) (*bench.Result, error) {
	o := &bench.Onced{Endpoints: c.urls(), Spread: bench.SpreadAny}
	if err := o.Prepare(ctx, 0); err != nil {
		return nil, err
	}
	return r.full(ctx, c, "replay", o, r.plan.w2)
}

func (r *runner) full(ctx context.Context, c *cluster, kind string, o *bench.Onced, length time.Duration) (res *bench.Result, err error) {
	start, err := o.Start(kind)
	if err != nil {
		return nil, err
	}
	err = r.saturate(ctx, c, func() error {
		res, err = bench.Load{Clients: clients, For: length, Warmup: r.warmup, Start: start}.Run(ctx, nil)
		return err
	})
	if err == nil && res.Operations == 0 {
		err = fmt.Errorf("%w: %v", errNothing, res.Errors)
	}
	if err == nil && len(res.Errors) > 0 {
		r.say("errors: %v", res.Errors)
	}
	return res, err
}

// call is one call of a load, with its start.
type call struct {
	began time.Time
	took  time.Duration
	err   error
}

// calls are the calls of a load. What happened at the same time is known only later.
type calls struct {
	mu  sync.Mutex
	all []call
}

// record returns start with operations whose calls are recorded.
func (k *calls) record(start func(int) (bench.Op, error)) func(int) (bench.Op, error) {
	return func(client int) (bench.Op, error) {
		op, err := start(client)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context) (int, error) {
			began := time.Now()
			n, err := op(ctx)
			took := time.Since(began)
			if ctx.Err() != nil {
				return n, err // the end of the load has cut it off
			}
			k.mu.Lock()
			k.all = append(k.all, call{began, took, err})
			k.mu.Unlock()
			return n, err
		}, nil
	}
}

// firstFailure returns an error if any call has failed.
func (k *calls) firstFailure() error {
	for _, c := range k.all {
		if c.err != nil {
			return fmt.Errorf("a call failed: %w", c.err)
		}
	}
	return nil
}

// span is a period of time.
type span struct{ from, to time.Time }

// split returns the latencies of the calls that overlap with one of the spans, those of
// the others, and the number of failed calls.
func (k *calls) split(spans []span) (during, beside []time.Duration, failed int) {
	for _, c := range k.all {
		if c.err != nil {
			failed++
			continue
		}
		in := false
		for _, s := range spans {
			in = in || c.began.Before(s.to) && c.began.Add(c.took).After(s.from)
		}
		if in {
			during = append(during, c.took)
		} else {
			beside = append(beside, c.took)
		}
	}
	return during, beside, failed
}

// beside runs a low, steady load of guarded operations on all nodes, in the default
// namespace, while do runs.
func (r *runner) beside(ctx context.Context, c *cluster, do func(ctx context.Context) error) (*calls, error) {
	start, err := (&bench.Onced{Endpoints: c.urls(), Spread: bench.SpreadAny}).Start("lifecycle")
	if err != nil {
		return nil, err
	}
	return during(ctx, bench.Load{Clients: clients, Rate: besideRate, Start: start}, do)
}

// during runs a load for as long as do runs, and returns its calls.
func during(ctx context.Context, load bench.Load, do func(context.Context) error) (*calls, error) {
	k := &calls{}
	load.For, load.Start = untilEnded, k.record(load.Start)
	loadCtx, endLoad := context.WithCancel(ctx)
	var running sync.WaitGroup
	var notStarted error
	running.Go(func() {
		got, err := load.Run(loadCtx, nil)
		if got == nil {
			notStarted = err
		}
	})
	err := do(ctx)
	endLoad()
	running.Wait()
	return k, errors.Join(err, notStarted)
}

// always gives all clients the same operation.
func always(op bench.Op) func(int) (bench.Op, error) {
	return func(int) (bench.Op, error) { return op, nil }
}

// createNamespace creates a namespace. policy is JSON.
func createNamespace(ctx context.Context, c *cluster, name, policy string) error {
	_, err := ask(ctx, http.MethodPut, c.Members[0].URL+"/v1/namespaces/"+name, policy)
	return err
}

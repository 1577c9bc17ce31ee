package scale

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/onced/onced/internal/bench"
)

const untilEnded = 24 * time.Hour // the length of a load that ends with its context

// timedCall is one call of a load, with its start.
type timedCall struct {
	began time.Time
	took  time.Duration
	err   error
}

// callLog are the calls of a load. What happened at the same time is known only later.
type callLog struct {
	mu  sync.Mutex
	all []timedCall
}

// record returns start with operations whose calls are recorded.
func (calls *callLog) record(start func(int) (bench.Op, error)) func(int) (bench.Op, error) {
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
			calls.mu.Lock()
			calls.all = append(calls.all, timedCall{began, took, err})
			calls.mu.Unlock()
			return n, err
		}, nil
	}
}

// firstFailure returns an error if any call has failed.
func (calls *callLog) firstFailure() error {
	for _, c := range calls.all {
		if c.err != nil {
			return fmt.Errorf("a call failed: %w", c.err)
		}
	}
	return nil
}

// timeSpan is a period of time.
type timeSpan struct{ from, to time.Time }

// splitLatencies returns the latencies of the calls that overlap with one of the spans, those of
// the others, and the number of failed calls.
func (calls *callLog) splitLatencies(spans []timeSpan) (during, beside []time.Duration, failed int) {
	for _, c := range calls.all {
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

// runLoadDuring runs a load for as long as do runs, and returns its calls.
func runLoadDuring(ctx context.Context, load bench.Load, do func(context.Context) error) (*callLog, error) {
	calls := &callLog{}
	load.For, load.Start = untilEnded, calls.record(load.Start)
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
	return calls, errors.Join(err, notStarted)
}

// sameOpForAll gives all clients the same operation.
func sameOpForAll(op bench.Op) func(int) (bench.Op, error) {
	return func(int) (bench.Op, error) { return op, nil }
}

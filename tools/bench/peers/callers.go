package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/onced/onced/internal/bench"
)

// errWrong means that an operation got a wrong answer. It ends the run.
var errWrong = errors.New("a wrong answer")

// checked returns err, or errWrong if the call succeeded and its answer is not right.
func checked(err error, right bool) error {
	if err == nil && !right {
		return errWrong
	}
	return err
}

// count returns the result of a call that makes n operations.
func count(n int, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	return n, nil
}

// calls is a client of a system. Each function checks the answers that it gets.
type calls struct {
	guard  func(ctx context.Context, key string) error
	replay func(ctx context.Context, key string) error
	close  func()
}

// runCallers runs a job with goroutines as callers. They share one client, unless they
// are apart. Afterwards it reads back the last key that each of them wrote.
func runCallers(ctx context.Context, j job, apart bool, dial func() (calls, error)) (*bench.Result, error) {
	clients := make([]calls, j.callers)
	for i := range clients {
		if i > 0 && !apart {
			clients[i] = clients[0]
			continue
		}
		c, err := dial()
		if err != nil {
			return nil, err
		}
		defer c.close()
		clients[i] = c
	}
	written := make([][]string, j.callers)
	if j.work.replays() {
		err := inParallel(j.callers, func(i int) error {
			written[i] = freshKeys(replayedKeys)
			return forKeys(ctx, written[i], clients[i].guard)
		})
		if err != nil {
			return nil, fmt.Errorf("keys to replay: %w", err)
		}
	}
	start := func(i int) (bench.Op, error) { return clients[i].operation(j.work, &written[i]), nil }
	// The warm-up ends before the measurement begins. Calls that reached from one into the
	// other would take time without being counted, most of all for the slowest system.
	var got *bench.Result
	failed := map[string]int64{}
	for _, length := range []time.Duration{max(j.warmup, time.Nanosecond), j.measured} {
		var err error
		if got, err = (bench.Load{Clients: j.callers, For: length, Start: start}).Run(ctx, nil); err != nil {
			return nil, err
		}
		if err := j.mark(); err != nil {
			return nil, err
		}
		for code, n := range got.Errors {
			failed[code] += n
		}
	}
	got.Errors = failed
	if n := failed[errWrong.Error()]; n > 0 {
		return nil, fmt.Errorf("%w to %d calls", errWrong, n)
	}
	if err := inParallel(j.callers, func(i int) error { return forKeys(ctx, written[i], clients[i].replay) }); err != nil {
		return nil, fmt.Errorf("reading back: %w", err)
	}
	return got, nil
}

// operation returns what one caller repeats. written has the keys to replay, or gets a key
// of the last successful call.
func (c calls) operation(w work, written *[]string) bench.Op {
	n := 0
	return func(ctx context.Context) (int, error) {
		if w.replays() {
			n++
			return count(1, c.replay(ctx, (*written)[n%len(*written)]))
		}
		key := freshKey()
		err := c.guard(ctx, key)
		if err == nil {
			*written = append((*written)[:0], key)
		}
		return count(1, err)
	}
}

func forKeys(ctx context.Context, keys []string, call func(context.Context, string) error) error {
	for _, key := range keys {
		if err := call(ctx, key); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

func inParallel(n int, do func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = do(i) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

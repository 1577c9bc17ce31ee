package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"
)

// errWrongResponse means that an operation got a wrong response. It ends the run.
var errWrongResponse = errors.New("a wrong answer")

// checkResponse returns err, or errWrongResponse if the call succeeded and its response is not right.
func checkResponse(err error, right bool) error {
	if err == nil && !right {
		return errWrongResponse
	}
	return err
}

// systemClient is a client of a system. Each function checks the responses that it gets.
type systemClient struct {
	guard  func(ctx context.Context, key string) error
	replay func(ctx context.Context, key string) error
	close  func()
}

// noWork is the work of callers that measure only the calls around it.
func noWork() {}

// lateCallTimeout is how long a call may still take after its turn has ended.
const lateCallTimeout = 10 * time.Second

// goroutineCallers are callers in this process.
type goroutineCallers struct {
	work    workload
	each    []*goroutineCaller
	clients []systemClient
	// checkEffects may compare the calls with their effects at the end. It may be nil.
	checkEffects func(anyCallFailed bool) error
	anyFailed    bool
}

type goroutineCaller struct {
	client  systemClient
	written []string // the keys to replay, or that of its last successful call
	replays int

	// Of the last turn.
	latenciesMs []float64
	err         error
}

// connectGoroutines returns callers that share one client, or with clientEach have one each.
func connectGoroutines(
	ctx context.Context, j callerJob, clientEach bool, dial func() (systemClient, error),
) (*goroutineCallers, error) {
	g := &goroutineCallers{work: j.work}
	for i := range j.callers {
		if i == 0 || clientEach {
			client, err := dial()
			if err != nil {
				g.disconnect()
				return nil, err
			}
			g.clients = append(g.clients, client)
		}
		g.each = append(g.each, &goroutineCaller{client: g.clients[len(g.clients)-1]})
	}

	if !j.work.replays() {
		return g, nil
	}

	err := g.inParallel(func(c *goroutineCaller) error {
		c.written = freshKeys(replayedKeys)
		return callForEachKey(ctx, c.written, c.client.guard)
	})
	if err != nil {
		g.disconnect()
		return nil, fmt.Errorf("keys to replay: %w", err)
	}
	return g, nil
}

func (g *goroutineCallers) callFor(ctx context.Context, length time.Duration) (callStats, error) {
	calls, cancel := context.WithCancel(ctx) // a deadline would change what some clients do
	defer cancel()
	defer time.AfterFunc(length+lateCallTimeout, cancel).Stop()
	began, cpu := time.Now(), ownCPU()
	_ = g.inParallel(func(c *goroutineCaller) error {
		c.callUntil(calls, g.work, began.Add(length))
		return nil
	})
	t := callStats{Seconds: time.Since(began).Seconds(), CPUSeconds: (ownCPU() - cpu).Seconds()}
	for _, c := range g.each {
		if errors.Is(c.err, errWrongResponse) {
			return t, c.err
		}
		if c.err != nil {
			g.anyFailed = true
			t.countErrors(c.err.Error(), 1)
		}
		t.LatenciesMs = append(t.LatenciesMs, c.latenciesMs...)
	}
	return t, ctx.Err()
}

// callUntil makes one call after the other. A failed call ends the caller's turn.
func (c *goroutineCaller) callUntil(ctx context.Context, w workload, end time.Time) {
	c.latenciesMs, c.err = c.latenciesMs[:0], nil
	for began := time.Now(); began.Before(end); began = time.Now() {
		if c.err = c.call(ctx, w); c.err != nil {
			return
		}
		c.latenciesMs = append(c.latenciesMs, time.Since(began).Seconds()*1000)
	}
}

func (c *goroutineCaller) call(ctx context.Context, w workload) error {
	if w.replays() {
		c.replays++
		return c.client.replay(ctx, c.written[c.replays%len(c.written)])
	}
	key := freshKey()
	err := c.client.guard(ctx, key)
	if err == nil {
		c.written = append(c.written[:0], key)
	}
	return err
}

// verify reads back the last key that each caller has written.
func (g *goroutineCallers) verify(ctx context.Context) error {
	readBack := func(c *goroutineCaller) error { return callForEachKey(ctx, c.written, c.client.replay) }
	if err := g.inParallel(readBack); err != nil {
		return fmt.Errorf("reading back: %w", err)
	}
	if g.checkEffects == nil {
		return nil
	}
	return g.checkEffects(g.anyFailed)
}

func (g *goroutineCallers) disconnect() {
	for _, client := range g.clients {
		client.close()
	}
}

func (g *goroutineCallers) inParallel(do func(*goroutineCaller) error) error {
	errs := make([]error, len(g.each))
	var wg sync.WaitGroup
	for i, c := range g.each {
		wg.Go(func() { errs[i] = do(c) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

func callForEachKey(ctx context.Context, keys []string, call func(context.Context, string) error) error {
	for _, key := range keys {
		if err := call(ctx, key); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

// ownCPU returns the processor time of this process.
func ownCPU() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

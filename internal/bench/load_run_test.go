package bench

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// sleepingWorkload returns an Op that sleeps for took(call). call counts the calls of all
// clients, from 0.
func sleepingWorkload(took func(call int) time.Duration) func(int) (Op, error) {
	var calls atomic.Int64
	return func(int) (Op, error) {
		return func(context.Context) (int, error) {
			time.Sleep(took(int(calls.Add(1) - 1)))
			return 1, nil
		}, nil
	}
}

func assertInRange(t *testing.T, what string, got, least, most float64) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s is %v, want %v to %v", what, got, least, most)
	}
}

// If a server hangs for a second, all calls that should have been sent in that
// second must show it, not only the one that was sent.
func TestOpenLoopMeasuresLatencyFromWhenACallWasDue(t *testing.T) {
	t.Parallel()
	hangs := func(call int) time.Duration {
		if call == 300 {
			return time.Second
		}
		return time.Millisecond
	}

	synctest.Test(t, func(t *testing.T) {
		l := Load{Clients: 1, Rate: 100, For: 10 * time.Second, Start: sleepingWorkload(hangs)}
		r, err := l.Run(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if r.Operations != 1000 || len(r.Errors) != 0 {
			t.Errorf("open loop with a call that hangs: result %+v, want 1000 operations and no errors", r)
		}
		assertInRange(t, "p50", r.LatencyMs.P50, 0.9, 1.1)
		assertInRange(t, "p99", r.LatencyMs.P99, 850, 1000) // 111 calls waited
		assertInRange(t, "max", r.LatencyMs.Max, 995, 1005)
		assertInRange(t, "ops/s", r.OpsPerSecond, 99, 101)
	})

	synctest.Test(t, func(t *testing.T) {
		l := Load{Clients: 1, For: 10 * time.Second, Start: sleepingWorkload(hangs)}
		r, err := l.Run(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		// In a closed loop, one call of 9000 is affected.
		assertInRange(t, "p99.9", r.LatencyMs.P999, 0.9, 1.1)
		assertInRange(t, "max", r.LatencyMs.Max, 995, 1005)
		assertInRange(t, "operations", float64(r.Operations), 8995, 9005)
	})
}

// If another client is free, it makes the call, and the call does not wait for the
// client that hangs.
func TestOpenLoopUsesFreeClients(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := Load{Clients: 2, Rate: 100, For: 10 * time.Second, Start: sleepingWorkload(func(call int) time.Duration {
			if call == 300 {
				return time.Second
			}
			return time.Millisecond
		})}
		r, err := l.Run(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if r.Operations != 1000 {
			t.Errorf("open loop with a free second client: result %+v, want 1000 operations", r)
		}
		assertInRange(t, "p99", r.LatencyMs.P99, 0.9, 1.1)
	})
}

func TestOpenLoopReportsWhatItCouldNotSend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := Load{
			Clients: 1, Rate: 100, Warmup: time.Second, For: 10 * time.Second,
			Start: sleepingWorkload(func(int) time.Duration { return time.Second }),
		}
		r, err := l.Run(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if sent := r.Operations; sent > 11 || r.Errors[notSentCode] != 1000-sent {
			t.Errorf("overloaded open loop: result %+v, want at most 11 operations, and the rest of 1000 as not sent",
				r)
		}
	})
}

// The warm-up does not count. Calls that are under way at the end do.
func TestRunExcludesWarmupAndCountsCallsInFlightAtTheEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		l := Load{Clients: 1, Warmup: 5 * time.Second, For: 2 * time.Second, Start: func(int) (Op, error) {
			return func(context.Context) (int, error) {
				if time.Since(begin) < 5*time.Second {
					time.Sleep(500 * time.Millisecond)
					return 0, errors.New("cold")
				}
				time.Sleep(3 * time.Second)
				return 7, nil
			}, nil
		}}
		var seen []Progress
		r, err := l.Run(t.Context(), func(p Progress) { seen = append(seen, p) })
		if err != nil {
			t.Fatal(err)
		}
		if r.Operations != 7 || len(r.Errors) != 0 || r.Seconds != 3 || r.LatencyMs.Max < 2990 {
			t.Errorf("result %+v, want only the call after the warm-up: 7 operations in 3 s, and no errors", r)
		}
		assertInRange(t, "ops/s", r.OpsPerSecond, 2.3, 2.4)
		if len(seen) < 30 || !seen[0].Warmup || seen[len(seen)-1].Warmup || seen[0].Total != 7*time.Second {
			t.Errorf("the progress reports are %+v, want at least 30 that begin in the warm-up, with a total of 7s",
				seen)
		}
	})
}

// A call that does not end is cancelled after the grace time.
func TestHungCallIsCancelledAfterTheGracePeriod(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := Load{Clients: 3, For: time.Second, Start: func(int) (Op, error) {
			return func(ctx context.Context) (int, error) {
				<-ctx.Done()
				return 0, ctx.Err()
			}, nil
		}}
		begin := time.Now()
		r, err := l.Run(t.Context(), nil)
		if err != nil || r.Errors[codeTimeout] != 3 || time.Since(begin) != time.Second+Grace {
			t.Errorf("Run with calls that hang = %+v, %v after %v; want 3 timeouts after %v",
				r, err, time.Since(begin), time.Second+Grace)
		}
	})
}

func TestCancelledRunReturnsAPartialResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		l := Load{
			Clients: 4, Rate: 100, Warmup: time.Second, For: time.Hour,
			Start: sleepingWorkload(func(int) time.Duration { return time.Millisecond }),
		}
		r, err := l.Run(ctx, nil)
		if !errors.Is(err, context.DeadlineExceeded) || r == nil {
			t.Fatalf("Run whose context ends = %v, %v; want a result and context.DeadlineExceeded", r, err)
		}
		assertInRange(t, "operations", float64(r.Operations), 195, 201)
		assertInRange(t, "seconds", r.Seconds, 1.9, 2.1)
		assertInRange(t, "not sent", float64(r.Errors[notSentCode]), 0, 4)
	})
}

func TestRunFailsOnAnInvalidLoadOrAClientStartError(t *testing.T) {
	t.Parallel()
	cause := errors.New("no route")
	start := func(client int) (Op, error) {
		if client == 2 {
			return nil, cause
		}
		return func(context.Context) (int, error) { return 1, nil }, nil
	}
	if r, err := (Load{Clients: 3, For: time.Second, Start: start}).Run(t.Context(), nil); !errors.Is(err, cause) || r != nil {
		t.Errorf("Run with a client that cannot start = %v, %v; want no result and the client's error", r, err)
	}
	for _, l := range []Load{
		{For: time.Second, Start: start},
		{Clients: 1, Start: start},
		{Clients: 1, For: time.Second},
		{Clients: 1, For: time.Second, Rate: -1, Start: start},
	} {
		if _, err := l.Run(t.Context(), nil); err == nil {
			t.Errorf("Run accepted the invalid load %+v", l)
		}
	}
}

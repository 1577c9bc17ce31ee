package apicall

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A claim holds the only connection for claimDuration, so an endpoint decides 100 a second.
const (
	claimDuration = 10 * time.Millisecond
	claimTimeout  = 3 * time.Second
)

// simulatedClaimMeetsDeadline reports whether a claim is decided before its deadline.
func simulatedClaimMeetsDeadline(e *endpoint) bool {
	ctx, cancel := context.WithTimeout(context.Background(), claimTimeout)
	defer cancel()
	if _, err := e.acquireConnectionSlot(ctx, &Request{Claims: true}, 1, claimTimeout); err != nil {
		return false
	}
	defer e.slots[kindClaim].release()
	time.Sleep(claimDuration)
	return ctx.Err() == nil
}

// Workers call again when they have their result. Served in order, each waits for a third of its timeout.
func TestClaimOrder_NoWorkerStarves(t *testing.T) {
	const workers = 100
	for _, stall := range []time.Duration{0, 2 * claimTimeout} {
		synctest.Test(t, func(t *testing.T) {
			e := &endpoint{}
			e.slots[kindClaim].taken = 1
			time.AfterFunc(stall, e.slots[kindClaim].release)
			recovered := time.Now().Add(stall)

			var all sync.WaitGroup
			var failed atomic.Int64
			for range workers {
				all.Go(func() {
					for began := time.Now(); began.Sub(recovered) < 10*claimTimeout; began = time.Now() {
						if !simulatedClaimMeetsDeadline(e) && began.After(recovered) {
							failed.Add(1)
						}
					}
				})
				time.Sleep(claimTimeout / workers)
			}
			all.Wait()

			if n := failed.Load(); n > 0 {
				t.Errorf("%d claims failed that began after a stall of %s, want none", n, stall)
			}
		})
	}
}

func TestClaimOrder_ThroughputHoldsUpUnderOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity = 1500
		e := &endpoint{}
		var all sync.WaitGroup
		var decided atomic.Int64
		for range 3 * capacity {
			all.Go(func() {
				if simulatedClaimMeetsDeadline(e) {
					decided.Add(1)
				}
			})
			time.Sleep(claimDuration / 3)
		}
		all.Wait()

		if n := decided.Load(); n < capacity {
			t.Errorf("%d claims were decided in time, want at least %d", n, capacity)
		}
	})
}

func TestClaimOrder_BatchPrefersOldestClaimsNotOverdue(t *testing.T) {
	for name, c := range map[string]struct {
		claims       bool
		waited, want []int // seconds, of 10
	}{
		"the oldest claims":       {true, []int{4, 3, 2, 1}, []int{4, 3}},
		"not the overdue ones":    {true, []int{9, 6, 4, 2, 1}, []int{4, 2}},
		"unless no other is left": {true, []int{9, 8, 6, 1}, []int{6, 1}},
		"the oldest outcomes":     {false, []int{9, 6, 4, 1}, []int{9, 6}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, err := New([]string{"http://127.0.0.1:1"}, Config{Transport: alwaysFailingTransport{}, Token: &Token{}})
			if err != nil {
				t.Fatalf("New failed: %v", err)
			}
			defer s.Close()
			e, now := &endpoint{base: "http://127.0.0.1:1"}, time.Now()
			e.queues.mu.Lock()
			q := s.batchQueueFor(e, batchQueueKey{path: "/v1/namespaces/default/"})

			var tries []*queuedRequest
			for _, waited := range c.waited {
				queued := now.Add(-time.Duration(waited) * time.Second)
				ctx, cancel := context.WithDeadline(t.Context(), queued.Add(10*time.Second))
				defer cancel()
				halfABatch := []byte(`{"key":"` + strings.Repeat("k", maxBatchBytes/2) + `"}`)
				try := &queuedRequest{
					ctx: ctx, op: "reserve", body: halfABatch, claims: c.claims,
					queued: queued, limit: time.Minute, done: make(chan struct{}, 1),
				}
				q.unsentClaimsOrOutcomes(c.claims).add(try)
				tries = append(tries, try)
			}

			q.startBatch(c.claims, now)
			var got []int
			for i, try := range tries {
				if try.batch != nil {
					got = append(got, c.waited[i])
				}
			}
			e.queues.mu.Unlock()
			for _, try := range tries {
				go func() { _ = q.awaitResponse(try, &Request{}) }()
			}
			synctest.Wait()

			if !slices.Equal(got, c.want) {
				t.Errorf("%s: the batch has the tries that waited %v s, want %v", name, got, c.want)
			}
		})
	}
}

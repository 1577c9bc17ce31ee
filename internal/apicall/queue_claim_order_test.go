package apicall

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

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

package gateway

import (
	"testing"
	"testing/synctest"
	"time"
)

// No function waits for another, goroutines are used again, and they end by themselves:
// synctest fails if one is left.
func TestWorkerPoolReusesWorkersAndEndsIdleOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w workerPool
		for range 2 {
			for _, n := range []int{3, 5, 5} {
				running, end := make(chan struct{}), make(chan struct{})
				for range n {
					w.submit(func() { running <- struct{}{}; <-end })
					<-running
				}
				close(end)
				synctest.Wait()
				w.mu.Lock()
				if len(w.idle) != n {
					t.Errorf("%d idle workers after %d concurrent functions, want one for each", len(w.idle), n)
				}
				w.mu.Unlock()
			}
			<-time.After(2 * maxWorkerIdle)
		}
	})
}

package peers

import (
	"context"
	"runtime"
	"sync"
)

// batchConcurrentCalls returns a function like send, whose concurrent callers share one call of send. A lone
// caller sends at once. The others gather while the calls before theirs are under way, at most
// pipelines at once.
func batchConcurrentCalls[T any](pipelines int, send func(context.Context, ...T) error) func(context.Context, ...T) error {
	type group struct {
		items []T
		done  chan struct{}
		err   error
	}

	var mu sync.Mutex
	var open *group
	slots := make(chan struct{}, pipelines)

	return func(ctx context.Context, items ...T) error {
		mu.Lock()
		first := open == nil
		if first {
			open = &group{done: make(chan struct{})}
		}
		g := open
		g.items = append(g.items, items...)
		mu.Unlock()
		if !first {
			<-g.done
			return g.err
		}

		slots <- struct{}{}
		runtime.Gosched() // callers that just got their response may still join this batch
		mu.Lock()
		open = nil
		mu.Unlock()
		g.err = send(ctx, g.items...)
		close(g.done)
		<-slots
		return g.err
	}
}

package apicall

import (
	"context"
	"sync"
)

// background runs the few goroutines that outlive the call that started them.
type background struct {
	ctx   context.Context // ends with Close
	end   context.CancelFunc
	alive sync.WaitGroup

	mu     sync.Mutex // guards closed and count
	closed bool
	count  int
}

// maxBackground limits the number of these goroutines. Beyond it, optional work is
// skipped.
const maxBackground = 64

func newBackground() *background {
	ctx, cancel := context.WithCancel(context.Background())
	return &background{ctx: ctx, end: cancel}
}

// Go runs f in a new goroutine, and reports whether it could.
func (b *background) Go(f func(ctx context.Context)) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || b.count >= maxBackground {
		return false
	}
	b.count++
	b.alive.Go(func() {
		defer func() {
			b.mu.Lock()
			b.count--
			b.mu.Unlock()
		}()
		f(b.ctx)
	})
	return true
}

// Close ends the goroutines and waits for them.
func (b *background) Close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.end()
	b.alive.Wait()
}

package fsguard

import (
	"sync/atomic"
	"time"

	"github.com/onced/onced/internal/timeouts"
)

// maxReloadWait is how long callers wait for a reload. Then they go on with what they have.
const maxReloadWait = 500 * time.Millisecond

// Reloader reads files again on behalf of callers that must not hang with them, such as TLS
// handshakes. Its zero value is ready for use.
type Reloader struct {
	running atomic.Pointer[runningFileSystemCall]
	slow    atomic.Bool // the previous reload took longer than callers wait
}

// Start calls reload in the background, unless the previous call is still under way.
func (r *Reloader) Start(path string, reload func()) {
	c := &runningFileSystemCall{path: path, began: time.Now(), done: make(chan struct{})}
	if !r.running.CompareAndSwap(nil, c) {
		return
	}
	go func() {
		reload()
		r.slow.Store(time.Since(c.began) > timeouts.Of(maxReloadWait))
		r.running.Store(nil)
		close(c.done)
	}()
}

// Wait waits for the reload that is under way, unless it is slow or the previous one was.
func (r *Reloader) Wait() {
	c := r.running.Load()
	if c == nil || r.slow.Load() {
		return
	}
	timer := time.NewTimer(timeouts.Of(maxReloadWait) - time.Since(c.began))
	defer timer.Stop()
	select {
	case <-c.done:
	case <-timer.C:
	}
}

// Overdue returns a timeout if a reload has been under way for longer than the default limit.
func (r *Reloader) Overdue() error {
	if c := r.running.Load(); c != nil && time.Since(c.began) > DefaultLimit {
		return c.timeoutError()
	}
	return nil
}

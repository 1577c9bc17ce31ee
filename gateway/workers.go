package gateway

import (
	"sync"
	"time"
)

// longestIdle is how long a worker waits for work at most.
const longestIdle = 200 * time.Millisecond

// workers runs functions in goroutines that are used again. A new goroutine would grow
// and copy its stack several times for each request.
type workers struct {
	mu     sync.Mutex // guards all below
	idle   []chan func()
	ending bool // endIdle is due
}

// start runs f at once, however many others are running.
func (w *workers) start(f func()) {
	w.mu.Lock()
	last := len(w.idle) - 1
	if last < 0 {
		w.mu.Unlock()
		go w.work(f)
		return
	}
	next := w.idle[last]
	w.idle = w.idle[:last]
	w.mu.Unlock()
	next <- f
}

func (w *workers) work(f func()) {
	for next := make(chan func(), 1); f != nil; f = <-next {
		f()
		w.rest(next)
	}
}

func (w *workers) rest(next chan func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.idle = append(w.idle, next); !w.ending {
		w.ending = true
		time.AfterFunc(longestIdle, w.endIdle)
	}
}

func (w *workers) endIdle() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, next := range w.idle {
		close(next)
	}
	w.idle, w.ending = nil, false
}

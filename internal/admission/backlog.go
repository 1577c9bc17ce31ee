package admission

import (
	"container/list"
	"runtime"
	"sync"
	"time"
)

const (
	// backlogWait is the wait from which requests and responses queue in the Backlog.
	backlogWait = 10 * time.Millisecond
	// release is how many of them are made runnable at a time.
	release = 8

	// While the oldest request of a path has waited for longer than fairWait, the newest goes first.
	// Otherwise each would be served when its caller has just given up. After longestWait a request
	// goes first again, which frees its connection.
	fairWait    = 500 * time.Millisecond
	longestWait = 5 * time.Second
)

// Backlog keeps the callers' work out of Go's run queue while the node is crowded. That queue has
// no priorities, so with thousands of open connections a heartbeat would wait in it until the
// leader is deposed. Responses leave the backlog before requests. Both alternate by their path, so
// outcomes, renewals, probes and other namespaces do not wait behind a flood of claims.
type Backlog struct {
	Meter *Meter

	mu                  sync.Mutex // guards all below
	responses, requests lines
	running             bool
}

// Request returns when a request for this path may be served.
func (b *Backlog) Request(path string) { b.wait(&b.requests, path) }

// Response returns when the response to such a request may be sent.
func (b *Backlog) Response(path string) { b.wait(&b.responses, path) }

func (b *Backlog) wait(in *lines, path string) {
	if load := b.Meter.Read(); !load.Crowded() || load.Wait < backlogWait {
		return
	}
	w := waiter{make(chan struct{}), time.Now()}
	b.mu.Lock()
	in.push(path, w)
	if !b.running {
		b.running = true
		go b.run()
	}
	b.mu.Unlock()
	<-w.turn
	b.Meter.queued.Add(int64(time.Since(w.since)))
}

// run releases a few at a time, and lets all other goroutines run before the next.
func (b *Backlog) run() {
	for {
		runtime.Gosched()
		for range release {
			turn := b.pop(time.Now())
			if turn == nil {
				return
			}
			close(turn)
		}
	}
}

// pop returns nil if nobody waits. Then run must end.
func (b *Backlog) pop(now time.Time) chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.responses.order.Len() > 0:
		return b.responses.pop(func(time.Time) bool { return false })
	case b.requests.order.Len() > 0:
		return b.requests.pop(func(oldest time.Time) bool {
			waited := now.Sub(oldest)
			return waited > fairWait && waited < longestWait
		})
	}
	b.running = false
	return nil
}

// lines has a line for each path that somebody waits for.
type lines struct {
	byPath map[string]*line
	order  list.List // of *line, next first
}

type line struct {
	path    string
	waiting list.List // of waiter, oldest first
}

type waiter struct {
	turn  chan struct{} // closed at its turn
	since time.Time
}

func (ls *lines) push(path string, w waiter) {
	if ls.byPath == nil {
		ls.byPath = map[string]*line{}
	}
	if ls.byPath[path] == nil {
		ls.byPath[path] = &line{path: path}
		ls.order.PushBack(ls.byPath[path])
	}
	ls.byPath[path].waiting.PushBack(w)
}

// pop removes the oldest waiter of the next line, or else its newest. ls must not be empty.
func (ls *lines) pop(newestFirst func(oldest time.Time) bool) chan struct{} {
	next := ls.order.Front()
	l := next.Value.(*line)
	ls.order.MoveToBack(next)
	if l.waiting.Len() == 1 {
		ls.order.Remove(next)
		delete(ls.byPath, l.path)
	}
	chosen := l.waiting.Front()
	if newestFirst(chosen.Value.(waiter).since) {
		chosen = l.waiting.Back()
	}
	return l.waiting.Remove(chosen).(waiter).turn
}

package httpapi

import (
	"context"
	"slices"
	"sync"
)

// budget limits the bytes that calls hold, and shares them among namespaces. A namespace
// may hold half of what the others leave of twice the limit. So one namespace alone gets
// the whole limit, all together get less than twice as much, and none takes more than it
// leaves free for the others.
type budget struct {
	limit int

	mu      sync.Mutex
	total   int
	held    map[string]int             // by namespace; only those that hold something
	waiting map[string][]*budgetWaiter // by namespace, next first
}

type budgetWaiter struct {
	credential string
	round      int // each credential has at most one waiter in a round
	bytes      int
	granted    chan struct{}
}

func newBudget(limit int) *budget {
	return &budget{limit: limit, held: map[string]int{}, waiting: map[string][]*budgetWaiter{}}
}

// free returns how many more bytes a namespace may take. It is negative if the namespace
// holds more than its share. The caller holds mu.
func (b *budget) free(namespace string) int {
	own := b.held[namespace]
	others := b.total - own
	return b.limit - others/2 - own
}

// count adds bytes, which may be negative, to a namespace. The caller holds mu.
func (b *budget) count(namespace string, bytes int) {
	b.total += bytes
	b.held[namespace] += bytes
	if b.held[namespace] == 0 {
		delete(b.held, namespace)
	}
}

// room returns how many more bytes a namespace may take.
func (b *budget) room(namespace string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(0, b.free(namespace))
}

// take reserves up to want bytes, and returns how many it got.
func (b *budget) take(namespace string, want int) (got int) {
	if want == 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	got = max(0, min(want, b.free(namespace)))
	b.count(namespace, got)
	return got
}

// add counts bytes that are already in memory, and reports whether the namespace is still
// within its share.
func (b *budget) add(namespace string, bytes int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(namespace, bytes)
	return b.free(namespace) >= 0
}

// acquire waits until it can reserve all bytes. The credentials of a namespace are served
// round-robin. It returns false if ctx ends first.
func (b *budget) acquire(ctx context.Context, namespace, credential string, bytes int) bool {
	w := &budgetWaiter{credential: credential, bytes: bytes, granted: make(chan struct{})}
	b.mu.Lock()
	b.waiting[namespace] = w.join(b.waiting[namespace])
	b.grant(namespace)
	b.mu.Unlock()
	if w.isGranted() { // without starting the timer of ctx
		return true
	}
	select {
	case <-w.granted:
		return true
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.isGranted() {
		return true
	}
	b.waiting[namespace] = slices.DeleteFunc(b.waiting[namespace], func(other *budgetWaiter) bool { return other == w })
	b.grant(namespace)
	return false
}

// join adds w to a line, at the end of the first round after its credential's other waiters.
func (w *budgetWaiter) join(line []*budgetWaiter) []*budgetWaiter {
	for i, other := range line {
		if i == 0 {
			w.round = other.round
		}
		if other.credential == w.credential {
			w.round = other.round + 1
		}
	}
	place := len(line)
	for place > 0 && line[place-1].round > w.round {
		place--
	}
	return slices.Insert(line, place, w)
}

func (w *budgetWaiter) isGranted() bool {
	select {
	case <-w.granted:
		return true
	default:
		return false
	}
}

// grant serves the waiters of a namespace as far as there is room. The caller holds mu.
func (b *budget) grant(namespace string) {
	line := b.waiting[namespace]
	for len(line) > 0 && line[0].bytes <= b.free(namespace) {
		b.count(namespace, line[0].bytes)
		close(line[0].granted)
		line = line[1:]
	}
	b.waiting[namespace] = line
	if len(line) == 0 {
		delete(b.waiting, namespace)
	}
}

// give releases bytes of a namespace.
func (b *budget) give(namespace string, bytes int) {
	if bytes == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.count(namespace, -bytes)
	for waits := range b.waiting {
		b.grant(waits)
	}
}

package apply

import (
	"sync"
	"sync/atomic"
)

// KeyWaiters holds the calls that are parked on keys of this node. The apply loop
// wakes them. A call must register before it reads the key, so that it misses no
// change.
type KeyWaiters struct {
	parked atomic.Int64

	mu   sync.Mutex
	keys map[namespacedIdempotencyKey]map[*KeyWaiter]struct{}
}

// Register registers a call on a key until unregister is called.
func (w *KeyWaiters) Register(namespace, key string) *KeyWaiter {
	p := &KeyWaiter{make(chan struct{}, 1), namespacedIdempotencyKey{namespace, key}}
	w.mu.Lock()
	defer w.mu.Unlock()
	set := w.keys[p.key]
	if set == nil {
		set = map[*KeyWaiter]struct{}{}
		w.keys[p.key] = set
	}
	set[p] = struct{}{}
	w.parked.Add(1)
	return p
}

// Unregister ends what Register began.
func (w *KeyWaiters) Unregister(p *KeyWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	set := w.keys[p.key]
	delete(set, p)
	if len(set) == 0 {
		delete(w.keys, p.key)
	}
	w.parked.Add(-1)
}

// Parked returns the number of parked calls.
func (w *KeyWaiters) Parked() int64 { return w.parked.Load() }

// wake wakes every call that is parked on a key.
func (w *KeyWaiters) wake(namespace, key string) {
	if w.parked.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for p := range w.keys[namespacedIdempotencyKey{namespace, key}] {
		p.signal()
	}
}

// wakeAll wakes every parked call, because the whole state was replaced.
func (w *KeyWaiters) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, set := range w.keys {
		for p := range set {
			p.signal()
		}
	}
}

type namespacedIdempotencyKey struct{ namespace, key string }

// KeyWaiter is one parked call. C holds at most one value.
type KeyWaiter struct {
	C   chan struct{}
	key namespacedIdempotencyKey
}

func (w *KeyWaiter) signal() {
	select {
	case w.C <- struct{}{}:
	default:
	}
}

func newKeyWaiters() *KeyWaiters {
	return &KeyWaiters{keys: map[namespacedIdempotencyKey]map[*KeyWaiter]struct{}{}}
}

// appliedIndexWaiter lets goroutines wait until an index is applied.
type appliedIndexWaiter struct {
	mu      sync.Mutex
	index   uint64
	waiting map[chan struct{}]uint64
}

func (w *appliedIndexWaiter) advanceAndWakeWaiters(index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.index = max(w.index, index)
	for ch, want := range w.waiting {
		if want <= w.index {
			close(ch)
			delete(w.waiting, ch)
		}
	}
}

// wait returns true once index is applied, or false if done is closed first.
func (w *appliedIndexWaiter) wait(done <-chan struct{}, index uint64) bool {
	w.mu.Lock()
	if index <= w.index {
		w.mu.Unlock()
		return true
	}
	ch := make(chan struct{})
	w.waiting[ch] = index
	w.mu.Unlock()
	select {
	case <-ch:
		return true
	case <-done:
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiting, ch)
		return index <= w.index
	}
}

func newAppliedIndexWaiter() *appliedIndexWaiter {
	return &appliedIndexWaiter{waiting: map[chan struct{}]uint64{}}
}

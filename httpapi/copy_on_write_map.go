package httpapi

import (
	"maps"
	"sync"
	"sync/atomic"
)

// maxCopyOnWriteEntries limits the entries of a copyOnWriteMap. Once it is full, put does nothing,
// and callers compute the value each time.
const maxCopyOnWriteEntries = 1024

// copyOnWriteMap caches values that are looked up in every call and never change. Reads
// need no lock and no allocation; put copies the map.
type copyOnWriteMap[K comparable, V any] struct {
	mu      sync.Mutex // held by writers
	current atomic.Pointer[map[K]V]
}

func (c *copyOnWriteMap[K, V]) get(k K) (v V, ok bool) {
	if m := c.current.Load(); m != nil {
		v, ok = (*m)[k]
	}
	return v, ok
}

func (c *copyOnWriteMap[K, V]) put(k K, v V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := map[K]V{}
	if m := c.current.Load(); m != nil {
		if len(*m) >= maxCopyOnWriteEntries {
			return
		}
		maps.Copy(next, *m)
	}
	next[k] = v
	c.current.Store(&next)
}

func (c *copyOnWriteMap[K, V]) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current.Store(nil)
}

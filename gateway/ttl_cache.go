package gateway

import (
	"crypto/sha256"
	"sync"
	"time"
)

// ttlCache is a cache whose entries expire after ttl. It holds at most twice generationSize entries.
// The values may be secrets, so its keys are digests.
type ttlCache[V any] struct {
	ttl            time.Duration
	generationSize int

	mu                sync.Mutex // guards all below
	current, previous map[[sha256.Size]byte]cacheEntry[V]
}

type cacheEntry[V any] struct {
	value V
	until time.Time
}

func (c *ttlCache[V]) get(key [sha256.Size]byte) (value V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.current[key]
	if !ok {
		r, ok = c.previous[key]
	}
	if !ok || time.Now().After(r.until) {
		return value, false
	}
	return r.value, true
}

func (c *ttlCache[V]) put(key [sha256.Size]byte, value V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || len(c.current) >= c.generationSize {
		c.previous, c.current = c.current, map[[sha256.Size]byte]cacheEntry[V]{}
	}
	c.current[key] = cacheEntry[V]{value, time.Now().Add(c.ttl)}
}

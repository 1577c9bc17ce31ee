package storage

import (
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// After a start the state machine has no filter for new keys until it has read all records.
// Meanwhile the filters of the tables recognise them. They are written with their tables, so
// they cannot be stale, as a saved copy of the machine's filter could be. But they must be in
// the cache: each is far larger than the block whose read it saves.

const (
	// FilterBytes is the memory for each record that the filters of the tables need, with
	// their indexes. The machine's own filter takes as much.
	FilterBytes = 2
	// filterShare is the smallest ratio of a table's size to the size of its filters.
	filterShare = 40
	// keptFilterShare is the part of that memory which stays in the cache afterwards, for the filters of
	// the upper levels and the indexes. Each read of an old record needs them. Without that memory they
	// push out what was read ahead, which is then read again under the machine's lock.
	keptFilterShare = 4

	// defaultKeyFilterBytes keeps a restore of any size within the memory of a small node.
	defaultKeyFilterBytes = 32 << 20
)

// resizableBlockCache is a cache that can grow for a while. pebble's has a fixed size, so the part
// for filters is reserved while it is not needed.
type resizableBlockCache struct {
	*pebble.Cache
	spare           int64       // how much it can grow
	filtersDoNotFit atomic.Bool // the filters do not fit

	mu      sync.Mutex
	release func()
}

// newBlockCache returns a cache whose usual capacity is size bytes. It can grow to hold the filters
// of the tables, whose size on disk is state bytes. The caller must Unref it.
func newBlockCache(size, state int64) *resizableBlockCache {
	most := size + state/filterShare
	// pebble splits a large cache into four parts for each processor. Each needs some memory.
	if parts := int64(4 * runtime.GOMAXPROCS(0)); most >= parts*4<<20 {
		size = min(most, max(size, size/2+parts<<20))
	}
	c := &resizableBlockCache{Cache: pebble.NewCache(most), spare: most - size, release: func() {}}
	c.setExtraCapacity(0)
	return c
}

// setExtraCapacity sets by how many bytes the cache exceeds its usual size, as far as spare allows.
func (c *resizableBlockCache) setExtraCapacity(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.release() // first, or the cache would be emptied
	c.release = c.Reserve(int(c.spare - min(bytes, c.spare)))
}

// CacheTableFilters enlarges the cache for the filters of the given number of records, and keeps a part
// of it after done is called. If the memory does not allow that, the filters of the largest tables are
// not used.
func (s *States) CacheTableFilters(records int64, allowed bool) (done func()) {
	e, release := s.acquireEngine()
	d, ok := e.(*diskState)
	if !ok {
		return release
	}
	d.cache.filtersDoNotFit.Store(!allowed)
	var extra int64
	if allowed {
		extra = FilterBytes * records
	}
	d.cache.setExtraCapacity(extra)
	return func() {
		d.cache.setExtraCapacity(extra / keptFilterShare)
		release()
	}
}

// MaxKeyFilterBytes implements fsm.KeyFilterLimiter.
func (s *diskState) MaxKeyFilterBytes() int { return s.keyFilterBytes }

// GetUnlikely implements fsm.FilteringSource. pebble's Get skips the filters of the lowest
// level, where most records are.
func (s *diskState) GetUnlikely(key, buf []byte) ([]byte, bool) {
	if s.cache.filtersDoNotFit.Load() || s.isKeyInWriteBuffer(key) {
		return s.Get(key, buf)
	}
	it, err := s.db.NewIter(&pebble.IterOptions{UseL6Filters: true})
	s.haltOnError(err)
	found := it.SeekPrefixGE(key) // the prefix is the whole key
	if found {
		value, err := it.ValueAndErr()
		s.haltOnError(err)
		buf = append(buf, value...)
	}
	s.haltOnError(it.Close()) // returns the error that made the search fail
	return buf, found
}

func (s *diskState) isKeyInWriteBuffer(key []byte) bool {
	s.writeMu.RLock()
	defer s.writeMu.RUnlock()
	return s.buffer.find(key) != nil
}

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
	// filterShare is how many times as large as its filters a table is, at least.
	filterShare = 40
	// keptShare is the part of that memory which stays in the cache afterwards, for the filters
	// of the upper levels and the indexes. Each read of an old record needs them. Without room
	// they push out what was read ahead, which is then read again under the machine's lock.
	keptShare = 4
)

// blockCache is a cache that can grow for a while. pebble's has a fixed size, so the part
// for filters is reserved while it is not needed.
type blockCache struct {
	*pebble.Cache
	spare int64       // how much it can grow
	small atomic.Bool // the filters do not fit

	mu      sync.Mutex
	release func()
}

// newBlockCache returns a cache of so many bytes for a state of so many. The caller must
// Unref it.
func newBlockCache(size, state int64) *blockCache {
	most := size + state/filterShare
	// pebble splits a large cache into four parts for each processor. Each needs some room.
	if parts := int64(4 * runtime.GOMAXPROCS(0)); most >= parts*4<<20 {
		size = min(most, max(size, size/2+parts<<20))
	}
	c := &blockCache{Cache: pebble.NewCache(most), spare: most - size, release: func() {}}
	c.growBy(0)
	return c
}

func (c *blockCache) growBy(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.release() // first, or the cache would be emptied
	c.release = c.Reserve(int(c.spare - min(bytes, c.spare)))
}

// CacheTableFilters makes room for the filters of so many records, and keeps a part of it
// after done is called. If the memory does not allow that, the filters of the largest tables
// are not used.
func (s *States) CacheTableFilters(records int64, allowed bool) (done func()) {
	e, leave := s.use()
	d, ok := e.(*diskState)
	if !ok {
		return leave
	}
	d.cache.small.Store(!allowed)
	var room int64
	if allowed {
		room = FilterBytes * records
	}
	d.cache.growBy(room)
	return func() {
		d.cache.growBy(room / keptShare)
		leave()
	}
}

// GetUnlikely implements fsm.FilteringSource. pebble's Get skips the filters of the lowest
// level, where most records are.
func (s *diskState) GetUnlikely(key, room []byte) ([]byte, bool) {
	if s.cache.small.Load() || s.isBuffered(key) {
		return s.Get(key, room)
	}
	it, err := s.db.NewIter(&pebble.IterOptions{UseL6Filters: true})
	s.must(err)
	found := it.SeekPrefixGE(key) // the prefix is the whole key
	if found {
		value, err := it.ValueAndErr()
		s.must(err)
		room = append(room, value...)
	}
	s.must(it.Close()) // returns the error that made the search fail
	return room, found
}

func (s *diskState) isBuffered(key []byte) bool {
	s.writeMu.RLock()
	defer s.writeMu.RUnlock()
	return s.buffer.find(key) != nil
}

package fsm

import "sync/atomic"

// recentlyMissedKeyCache has the hashes of ids that were prefetched lately, and not found. Until the
// machine has its filter, each search for a new key costs more than deciding it, and a leader
// would search four times. This cache saves two of these searches: the one for a replay, and the
// entry's own prefetch. The entry still asks the engine, so a wrong hash costs time and nothing
// else.
type recentlyMissedKeyCache [1 << 13]atomic.Uint64

func (c *recentlyMissedKeyCache) slotForHash(hash uint64) *atomic.Uint64 {
	return &c[hash%uint64(len(c))]
}

func (c *recentlyMissedKeyCache) add(id []byte) {
	hash := xxh64(id)
	c.slotForHash(hash).Store(hash)
}

func (c *recentlyMissedKeyCache) has(id []byte) bool {
	hash := xxh64(id)
	return c.slotForHash(hash).Load() == hash
}

// isRecentlyMissedKey reports whether the engine need not be asked for a replay of this key.
func (s *recordStore) isRecentlyMissedKey(namespace, key string) bool {
	if s.filter != nil {
		return false
	}
	var buf [256 + 64]byte
	id := appendRecordID(buf[:0], namespace, key)
	if !s.misses.has(id) {
		return false
	}
	_, made := s.cache.get(id)
	return !made
}

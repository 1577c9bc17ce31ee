package storage

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

const (
	maxLogBytesOnDisk   = 512 << 20 // the most that a log keeps, but for a transfer or KeepLog
	maxLogBytesInMemory = 64 << 20
	logSizeStep         = 64 << 10 // the precision of logSizeTracker
	entryOverhead       = 128      // what an entry takes beside its data, at most
)

// logSizeTracker knows roughly how many bytes of the log follow an index.
type logSizeTracker struct {
	mu        sync.Mutex
	steps     []uint64 // for each logSizeStep of bytes, the index at which it was full
	remainder int      // bytes since the last step
}

func (t *logSizeTracker) addEntries(logs ...*raft.Log) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range logs {
		for t.remainder += len(l.Data) + entryOverhead; t.remainder >= logSizeStep; t.remainder -= logSizeStep {
			t.steps = append(t.steps, l.Index)
		}
	}
}

func (t *logSizeTracker) removeRange(first, last uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.steps = slices.DeleteFunc(t.steps, func(i uint64) bool { return first <= i && i <= last })
}

// bytesAfter returns the bytes of the entries after index.
func (t *logSizeTracker) bytesAfter(index uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, _ := slices.BinarySearch(t.steps, index+1)
	return uint64(len(t.steps)-before) * logSizeStep
}

// truncationIndexKeepingBytes returns an index that at least so many bytes follow, or 0.
func (t *logSizeTracker) truncationIndexKeepingBytes(bytes uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := len(t.steps) - 1 - int(bytes/logSizeStep); i >= 0 {
		return t.steps[i] - 1
	}
	return 0
}

// maxLogBytes returns how many bytes a log that has size bytes may keep. It yields to the state before
// the disk is low on space, down to what a node misses during a restart.
func (s *Store) maxLogBytes(space Space, size uint64) uint64 {
	most := min(maxLogBytesOnDisk, space.Total/8)
	if s.dir == "" {
		most = min(most, maxLogBytesInMemory)
	}
	spare := space.Free + size - min(space.Free+size, 2*space.Reserve())
	return min(most, max(spare, space.Reserve()/8))
}

// BoundLog deletes the oldest entries of a log that has too many bytes: raft itself counts only
// entries. takeSnapshot must make raft take a snapshot. It is called whenever a quarter of the bound
// has been written, so the log still reaches back to the older of two markers. When only the reserve
// is left, neither that marker nor a transfer holds the log.
func (s *Store) BoundLog(space Space, takeSnapshot func()) error {
	sizes := &s.entries.sizes
	bound := s.maxLogBytes(space, sizes.bytesAfter(0))
	if sizes.bytesAfter(0) < bound/4 {
		return nil
	}

	// With too long a log since the older marker, as after a burst, it takes a second marker.
	newest, older := s.twoNewestMarkerSnapshotIndexes()
	tooLong := sizes.bytesAfter(0) > bound+bound/8
	if sizes.bytesAfter(newest) >= bound/4 || tooLong && sizes.bytesAfter(older) > bound {
		takeSnapshot()
		newest, _ = s.twoNewestMarkerSnapshotIndexes()
	}
	if !tooLong {
		return nil
	}

	last := min(newest, sizes.truncationIndexKeepingBytes(bound))
	if !space.Short() {
		limit, err := s.lastDeletableIndex()
		if err != nil {
			return err
		}
		last = min(last, limit)
	}

	first, err := s.entries.FirstIndex()
	if err != nil || first == 0 || last < first {
		return err
	}
	return s.forceDeleteLogRange(first, last)
}

// twoNewestMarkerSnapshotIndexes returns the indexes of the two newest markers: of one marker twice, or else 0.
func (s *Store) twoNewestMarkerSnapshotIndexes() (newest, older uint64) {
	list, _ := s.snaps.List() // if the directory is missing, the next marker creates it
	list = slices.DeleteFunc(list, func(m *raft.SnapshotMeta) bool { return !isMarkerSnapshot(m) })
	if len(list) == 0 {
		return 0, 0
	}
	return list[0].Index, list[min(1, len(list)-1)].Index
}

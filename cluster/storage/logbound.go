package storage

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

const (
	logOnDisk   = 512 << 20 // the most that a log keeps, but for a transfer or KeepLog
	logInMemory = 64 << 20
	logStep     = 64 << 10 // the precision of logSizes
	entryExtra  = 128      // what an entry takes beside its data, at most
)

// logSizes knows roughly how many bytes of the log follow an index.
type logSizes struct {
	mu    sync.Mutex
	steps []uint64 // for each logStep of bytes, the index at which it was full
	rest  int      // bytes since the last step
}

func (z *logSizes) add(logs ...*raft.Log) {
	z.mu.Lock()
	defer z.mu.Unlock()
	for _, l := range logs {
		for z.rest += len(l.Data) + entryExtra; z.rest >= logStep; z.rest -= logStep {
			z.steps = append(z.steps, l.Index)
		}
	}
}

func (z *logSizes) remove(first, last uint64) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.steps = slices.DeleteFunc(z.steps, func(i uint64) bool { return first <= i && i <= last })
}

// after returns the bytes of the entries after index.
func (z *logSizes) after(index uint64) uint64 {
	z.mu.Lock()
	defer z.mu.Unlock()
	before, _ := slices.BinarySearch(z.steps, index+1)
	return uint64(len(z.steps)-before) * logStep
}

// leaving returns an index that at least so many bytes follow, or 0.
func (z *logSizes) leaving(bytes uint64) uint64 {
	z.mu.Lock()
	defer z.mu.Unlock()
	if i := len(z.steps) - 1 - int(bytes/logStep); i >= 0 {
		return z.steps[i] - 1
	}
	return 0
}

// logBound returns how many bytes a log that has size bytes may keep. It yields to the
// state before the disk becomes tight, down to what a node misses during a restart.
func (s *Store) logBound(space Space, size uint64) uint64 {
	most := min(logOnDisk, space.Total/8)
	if s.dir == "" {
		most = min(most, logInMemory)
	}
	spare := space.Free + size - min(space.Free+size, 2*space.Reserve())
	return min(most, max(spare, space.Reserve()/8))
}

// BoundLog deletes the oldest entries of a log that has too many bytes: raft itself
// counts only entries. mark must make raft take a snapshot. It is called whenever a
// quarter of the bound has been written, so the log still reaches back to the older of
// two marks. When room is short, neither that mark nor a transfer holds the log.
func (s *Store) BoundLog(space Space, mark func()) error {
	sizes := &s.entries.sizes
	bound := s.logBound(space, sizes.after(0))
	if sizes.after(0) < bound/4 {
		return nil
	}
	// With too long a log since the older mark, as after a burst, it takes a second mark.
	newest, older := s.marks()
	tooLong := sizes.after(0) > bound+bound/8
	if sizes.after(newest) >= bound/4 || tooLong && sizes.after(older) > bound {
		mark()
		newest, _ = s.marks()
	}
	if !tooLong {
		return nil
	}
	last := min(newest, sizes.leaving(bound))
	if !space.Short() {
		limit, err := s.deletable()
		if err != nil {
			return err
		}
		last = min(last, limit)
	}
	first, err := s.entries.FirstIndex()
	if err != nil || first == 0 || last < first {
		return err
	}
	return s.deleteLog(first, last)
}

// marks returns the indexes of the two newest marks: of one mark twice, or else 0.
func (s *Store) marks() (newest, older uint64) {
	list, _ := s.snaps.List() // a new mark mends a directory that is missing
	list = slices.DeleteFunc(list, func(m *raft.SnapshotMeta) bool { return !isMark(m) })
	if len(list) == 0 {
		return 0, 0
	}
	return list[0].Index, list[min(1, len(list)-1)].Index
}

package storage

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// The largest compaction takes the flushed tables into the level below. Keys are random, so it
// rewrites all of that level. The more flushes are collected, the less is written in all, but
// the compaction must fit into the disk's reserve. So small disks get small levels.

const (
	maxFlushesPerCompaction = 16
	maxBaseLevelBytes       = 256 << 20 // about as much as those flushes
)

// lsmLevelSizes says how large the levels and tables of a state become.
type lsmLevelSizes struct {
	flushes int   // that are collected for one compaction
	base    int64 // bytes of the level that takes them
	table   int64 // the largest table
}

// levelSizesForDisk returns the sizes for a disk of so many bytes; 0: a disk that does not report its size.
func levelSizesForDisk(total uint64) lsmLevelSizes {
	if total == 0 {
		total = 1 << 40
	}
	budget := int64(Space{Total: total}.Reserve() - compactionMinFree - stateMemtableSize)
	return lsmLevelSizes{
		flushes: int(min(budget/2/stateMemtableSize, maxFlushesPerCompaction)),
		base:    min(budget*3/8, maxBaseLevelBytes),
		table:   budget / 24, // a table is compacted with up to a dozen of the next level
	}
}

func (s lsmLevelSizes) applyTo(o *pebble.Options) {
	o.L0CompactionThreshold = 2 * s.flushes // pebble counts each flush twice
	o.LBaseMaxBytes = s.base
	// A purge rewrites whole tables, so those that it meets must be small.
	o.TargetFileSizes[1] = 1 << 20
	for level := 2; level < len(o.TargetFileSizes); level++ {
		o.TargetFileSizes[level] = min(2<<20<<level, s.table)
	}
}

// largestCompactionBytes returns how many bytes a compaction of the flushed tables may write: the
// largest group of them that overlap, with what they overlap in the level that takes them.
func (s lsmLevelSizes) largestCompactionBytes(levels [][]pebble.SSTableInfo) (largest uint64) {
	flushed := slices.SortedFunc(slices.Values(levels[0]), func(a, b pebble.SSTableInfo) int {
		return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey)
	})
	base := s.baseLevelTables(levels)
	for len(flushed) > 0 {
		first, last := flushed[0].Smallest.UserKey, flushed[0].Largest.UserKey
		var size uint64
		for len(flushed) > 0 && bytes.Compare(flushed[0].Smallest.UserKey, last) <= 0 {
			size += flushed[0].Size
			if end := flushed[0].Largest.UserKey; bytes.Compare(end, last) > 0 {
				last = end
			}
			flushed = flushed[1:]
		}
		for _, t := range base {
			if bytes.Compare(t.Smallest.UserKey, last) <= 0 && bytes.Compare(first, t.Largest.UserKey) <= 0 {
				size += t.Size
			}
		}
		largest = max(largest, size)
	}
	return largest
}

// baseLevelTables returns the tables of the level that takes the flushed ones. pebble does not report
// which that is. It is the highest one with tables, unless its share of the state would be too large:
// then pebble begins an empty level above it.
func (s lsmLevelSizes) baseLevelTables(levels [][]pebble.SSTableInfo) []pebble.SSTableInfo {
	const growth = 10 // from one level to the next
	highest := 1 + slices.IndexFunc(levels[1:], func(l []pebble.SSTableInfo) bool { return len(l) > 0 })
	if highest == 0 {
		return nil
	}
	var share uint64
	for _, level := range levels {
		for _, t := range level {
			share += t.Size
		}
	}
	share -= share / growth
	for range len(levels) - 1 - highest {
		share /= growth
	}
	if highest > 1 && share > uint64(s.base) {
		return nil
	}
	return levels[highest]
}

func (s *diskState) largestCompactionBytes() uint64 {
	levels, err := s.db.SSTables()
	s.haltOnError(err)
	return s.levels.largestCompactionBytes(levels)
}

// MeasureCompaction updates Space.Compaction. Call it regularly.
func (s *Store) MeasureCompaction() {
	var bytes uint64
	if space := s.Space(); space.Free < 8*space.Reserve() { // it takes time with many tables
		_ = s.States.withDiskState(func(d *diskState) error {
			bytes = d.largestCompactionBytes()
			return nil
		})
	}
	s.largestCompaction.Store(bytes)
}

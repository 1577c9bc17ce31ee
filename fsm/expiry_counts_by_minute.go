package fsm

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
)

// outcomeCounts counts the outcomes whose ttl ends in one minute, or in several.
type outcomeCounts struct{ committed, failed int64 }

func (c outcomeCounts) plus(o outcomeCounts) outcomeCounts {
	return outcomeCounts{c.committed + o.committed, c.failed + o.failed}
}

// outcomeCountsByExpiry counts the outcomes of a namespace by the minute in which their ttl ends. The
// engine has a key for each minute. In memory the past minutes, which are seven eighths under
// the default policy, are only a sum.
type outcomeCountsByExpiry struct {
	before int64                   // the minutes before this one are in the field past
	past   outcomeCounts           // their sum
	coming []outcomeCountsOfMinute // the others, in order
	added  map[int64]outcomeCounts // by minute: what the present entry has changed
}

// outcomeCountsOfMinute is outcomeCounts for one minute, in 16 bytes.
type outcomeCountsOfMinute struct {
	minute            int64
	committed, failed uint32
}

func (c outcomeCountsOfMinute) toOutcomeCounts() outcomeCounts {
	return outcomeCounts{int64(c.committed), int64(c.failed)}
}

// add counts an outcome n times.
func (c *outcomeCountsByExpiry) add(expires Time, status Status, n int64) {
	if c.added == nil {
		c.added = map[int64]outcomeCounts{}
	}
	change := outcomeCounts{failed: n}
	if status == Committed {
		change = outcomeCounts{committed: n}
	}
	at := int64(expires / minute)
	c.added[at] = c.added[at].plus(change)
}

// countExpiredBy returns the outcomes of the minutes that are over at now.
func (c *outcomeCountsByExpiry) countExpiredBy(now Time) outcomeCounts {
	sum := c.past
	for _, e := range c.coming {
		if e.minute >= int64(now/minute) {
			break
		}
		sum = sum.plus(e.toOutcomeCounts())
	}
	return sum
}

// save stores the minutes that have changed. It reads the engine for those that are past,
// so it must be called only once before the engine has its changes.
func (c *outcomeCountsByExpiry) save(s *recordStore, namespace string, now Time) {
	for _, at := range slices.Sorted(maps.Keys(c.added)) {
		change := c.added[at]
		if change == (outcomeCounts{}) {
			continue
		}
		key := timeIndexID{kindExpiring, namespace}.keyAtTime(at)
		var e outcomeCounts
		if at < c.before {
			e = readOutcomeCounts(s.engine, key)
		}
		e = e.plus(c.addToMinute(at, change))
		if e == (outcomeCounts{}) {
			s.bufferEngineChange(key, nil)
		} else {
			s.bufferEngineChange(key, binary.AppendVarint(binary.AppendVarint(nil, e.committed), e.failed))
		}
	}
	const few = 8
	if len(c.added) > few {
		c.added = nil // a map keeps its size
	}
	clear(c.added)
	c.foldPastMinutes(now)
}

// addToMinute adds a change to the counts in memory. It returns the new count of a coming minute,
// and the change itself for a past one.
func (c *outcomeCountsByExpiry) addToMinute(at int64, change outcomeCounts) outcomeCounts {
	if at < c.before {
		c.past = c.past.plus(change)
		return change
	}
	i, found := slices.BinarySearchFunc(c.coming, at, func(e outcomeCountsOfMinute, at int64) int {
		return cmp.Compare(e.minute, at)
	})
	if !found {
		c.coming = slices.Insert(c.coming, i, outcomeCountsOfMinute{minute: at})
	}
	e := c.coming[i].toOutcomeCounts().plus(change)
	c.coming[i] = outcomeCountsOfMinute{at, uint32(e.committed), uint32(e.failed)}
	if e == (outcomeCounts{}) {
		c.coming = slices.Delete(c.coming, i, i+1)
	}
	return e
}

// foldPastMinutes moves the minutes that are over at now into the sum.
func (c *outcomeCountsByExpiry) foldPastMinutes(now Time) {
	c.past = c.countExpiredBy(now)
	c.before = max(c.before, int64(now/minute))
	over := 0
	for over < len(c.coming) && c.coming[over].minute < c.before {
		over++
	}
	if over > 0 {
		c.coming = slices.Clone(c.coming[over:])
	}
}

// loadMinute takes the stored count of a minute.
func (c *outcomeCountsByExpiry) loadMinute(at int64, value []byte, now Time) {
	c.before = int64(now / minute)
	c.addToMinute(at, decodeOutcomeCounts(value))
}

func decodeOutcomeCounts(value []byte) outcomeCounts {
	d := recordUnpacker{value}
	return outcomeCounts{d.int(), d.int()}
}

func readOutcomeCounts(src Source, key []byte) outcomeCounts {
	value, ok := src.Get(key, nil)
	if !ok {
		return outcomeCounts{}
	}
	return decodeOutcomeCounts(value)
}

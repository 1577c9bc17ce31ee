package fsm

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
)

// ends counts the outcomes whose ttl ends in one minute, or in several.
type ends struct{ committed, failed int64 }

func (e ends) plus(o ends) ends { return ends{e.committed + o.committed, e.failed + o.failed} }

// expiries counts the outcomes of a namespace by the minute in which their ttl ends. The
// engine has a key for each minute. In memory the past minutes, which are seven eighths under
// the default policy, are only a sum.
type expiries struct {
	before int64          // the minutes before this one are in past
	past   ends           // their sum
	coming []minuteEnds   // the others, in order
	added  map[int64]ends // by minute: what the present entry has changed
}

// minuteEnds is ends for one minute, in 16 bytes.
type minuteEnds struct {
	minute            int64
	committed, failed uint32
}

func (e minuteEnds) ends() ends { return ends{int64(e.committed), int64(e.failed)} }

// add counts an outcome n times.
func (x *expiries) add(expires Time, status Status, n int64) {
	if x.added == nil {
		x.added = map[int64]ends{}
	}
	change := ends{failed: n}
	if status == Committed {
		change = ends{committed: n}
	}
	at := int64(expires / minute)
	x.added[at] = x.added[at].plus(change)
}

// endedBy returns the outcomes of the minutes that are over at now.
func (x *expiries) endedBy(now Time) ends {
	sum := x.past
	for _, e := range x.coming {
		if e.minute >= int64(now/minute) {
			break
		}
		sum = sum.plus(e.ends())
	}
	return sum
}

// save stores the minutes that have changed. It reads the engine for those that are past,
// so it must be called only once before the engine has its changes.
func (x *expiries) save(s *store, namespace string, now Time) {
	for _, at := range slices.Sorted(maps.Keys(x.added)) {
		change := x.added[at]
		if change == (ends{}) {
			continue
		}
		key := order{kindExpiring, namespace}.at(at)
		var e ends
		if at < x.before {
			e = storedEnds(s.engine, key)
		}
		e = e.plus(x.keep(at, change))
		if e == (ends{}) {
			s.set(key, nil)
		} else {
			s.set(key, binary.AppendVarint(binary.AppendVarint(nil, e.committed), e.failed))
		}
	}
	const few = 8
	if len(x.added) > few {
		x.added = nil // a map keeps its size
	}
	clear(x.added)
	x.advance(now)
}

// keep adds a change to the counts in memory. It returns the new count of a coming minute,
// and the change itself for a past one.
func (x *expiries) keep(at int64, change ends) ends {
	if at < x.before {
		x.past = x.past.plus(change)
		return change
	}
	i, found := slices.BinarySearchFunc(x.coming, at, func(e minuteEnds, at int64) int { return cmp.Compare(e.minute, at) })
	if !found {
		x.coming = slices.Insert(x.coming, i, minuteEnds{minute: at})
	}
	e := x.coming[i].ends().plus(change)
	x.coming[i] = minuteEnds{at, uint32(e.committed), uint32(e.failed)}
	if e == (ends{}) {
		x.coming = slices.Delete(x.coming, i, i+1)
	}
	return e
}

// advance moves the minutes that are over at now into the sum.
func (x *expiries) advance(now Time) {
	x.past = x.endedBy(now)
	x.before = max(x.before, int64(now/minute))
	over := 0
	for over < len(x.coming) && x.coming[over].minute < x.before {
		over++
	}
	if over > 0 {
		x.coming = slices.Clone(x.coming[over:])
	}
}

// load takes the stored count of a minute.
func (x *expiries) load(at int64, value []byte, now Time) {
	x.before = int64(now / minute)
	x.keep(at, readEnds(value))
}

func readEnds(value []byte) ends {
	d := unpacker{value}
	return ends{d.int(), d.int()}
}

func storedEnds(src Source, key []byte) ends {
	value, ok := src.Get(key, nil)
	if !ok {
		return ends{}
	}
	return readEnds(value)
}

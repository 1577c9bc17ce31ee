package httpapi

import "github.com/onced/onced/fsm"

// formerSweep has the members that the answer of a sweep had in former releases.
type formerSweep struct {
	Dropped    int `json:"dropped"`
	Tombstoned int `json:"tombstoned"` // always 0: the end of a ttl needs no sweep
	Remaining  int `json:"remaining"`
}

// formerSweepOf returns them for the sweep at a log index. Remaining is 0 only if nothing
// more was due, even if the rest cannot be counted.
func (c *call) formerSweepOf(index uint64, removed int, more bool) formerSweep {
	f := formerSweep{Dropped: removed}
	if more {
		f.Remaining = 1
		_, _, _ = c.read(fsm.ReadOptions{MinIndex: index}, func(m *fsm.Machine, _ fsm.Moment) { f.Remaining = max(1, m.Due()) })
	}
	return f
}

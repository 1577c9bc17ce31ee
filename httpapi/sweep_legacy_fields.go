package httpapi

import "github.com/onced/onced/fsm"

// legacySweepFields has the members that the response of a sweep had in earlier releases.
type legacySweepFields struct {
	Dropped    int `json:"dropped"`
	Tombstoned int `json:"tombstoned"` // always 0: the end of a ttl needs no sweep
	Remaining  int `json:"remaining"`
}

// legacySweepFieldsAt returns those members for the sweep at a log index. Remaining is 0 only if
// nothing more was due, even if the rest cannot be counted.
func (c *call) legacySweepFieldsAt(index uint64, removed int, more bool) legacySweepFields {
	f := legacySweepFields{Dropped: removed}
	if more {
		f.Remaining = 1
		_, _, _ = c.readStateMachine(fsm.ReadOptions{MinIndex: index}, func(m *fsm.Machine, _ fsm.Moment) {
			f.Remaining = max(1, m.Due())
		})
	}
	return f
}

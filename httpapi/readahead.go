package httpapi

import "github.com/onced/onced/fsm"

// diskNode is a Node whose records may be on a disk.
type diskNode interface {
	// ReadAhead does the reads that plan returns without the state machine's lock.
	ReadAhead(plan func(*fsm.Machine) []fsm.ColdRead)
}

// readAhead must come before each read that looks at records. Otherwise all other calls wait
// for the disk with it.
func (c *call) readAhead(plan func(*fsm.Machine) []fsm.ColdRead) {
	if n, ok := c.srv.node.(diskNode); ok {
		n.ReadAhead(plan)
	}
}

// readRecordAhead reads ahead for the record that the path names.
func (c *call) readRecordAhead() {
	c.readAhead(func(m *fsm.Machine) []fsm.ColdRead { return m.ColdReadsOfRecord(c.namespace, c.key) })
}

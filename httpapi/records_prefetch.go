package httpapi

import "github.com/onced/onced/fsm"

// prefetchRequestedRecord reads ahead for the record that the path names.
func (c *call) prefetchRequestedRecord() {
	c.srv.node.ReadAhead(func(m *fsm.Machine) []fsm.ColdRead { return m.ColdReadsOfRecord(c.namespace, c.key) })
}

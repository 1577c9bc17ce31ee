package cluster

import (
	"sync/atomic"
	"time"

	"github.com/onced/onced/fsm"
)

// ReadAhead does the reads that plan returns without the state machine's lock, so that what
// follows finds its records in a cache. plan is called with the read lock.
func (n *Node) ReadAhead(plan func(*fsm.Machine) []fsm.ColdRead) { n.fsm.ReadAhead(plan) }

// prefetchRecordsForCommands reads ahead for commands, before they are replayed or proposed. On a leader
// that spares the entry the wait, and with it the other callers.
func (n *Node) prefetchRecordsForCommands(cmds []*fsm.Command, responseBytes int) duplicateDiskReadStats {
	if n.isHalted() {
		return duplicateDiskReadStats{}
	}
	var found *atomic.Int64
	var began time.Time
	n.ReadAhead(func(m *fsm.Machine) (reads []fsm.ColdRead) {
		if reads, found = m.CountedColdReads(cmds, responseBytes); found != nil {
			began = time.Now()
		}
		return reads
	})
	if found == nil || !areMostlyDuplicatesOnDisk(cmds, int(found.Load())) {
		return duplicateDiskReadStats{}
	}
	return duplicateDiskReadStats{began, time.Now(), int(found.Load())}
}

package cluster

import "github.com/onced/onced/fsm"

// ReadAhead does the reads that plan returns without the lock. plan is called with the read lock.
func (rf *raftFSM) ReadAhead(plan func(*fsm.Machine) []fsm.ColdRead) {
	var reads []fsm.ColdRead
	rf.withReadLock(func(m *fsm.Machine) { reads = plan(m) })
	rf.states.ReadAhead(reads)
}

// prefetchRecordsForEntry reads ahead for the entry that is applied next. Later entries wait for that,
// but only for a fraction of the reads, and replays and queries go on.
func (rf *raftFSM) prefetchRecordsForEntry(index uint64, e *fsm.Entry) {
	if index <= rf.lastAppliedIndex() {
		return
	}
	var reads []fsm.ColdRead
	rf.withReadLock(func(m *fsm.Machine) { reads = m.ColdReadsOfEntry(e, maxDecisionBytes) })
	rf.states.ReadAheadOfEntry(reads)
}

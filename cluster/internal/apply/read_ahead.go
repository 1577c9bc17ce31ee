package apply

import "github.com/onced/onced/fsm"

// ReadAhead does the reads that plan returns without the lock. plan is called with the read lock.
func (rf *State) ReadAhead(plan func(*fsm.Machine) []fsm.ColdRead) {
	var reads []fsm.ColdRead
	rf.Read(func(m *fsm.Machine) { reads = plan(m) })
	rf.states.ReadAhead(reads)
}

// prefetchRecordsForEntry reads ahead for the entry that is applied next. Later entries wait for that,
// but only for a fraction of the reads, and replays and queries go on.
func (rf *State) prefetchRecordsForEntry(index uint64, e *fsm.Entry) {
	if index <= rf.Index() {
		return
	}
	var reads []fsm.ColdRead
	rf.Read(func(m *fsm.Machine) { reads = m.ColdReadsOfEntry(e, MaxDecisionBytes) })
	rf.states.ReadAheadOfEntry(reads)
}

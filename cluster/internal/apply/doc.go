// Package apply applies committed log entries to the state machine, and owns the lock of that state.
// State is raft's FSM: start at State.Apply. A running node and an offline restore use the same code.
//
// It touches the state's storage and the lease clock, and knows its node only by the hooks in Options.
// It has no goroutine: entries and snapshots come on raft's.
//
// State.mu guards the state machine. Other packages get it only for the length of a function, from
// State.Read or State.Update, or take a State.View. The index, the level, the credentials and the encryption
// key have copies that need no lock. The waiters for keys, those for an index, and the meter of the write
// load each have a lock, under which no other is taken.
package apply

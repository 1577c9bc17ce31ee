// Package clock estimates the two kinds of time that the state machine gets from the log: log time (Log),
// which ends a ttl, and lease time (Lease). It also tells the operator when log time waits or is off
// (Watcher), and notices that this process was paused (PauseDetector).
//
// It reads no disk and no network: the node reports entries and the clocks of its peers. The node runs
// Watcher.Run and PauseDetector.Run as goroutines. Log, Lease and PauseDetector each have one lock, under
// which no other is taken.
package clock

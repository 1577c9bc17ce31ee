// Package maintenance has the background jobs that keep a node's state small and fast: the Sweeper, the
// jobs of the Disk, the KeyFilter and the ReplayCounter. They yield to callers.
//
// Each job sees its node through a host of a few methods, and the state through package apply. The Sweeper and
// the ReplayCounter change the state only by proposing commands. The Disk and the KeyFilter touch only this
// node's files and memory.
//
// The node runs each method whose name begins with Run or Watch as a goroutine. The only lock is
// ReplayCounter.mu, under which no other is taken. The KeyFilter takes the state's write lock at the
// beginning and the end of a build, but not in between.
package maintenance

// Package proposal queues the commands that callers want decided, and groups them into batches. A leader's
// batch becomes a log entry, and a follower's a message to the leader: Options.Send does that.
//
// Start at Batcher.Submit. The fairQueue chooses who is in the next batch, and the Window says when that
// may leave. A proposal ends as Committed, Rejected or Indeterminate. Its commands travel with their basis,
// so that the leader can refuse the outdated ones (Proposal.FindOutdatedCredentials).
//
// The package touches no disk, network or lock of the state. The node runs Batcher.Run as a goroutine, which
// starts one more for each batch under way. The locks are fairQueue.mu and Window.mu, and neither is taken
// under the other.
package proposal

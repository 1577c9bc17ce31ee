// Package replication sends a leader's entries and commit index to its followers. It decides what raft
// counts as stored there, so a mistake in it can commit an entry without a majority.
//
// A [Sender] stands between raft and the connections. It sends new entries while the leader's own disk writes them,
// in one stream for each follower, and answers raft's own calls with the stream's replies. What no stream
// carries, it sends in calls of limited size. It reads the raft log, and passes raft's writes on unchanged.
// It knows its node only as a [Node], and the network only as a [Port].
//
// Each stream has two goroutines, and each message with only the commit index has one. All start through
// Port.StartGoroutine. The node runs [Sender.NotifyCommitIndex] on a goroutine of its own.
//
// The locks are Followers.mu, and under it appendStream.mu. Port.StartGoroutine is also called under Followers.mu.
package replication

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Node is all that a Sender knows of its node. The methods are called concurrently.
type Node interface {
	// LeadsAt reports whether the node leads in term, with the server id at address.
	LeadsAt(term uint64, id raft.ServerID, address raft.ServerAddress) bool
	// Term returns raft's current term, or 0 before raft runs.
	Term() uint64
	// DiskStalls reports whether the node's disk has not responded in time.
	DiskStalls() bool
	// OverlapDistance returns the round trip to a majority if the node's entries may overlap, and otherwise 0.
	OverlapDistance() time.Duration
	// AppendLatency returns how long even the smallest append to the server id takes: a round trip, and a sync of
	// its disk. It is 0 if that is unknown.
	AppendLatency(id raft.ServerID) time.Duration
}

// Port is all that a Sender knows of the network.
type Port struct {
	// Raft makes single calls, and opens the connections of streams. It must allow MaxStreamCalls under way on one.
	// If it cannot open a connection, its error is an UnreachableError.
	Raft *raft.NetworkTransport
	// CallTimeout is how long Raft waits for a reply.
	CallTimeout time.Duration
	// AppendWithRetry is Raft.AppendEntries, repeated over another connection if a kept one is broken.
	AppendWithRetry func(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error
	// StartGoroutine runs f on a goroutine that the network waits for when it closes. It returns false if that is closed.
	StartGoroutine func(f func()) bool
}

// Sender sends the entries of one node, in all terms in which that leads.
type Sender struct {
	ctx  context.Context // ends when the network closes
	node Node
	port Port

	raftLog   sendWhileWritingLogStore // set before raft starts
	followers *Followers
	commits   *CommitNotifier

	silencedAt atomic.Pointer[time.Time] // when this leader last kept silent because of its disk
}

// NewSender returns a Sender whose streams and pauses end with ctx.
func NewSender(ctx context.Context, node Node, port Port) *Sender {
	commits := newCommitNotifier()
	return &Sender{ctx: ctx, node: node, port: port, followers: commits.followers, commits: commits}
}

// WasSilencedByDiskWithin reports whether this node has lately kept silent as leader because of its disk.
func (s *Sender) WasSilencedByDiskWithin(d time.Duration) bool {
	at := s.silencedAt.Load()
	return at != nil && time.Since(*at) <= d
}

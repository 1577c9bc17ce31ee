package replication

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/lab/nodetest"
)

// noopFSM is a state machine that stores nothing.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any                 { return nil }
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none") }
func (noopFSM) Restore(io.ReadCloser) error         { return nil }

// raftConfigWithLongTimeouts has timeouts that outlast the pauses of a busy machine.
// Use startElection to skip the first.
func raftConfigWithLongTimeouts(id string) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(id)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = nodetest.WaitLimit, nodetest.WaitLimit, nodetest.WaitLimit/2
	c.CommitTimeout = time.Hour
	c.Logger = hclog.NewNullLogger()
	return c
}

func raftConfigurationOf(nodes ...*switchableNode) (c raft.Configuration) {
	for _, m := range nodes {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(m.id), Address: raft.ServerAddress(m.addr())})
	}
	return c
}

// startElection starts an election on a follower that has never heard a leader. raft looks for
// its leader at once when its heartbeat timeout is lowered, by however little.
func startElection(t testing.TB, r *raft.Raft) {
	conf := r.ReloadableConfig()
	conf.HeartbeatTimeout--
	if err := r.ReloadConfig(conf); err != nil {
		t.Error(err)
	}
}

func acceptRaftRPC(rpc raft.RPC) {
	switch c := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		rpc.Respond(&raft.RequestVoteResponse{RPCHeader: c.RPCHeader, Term: c.Term, Granted: true}, nil)
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: c.RPCHeader, Term: c.Term, Granted: true}, nil)
	case *raft.AppendEntriesRequest:
		rpc.Respond(&raft.AppendEntriesResponse{
			RPCHeader: c.RPCHeader, Term: c.Term, Success: true,
			LastLog: c.PrevLogEntry + uint64(len(c.Entries)),
		}, nil)
	default:
		rpc.Respond(nil, errors.New("not played"))
	}
}

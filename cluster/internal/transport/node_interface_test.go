package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

// noopFSM is a state machine that stores nothing.
type noopFSM struct{}

func (noopFSM) Apply(*raft.Log) any                 { return nil }
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("none") }
func (noopFSM) Restore(io.ReadCloser) error         { return nil }

// testNode is a port whose node admits every caller that names itself.
type testNode struct {
	net *Network
	cfg Config
	log *slog.Logger
}

func (n *testNode) Hello(string) *peerpb.Hello { return &peerpb.Hello{NodeId: n.cfg.NodeID} }

func (n *testNode) RespondToHello(_ byte, h *peerpb.Hello) *peerpb.HelloReply {
	if h.NodeId == "" {
		return &peerpb.HelloReply{Refused: "the hello names no node"}
	}
	return &peerpb.HelloReply{NodeId: n.cfg.NodeID}
}

func (*testNode) Check(_ string, r *peerpb.HelloReply) error {
	if r.Refused != "" {
		return errors.New(r.Refused)
	}
	return nil
}

func (*testNode) ObserveHelloReply(*peerpb.HelloReply)                   {}
func (*testNode) Refuses(string) string                                  { return "" }
func (*testNode) LeadsAt(uint64, raft.ServerID, raft.ServerAddress) bool { return false }
func (*testNode) DiskStalls() bool                                       { return false }
func (*testNode) OverlapDistance() time.Duration                         { return 0 }
func (*testNode) AppendLatency(raft.ServerID) time.Duration              { return 0 }
func (*testNode) Term() uint64                                           { return 0 }

// newTestNodes returns nodes n1, n2 and so on.
func newTestNodes(t *testing.T, count int) []*testNode {
	t.Helper()
	return newTestNodesWith(t, count, func(*testNode) {})
}

// newTestNodesWith is newTestNodes with a function that changes each node first.
func newTestNodesWith(t *testing.T, count int, change func(*testNode)) []*testNode {
	t.Helper()
	nodes, first := make([]*testNode, count), nodetest.FreePorts(t, count)
	for i := range nodes {
		l, err := net.Listen("tcp", nodetest.Address(first+i))
		if err != nil {
			t.Fatal(err)
		}
		nodes[i] = newNodeOnListener(l, fmt.Sprint("n", i+1))
		change(nodes[i])
		nodes[i].openNetwork()
		t.Cleanup(nodes[i].net.Close)
	}
	return nodes
}

func newNodeOnListener(l net.Listener, id string) *testNode {
	return &testNode{
		cfg: Config{NodeID: id, Listener: l, PeerAdvertise: l.Addr().String(), Wall: time.Now, ElectionTimeout: nodetest.WaitLimit},
		log: slog.New(slog.DiscardHandler),
	}
}

func (n *testNode) openNetwork() { n.net = Open(n.cfg, n, n.log, hclog.NewNullLogger()) }

func (n *testNode) addr() string { return n.cfg.PeerAdvertise }

func contextWithTestTimeout(t testing.TB) context.Context {
	ctx, cancel := nodetest.WithElasticTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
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

package replication_test

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/onced/onced/cluster/internal/replication"
	"github.com/onced/onced/cluster/internal/transport"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

func init() { replication.OpenNetwork = openNetwork }

func openNetwork(
	id, addr string, node replication.Node, port net.Listener, dial func(context.Context, string) (net.Conn, error),
) replication.Network {
	cfg := transport.Config{NodeID: id, Listener: port, PeerAdvertise: addr, Wall: time.Now, ElectionTimeout: nodetest.WaitLimit, Dial: dial}
	n := transport.Open(cfg, admittingNode{node, id}, slog.New(slog.DiscardHandler), hclog.NewNullLogger())
	return replication.Network{Sender: n.Sender, RaftTransport: n.RaftTransport, Close: n.Close}
}

// admittingNode admits every other node.
type admittingNode struct {
	replication.Node
	id string
}

func (n admittingNode) Hello(string) *peerpb.Hello { return &peerpb.Hello{NodeId: n.id} }

func (n admittingNode) RespondToHello(byte, *peerpb.Hello) *peerpb.HelloReply {
	return &peerpb.HelloReply{NodeId: n.id}
}

func (admittingNode) ObserveHelloReply(*peerpb.HelloReply)   {}
func (admittingNode) Check(string, *peerpb.HelloReply) error { return nil }
func (admittingNode) Refuses(string) string                  { return "" }

// Package transport is the port between nodes: connections, TLS and frames, the calls of one
// node to another, and raft's transport. Whom a node admits is decided by its Greeter, and which
// entries a leader sends by package replication.
package transport

import (
	"context"
	"net"
	"time"

	"github.com/onced/onced/cluster/internal/replication"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/internal/pki"
)

// Greeter says who a node is, and judges who the others are.
type Greeter interface {
	// Hello returns the hello for the node at addr.
	Hello(addr string) *peerpb.Hello
	// RespondToHello returns the reply to the hello of a connection of this kind.
	RespondToHello(kind byte, hello *peerpb.Hello) *peerpb.HelloReply
	// ObserveHelloReply gets every reply to a hello, and may turn it into a refusal.
	ObserveHelloReply(reply *peerpb.HelloReply)
	// Check returns an error unless the reply is of the node that belongs at addr, and accepts.
	Check(addr string, reply *peerpb.HelloReply) error
}

// Node is all that a Network knows of its node. The methods are called concurrently, from Open on.
type Node interface {
	Greeter
	replication.Node
	// Refuses returns why the node accepts no raft connection of the node id, or "".
	Refuses(id string) string
}

// Config has the settings of a Network. The fields mean what they do in package cluster.
type Config struct {
	NodeID          string
	Listener        net.Listener
	PeerAdvertise   string
	TLS             *pki.Source
	PlaintextToo    bool
	Wall            func() time.Time
	Level           uint32 // the highest feature level that the node knows
	ElectionTimeout time.Duration
	Dial            func(ctx context.Context, addr string) (net.Conn, error) // nil: TCP
}

// isClosed reports whether c is closed. Nothing may ever be sent on c.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

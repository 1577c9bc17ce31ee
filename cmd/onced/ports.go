package main

import (
	"fmt"
	"net"
	"strconv"

	"github.com/onced/onced/internal/clusterdir"
)

func httpPort(base, i int) int { return base + clusterdir.PortStep*(i-1) }

// portBlock has the open listeners of nodes 1 to n: for each node one for HTTP, and one
// for the other nodes.
type portBlock struct {
	base  int
	http  []net.Listener
	peers []net.Listener
}

// busyPortError says which port of a block is in use.
type busyPortError struct {
	port int
	err  error
}

func (e *busyPortError) Error() string {
	return fmt.Sprintf("port %d cannot be listened on: %v", e.port, rootCause(e.err))
}

// bindBlock listens on all ports of the block. If one is busy, it listens on none, and
// returns a *busyPortError.
func bindBlock(base, nodes int) (*portBlock, error) {
	b := &portBlock{base: base}
	for i := 1; i <= nodes; i++ {
		for _, kind := range []*[]net.Listener{&b.http, &b.peers} {
			port := httpPort(base, i)
			if kind == &b.peers {
				port++
			}
			l, err := listenLoopback(port)
			if err != nil {
				b.close()
				return nil, &busyPortError{port, err}
			}
			*kind = append(*kind, l)
		}
	}
	return b, nil
}

// bindFreeBlock binds the default block or, if that is busy, the next free one. first
// then says why the default block was not possible.
func bindFreeBlock(nodes int) (b *portBlock, first error, err error) {
	for base := clusterdir.DefaultPort; httpPort(base, nodes)+1 <= 65535; base += clusterdir.PortStep * nodes {
		b, err = bindBlock(base, nodes)
		if err == nil {
			return b, first, nil
		}
		if first == nil {
			first = err
		}
	}
	return nil, first, err
}

func (b *portBlock) close() {
	for _, l := range append(b.http, b.peers...) {
		l.Close()
	}
}

func listenLoopback(port int) (net.Listener, error) {
	return net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
}

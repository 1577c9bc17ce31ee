package scale

import (
	"io"
	"net"
	"sync/atomic"
)

// countingProxy passes connections on to a node's peer port, and counts the bytes that the node is sent.
type countingProxy struct {
	net.Listener
	sent atomic.Int64
}

// startCountingProxy listens at the address from, until it is closed.
func startCountingProxy(from, to string) (*countingProxy, error) {
	l, err := net.Listen("tcp", from)
	if err != nil {
		return nil, err
	}
	m := &countingProxy{Listener: l}
	go func() {
		for caller, err := l.Accept(); err == nil; caller, err = l.Accept() {
			go m.forward(caller, to)
		}
	}()
	return m, nil
}

// forward ends both connections when either ends. The nodes report what they miss.
func (p *countingProxy) forward(caller net.Conn, to string) {
	defer caller.Close()
	node, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	go func() {
		defer node.Close()
		_, _ = io.Copy(node, io.TeeReader(caller, p))
	}()
	_, _ = io.Copy(caller, node)
}

func (p *countingProxy) Write(b []byte) (int, error) {
	p.sent.Add(int64(len(b)))
	return len(b), nil
}

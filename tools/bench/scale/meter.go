package scale

import (
	"io"
	"net"
	"sync/atomic"
)

// meter passes connections on to a node's peer port, and counts the bytes that the node is sent.
type meter struct {
	net.Listener
	sent atomic.Int64
}

// newMeter listens at the address from, until it is closed.
func newMeter(from, to string) (*meter, error) {
	l, err := net.Listen("tcp", from)
	if err != nil {
		return nil, err
	}
	m := &meter{Listener: l}
	go func() {
		for caller, err := l.Accept(); err == nil; caller, err = l.Accept() {
			go m.pass(caller, to)
		}
	}()
	return m, nil
}

// pass ends both connections when either ends. The nodes report what they miss.
func (m *meter) pass(caller net.Conn, to string) {
	defer caller.Close()
	node, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	go func() {
		defer node.Close()
		_, _ = io.Copy(node, io.TeeReader(caller, m))
	}()
	_, _ = io.Copy(caller, node)
}

func (m *meter) Write(b []byte) (int, error) {
	m.sent.Add(int64(len(b)))
	return len(b), nil
}

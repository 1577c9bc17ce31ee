package main

import (
	"bytes"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// network carries all connections between programs, and can cut them without root.
type network struct{ cut atomic.Pointer[partition] }

// proxyLink is a TCP proxy before one port of a program.
type proxyLink struct {
	network     *network
	to          *program
	front, back string // where others call, and where the program listens
}

// serve listens only while the program does: a guard must be able to tell a refused
// connection from a broken one.
func (l *proxyLink) serve(ended <-chan struct{}) {
	var listener net.Listener
	for listener == nil {
		select {
		case <-ended:
			return
		case <-time.After(10 * time.Millisecond):
		}
		if c, err := net.Dial("tcp", l.back); err == nil {
			c.Close()
			listener, _ = net.Listen("tcp", l.front)
		}
	}
	go func() {
		<-ended
		listener.Close()
	}()
	for {
		in, err := listener.Accept()
		if err != nil {
			return
		}
		go l.proxyConnection(in.(*net.TCPConn))
	}
}

type connection struct {
	*proxyLink
	socket uint32 // the inode of the caller's end
	opened time.Time
}

func (l *proxyLink) proxyConnection(in *net.TCPConn) {
	defer in.Close()
	c := connection{l, peerSocketInode(in), time.Now()}
	out, err := net.Dial("tcp", l.back)
	if err != nil {
		_ = in.SetLinger(0)
		return
	}
	defer out.Close()
	var calls sync.WaitGroup
	calls.Go(func() { c.copy(out.(*net.TCPConn), in, false) })
	c.copy(in, out.(*net.TCPConn), true)
	calls.Wait()
}

func (c connection) copy(dst, src *net.TCPConn, isResponse bool) {
	buffer := make([]byte, 2<<10)
	for {
		n, err := src.Read(buffer)
		if cut := c.network.cut.Load(); cut != nil && !cut.waitToPass(c, n, isResponse) {
			break
		}
		if err == io.EOF {
			_ = dst.CloseWrite()
			return
		}
		if err != nil {
			break
		}

		if !isResponse && !bytes.HasPrefix(buffer[:n], []byte("GET ")) {
			c.to.calls.Add(1)
		}
		if _, err := dst.Write(buffer[:n]); err != nil {
			break
		}
		if n == len(buffer) && n < 64<<10 {
			buffer = make([]byte, 2*n)
		}
	}

	for _, end := range []*net.TCPConn{src, dst} {
		_ = end.SetLinger(0)
		end.Close()
	}
}

// partition holds what two sides send each other, and delivers it late, as TCP does. With
// reset it holds only the responses of side one, and then breaks their connections.
type partition struct {
	one, other *partitionSide // other is nil for everybody
	reset      bool
	held       atomic.Int64 // bytes
	drops      atomic.Bool  // what it holds is never delivered
	healed     chan struct{}
}

func (n *network) startPartition(one, other *partitionSide, reset bool) *partition {
	c := &partition{one: one, other: other, reset: reset, healed: make(chan struct{})}
	n.cut.Store(c)
	return c
}

func (n *network) heal() { close(n.cut.Swap(nil).healed) }

// waitToPass waits while the partition holds n bytes, and reports whether they may go on.
func (p *partition) waitToPass(c connection, n int, isResponse bool) bool {
	if p.reset && (!isResponse || !p.one.serves(c)) {
		return true
	}
	if p.one.serves(c) && p.other.opened(c) || p.other.serves(c) && p.one.opened(c) {
		p.held.Add(int64(n))
		<-p.healed
		return !p.reset && !p.drops.Load()
	}
	return true
}

func portOf(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

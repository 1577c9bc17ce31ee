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
type network struct{ cut atomic.Pointer[cut] }

// link is a TCP proxy before one port of a program.
type link struct {
	network     *network
	to          *program
	front, back string // where others call, and where the program listens
}

// serve listens only while the program does: a guard must be able to tell a refused
// connection from a broken one.
func (l *link) serve(ended <-chan struct{}) {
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
		go l.carry(in.(*net.TCPConn))
	}
}

type connection struct {
	*link
	socket uint32 // the inode of the caller's end
	opened time.Time
}

func (l *link) carry(in *net.TCPConn) {
	defer in.Close()
	c := connection{l, farInode(in), time.Now()}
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

func (c connection) copy(dst, src *net.TCPConn, answer bool) {
	buffer := make([]byte, 2<<10)
	for {
		n, err := src.Read(buffer)
		if cut := c.network.cut.Load(); cut != nil && !cut.pass(c, n, answer) {
			break
		}
		if err == io.EOF {
			_ = dst.CloseWrite()
			return
		}
		if err != nil {
			break
		}

		if !answer && !bytes.HasPrefix(buffer[:n], []byte("GET ")) {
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

// cut holds what two sides send each other, and delivers it late, as TCP does. With
// reset it holds only the responses of side one, and then breaks their connections.
type cut struct {
	one, other *side // other is nil for everybody
	reset      bool
	held       atomic.Int64 // bytes
	over       chan struct{}
}

func (n *network) sever(one, other *side, reset bool) *cut {
	c := &cut{one: one, other: other, reset: reset, over: make(chan struct{})}
	n.cut.Store(c)
	return c
}

func (n *network) heal() { close(n.cut.Swap(nil).over) }

// pass waits while the partition holds n bytes, and reports whether they may go on.
func (k *cut) pass(c connection, n int, answer bool) bool {
	if k.reset && (!answer || !k.one.serves(c)) {
		return true
	}
	if k.one.serves(c) && k.other.opened(c) || k.other.serves(c) && k.one.opened(c) {
		k.held.Add(int64(n))
		<-k.over
		return !k.reset
	}
	return true
}

func portOf(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

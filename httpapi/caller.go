package httpapi

import (
	"context"
	"net"
	"sync"
	"syscall"

	"github.com/onced/onced/internal/hangup"
)

// callerKey is the context key of a call's caller.
type callerKey struct{}

// caller is the other end of a connection. A read from the connection notices that it
// was closed, but only after some time: after a pause of this process, calls could be
// decided before that. So the connection itself is checked last.
type caller struct {
	conn syscall.RawConn
	raw  net.Conn

	mu   sync.Mutex
	gone bool
	look func(fd uintptr) // allocated once
}

// withCaller is an http.Server.ConnContext.
func withCaller(ctx context.Context, c net.Conn) context.Context {
	for {
		inner, ok := c.(interface{ NetConn() net.Conn })
		if !ok {
			break
		}
		c = inner.NetConn()
	}
	s, ok := c.(syscall.Conn)
	if !ok {
		return ctx
	}
	conn, err := s.SyscallConn()
	if err != nil {
		return ctx
	}
	x := &caller{conn: conn, raw: c}
	x.look = func(fd uintptr) { x.gone = hangup.OnSocket(fd) }
	return context.WithValue(ctx, callerKey{}, x)
}

// callerOf returns the caller in ctx, or nil if its connection cannot be checked.
func callerOf(ctx context.Context) *caller {
	c, _ := ctx.Value(callerKey{}).(*caller)
	return c
}

// left reports whether the caller has closed its connection, or its half of it.
func (c *caller) left() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.gone && c.conn.Control(c.look) != nil {
		c.gone = true // closed on this side
	}
	return c.gone
}

// keepLittle limits how much the kernel buffers for a caller that does not read.
func (c *caller) keepLittle(bytes int) {
	if c == nil {
		return
	}
	if w, ok := c.raw.(interface{ SetWriteBuffer(bytes int) error }); ok {
		_ = w.SetWriteBuffer(bytes) // on an error the default limit applies
	}
}

package handshake

import (
	"context"
	"crypto/tls"
	"net"
)

// Server does the server's handshake on raw, and computes only while it holds a slot. ctx limits
// it, including the waits for a slot. After an error the caller must close raw.
func (l *Limiter) Server(ctx context.Context, raw net.Conn, config *tls.Config) (*tls.Conn, error) {
	c := &tlsHandshakeLimitedConn{Conn: raw, ctx: ctx, limiter: l}
	return c.runHandshake(tls.Server(c, config))
}

// Client is Server for the side that has dialled.
func (l *Limiter) Client(ctx context.Context, raw net.Conn, config *tls.Config) (*tls.Conn, error) {
	c := &tlsHandshakeLimitedConn{Conn: raw, ctx: ctx, limiter: l}
	if err := c.acquireSlot(); err != nil { // the hello has new keys
		return nil, err
	}
	return c.runHandshake(tls.Client(c, config))
}

// tlsHandshakeLimitedConn holds a slot from each arrival of data until the handshake uses the network again.
// So a connection that waits for its peer holds none, however the peer's messages are split.
type tlsHandshakeLimitedConn struct {
	net.Conn
	ctx       context.Context
	limiter   *Limiter // nil after the handshake
	holdsSlot bool
	unread    []byte
}

// flightBytes is enough for all that a peer usually sends before it waits.
const flightBytes = 4 << 10

func (c *tlsHandshakeLimitedConn) runHandshake(secure *tls.Conn) (*tls.Conn, error) {
	defer func() {
		c.releaseSlot()
		c.ctx, c.limiter = nil, nil
	}()
	if err := secure.HandshakeContext(c.ctx); err != nil {
		return nil, err
	}
	return secure, nil
}

func (c *tlsHandshakeLimitedConn) acquireSlot() error {
	err := c.limiter.acquireSlot(c.ctx)
	c.holdsSlot = err == nil
	return err
}

func (c *tlsHandshakeLimitedConn) releaseSlot() {
	if c.holdsSlot {
		c.holdsSlot = false
		c.limiter.releaseSlot()
	}
}

func (c *tlsHandshakeLimitedConn) Read(b []byte) (int, error) {
	if c.unread == nil && c.limiter == nil {
		return c.Conn.Read(b)
	}
	if c.unread == nil {
		c.releaseSlot()
		flight := make([]byte, flightBytes)
		n, err := c.Conn.Read(flight)
		if n == 0 {
			return 0, err
		}
		c.unread = flight[:n]
	}
	if c.limiter != nil && !c.holdsSlot {
		if err := c.acquireSlot(); err != nil {
			return 0, err
		}
	}
	n := copy(b, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}

func (c *tlsHandshakeLimitedConn) Write(b []byte) (int, error) {
	c.releaseSlot()
	return c.Conn.Write(b)
}

// NetConn returns the underlying connection.
func (c *tlsHandshakeLimitedConn) NetConn() net.Conn { return c.Conn }

package handshake

import (
	"context"
	"crypto/tls"
	"net"
)

// Server does the server's handshake on raw, in turns. ctx limits it, including the waits for a
// turn. After an error the caller must close raw.
func (t *Turns) Server(ctx context.Context, raw net.Conn, config *tls.Config) (*tls.Conn, error) {
	c := &conn{Conn: raw, ctx: ctx, turns: t}
	return c.shake(tls.Server(c, config))
}

// Client is Server for the side that has dialled.
func (t *Turns) Client(ctx context.Context, raw net.Conn, config *tls.Config) (*tls.Conn, error) {
	c := &conn{Conn: raw, ctx: ctx, turns: t}
	if err := c.take(); err != nil { // the hello has new keys
		return nil, err
	}
	return c.shake(tls.Client(c, config))
}

// conn holds a turn from each arrival of data until the handshake uses the network again. So a
// connection that waits for its peer holds none, however the peer's messages are split.
type conn struct {
	net.Conn
	ctx    context.Context
	turns  *Turns // nil after the handshake
	inTurn bool
	unread []byte
}

// flightBytes is room for all that a peer usually sends before it waits.
const flightBytes = 4 << 10

func (c *conn) shake(secure *tls.Conn) (*tls.Conn, error) {
	defer func() {
		c.give()
		c.ctx, c.turns = nil, nil
	}()
	if err := secure.HandshakeContext(c.ctx); err != nil {
		return nil, err
	}
	return secure, nil
}

func (c *conn) take() error {
	err := c.turns.take(c.ctx)
	c.inTurn = err == nil
	return err
}

func (c *conn) give() {
	if c.inTurn {
		c.inTurn = false
		c.turns.give()
	}
}

func (c *conn) Read(b []byte) (int, error) {
	if c.unread == nil && c.turns == nil {
		return c.Conn.Read(b)
	}
	if c.unread == nil {
		c.give()
		flight := make([]byte, flightBytes)
		n, err := c.Conn.Read(flight)
		if n == 0 {
			return 0, err
		}
		c.unread = flight[:n]
	}
	if c.turns != nil && !c.inTurn {
		if err := c.take(); err != nil {
			return 0, err
		}
	}
	n := copy(b, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}

func (c *conn) Write(b []byte) (int, error) {
	c.give()
	return c.Conn.Write(b)
}

// NetConn returns the underlying connection.
func (c *conn) NetConn() net.Conn { return c.Conn }

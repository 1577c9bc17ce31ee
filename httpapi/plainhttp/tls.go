package plainhttp

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"time"
)

// tlsHandshakeByte is the first byte of a TLS connection. No HTTP request begins with it.
const tlsHandshakeByte = 0x16

// handshakeTLS does the TLS handshake of a new connection. It returns false if the connection
// has ended. It runs on the connection's own goroutine, so that a slow caller delays
// nobody else.
func (c *conn) handshakeTLS() bool {
	if c.server.tls == nil {
		return true
	}

	ctx := context.Background()
	if t := c.server.http.ReadHeaderTimeout; t > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t)
		defer cancel()
		_ = c.raw.SetDeadline(time.Now().Add(t))
	}

	n, _ := c.raw.Read(c.in[:cap(c.in)])
	c.in = c.in[:n]
	switch {
	case n == 0:
		return false
	case c.in[0] != tlsHandshakeByte && c.server.PlaintextToo:
		return c.raw.SetDeadline(time.Time{}) == nil
	case c.in[0] != tlsHandshakeByte:
		_, _ = io.WriteString(c.raw, "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"+
			"This port speaks HTTPS: write https:// for http://\n")
		return false
	}

	t, err := c.server.handshakes.Server(ctx, &connWithBufferedData{Conn: c.raw, buffered: bytes.Clone(c.in)}, c.server.tls)
	c.in = c.in[:0]
	if err != nil {
		c.server.logTLSHandshakeFailure(c.raw.RemoteAddr(), err)
		return false
	}

	state := t.ConnectionState()
	c.req.TLS = &state
	c.mu.Lock()
	defer c.mu.Unlock()
	c.net = t
	return !c.closedWhileIdle && c.raw.SetDeadline(time.Time{}) == nil
}

// handedOverConnContextKey is the context key of a connection that was handed over.
type handedOverConnContextKey struct{}

// configureNetHTTPForHandover prepares s, net/http's server, for connections that were handed over.
// With their first request they keep their slot among MaxConns. The request also gets its TLS
// state, which net/http does not see.
func configureNetHTTPForHandover(s *http.Server) {
	inner := s.ConnContext
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if b, ok := c.(*connWithBufferedData); ok {
			ctx = context.WithValue(ctx, handedOverConnContextKey{}, b)
		}
		if inner != nil {
			ctx = inner(ctx, c)
		}
		return ctx
	}

	innerConnState := s.ConnState
	s.ConnState = func(c net.Conn, state http.ConnState) {
		if b, ok := c.(*connWithBufferedData); ok && state == http.StateIdle {
			b.slot.markIdle()
		}
		if innerConnState != nil {
			innerConnState(c, state)
		}
	}

	h := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if b, ok := r.Context().Value(handedOverConnContextKey{}).(*connWithBufferedData); ok {
			if !b.slot.tryMarkBusy() {
				panic(http.ErrAbortHandler)
			}
			b.slot.markFirstRequestReceived()
			b.slot.visit.RecordRequest(r)
			if before := b.slot.server.BeforeRequest; before != nil {
				before(r.URL.Path)
			}
			if b.slot.visit.MustCloseAfterRequest() {
				w.Header().Set("Connection", "close")
			}
			if b.tls != nil {
				r.TLS = b.tls
			}
		}
		h.ServeHTTP(w, r)
	})
}

package plainhttp

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"time"
)

const (
	initialBufferSize = 4 << 10  // initial size of the read buffer
	maxIdleBufferSize = 32 << 10 // larger buffers are not kept while a connection is idle
	// maxLargeBufferBytes limits those larger buffers, over all connections. Further large requests
	// go to net/http, which leaves a body in the socket until the handler reads it.
	maxLargeBufferBytes = 32 << 20
	// partialRequestTimeout is how long the rest of a request may take. Slower callers are handed
	// over to net/http, which has its own timeouts.
	partialRequestTimeout = time.Second
)

// conn is a connection that has sent only plain requests so far.
type conn struct {
	server           *Server
	raw              net.Conn
	net              net.Conn           // the connection to read and write: raw, or TLS on top of it; changes once, with mu held
	cancel           context.CancelFunc // cancels the contexts of this connection's calls
	slot             *connSlot
	req              plainRequest
	resp             responseWriter
	in               []byte // data that was read but not served yet
	largeBufferBytes int64  // this connection's part of Server.largeBufferBytes
	readDeadline     coarseDeadline
	writeDeadline    coarseDeadline
	hasServedRequest bool // a request has been served
	lastWasPost      bool // the last request was a POST; an empty line after it is skipped, as net/http does

	mu              sync.Mutex // guards all below
	calling         bool       // a call is in progress
	callStarted     time.Time
	closedWhileIdle bool               // closed while it was idle
	watcher         *disconnectWatcher // watches the caller of the current call; nil: nobody does
}

func newConn(s *Server, base context.Context, p *connSlot) *conn {
	c := p.conn
	x := &conn{server: s, raw: c, net: c, in: make([]byte, 0, initialBufferSize), slot: p}
	if s.http.ConnContext != nil {
		base = s.http.ConnContext(base, c)
	}
	ctx, cancel := context.WithCancel(context.WithValue(base, http.LocalAddrContextKey, c.LocalAddr()))
	x.cancel = cancel
	r := http.Request{Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, RemoteAddr: c.RemoteAddr().String(), Header: http.Header{}}
	x.req.Request = *r.WithContext(ctx)
	x.resp.conn, x.resp.header = x, http.Header{}
	x.readDeadline.set, x.writeDeadline.set = c.SetReadDeadline, c.SetWriteDeadline
	return x
}

// serve handles requests until the connection ends or is handed over to net/http.
func (c *conn) serve() {
	defer c.server.untrackConn(c)
	handed := false
	defer func() {
		c.cancel()
		c.trackLargeBufferSize(0)
		if !handed {
			_ = c.net.Close()
			c.slot.release()
		}
	}()

	if !c.handshakeTLS() {
		return
	}
	for {
		result, n := c.readRequest()
		if !c.slot.tryMarkBusy() {
			return
		}

		if result == parsePlain && slices.Contains(c.server.Streams, c.req.url.Path) {
			result = parseNotPlain
		}
		switch {
		case result == parseNotPlain:
			_ = c.net.SetReadDeadline(time.Time{})
			handed = true
			c.server.handover.passToNetHTTP(&connWithBufferedData{
				Conn: c.net, buffered: bytes.Clone(c.in), tls: c.req.TLS, slot: c.slot,
			})
			return
		case result == parseIncomplete || !c.markCallStarted():
			return
		}

		if !c.hasServedRequest {
			c.hasServedRequest = true
			c.slot.markFirstRequestReceived()
		}
		c.slot.visit.RecordRequest(&c.req.Request)
		ok := c.handleAndRespond()

		more := c.markCallEnded()
		c.in = append(c.in[:copy(c.in, c.in[n:])], more...)
		c.lastWasPost = c.req.Method == http.MethodPost
		if !ok || c.server.closing.Load() { // a shutdown during the write has left this connection open
			return
		}
		if len(c.in) == 0 {
			c.slot.markIdle()
		}
	}
}

// readRequest reads until a request is complete. parseIncomplete means that the connection has
// ended.
func (c *conn) readRequest() (requestParseStatus, int) {
	c.skipCRLFAfterPost()
	if len(c.in) == 0 && cap(c.in) > maxIdleBufferSize {
		c.in = make([]byte, 0, initialBufferSize)
		c.trackLargeBufferSize(0)
	}

	if len(c.in) > 0 {
		if result, n := c.req.parse(c.in); result != parseIncomplete {
			return result, n
		}
	}

	if len(c.in) == 0 {
		wait := c.server.http.IdleTimeout
		if !c.hasServedRequest {
			wait = c.server.http.ReadHeaderTimeout
		}
		c.readDeadline.setApproximately(wait)
	}

	for begun := false; ; {
		if len(c.in) > 0 && !begun { // one deadline, however many reads the request takes
			begun = true
			c.readDeadline.setExactly(partialRequestTimeout)
		}
		if len(c.in) == cap(c.in) {
			if size := 2 * cap(c.in); size > maxIdleBufferSize && c.trackLargeBufferSize(size) > maxLargeBufferBytes {
				return parseNotPlain, 0
			}
			c.in = append(make([]byte, 0, 2*cap(c.in)), c.in...)
		}

		n, err := c.net.Read(c.in[len(c.in):cap(c.in)])
		c.in = c.in[:len(c.in)+n]
		if n > 0 && !c.skipCRLFAfterPost() {
			if result, n := c.req.parse(c.in); result != parseIncomplete {
				return result, n
			}
		}

		switch {
		case err == nil:
		case len(c.in) > 0 && errors.Is(err, os.ErrDeadlineExceeded):
			return parseNotPlain, 0
		case len(c.in) > 0 && !c.wasClosedWhileIdle():
			return parseNotPlain, 0 // net/http responds to an incomplete request, or closes
		default:
			return parseIncomplete, 0
		}
	}
}

// trackLargeBufferSize records the size of this connection's large buffer, and returns the total of
// all connections.
func (c *conn) trackLargeBufferSize(size int) int64 {
	more := int64(size) - c.largeBufferBytes
	c.largeBufferBytes = int64(size)
	return c.server.largeBufferBytes.Add(more)
}

// skipCRLFAfterPost removes one CRLF after a POST. It returns true if more data is needed,
// because there is only half of the CRLF or nothing after it.
func (c *conn) skipCRLFAfterPost() bool {
	if !c.lastWasPost || len(c.in) == 0 {
		return false
	}
	if string(c.in) == "\r" {
		return true
	}
	c.lastWasPost = false
	if string(c.in[:min(2, len(c.in))]) == "\r\n" {
		c.in = c.in[:copy(c.in, c.in[2:])]
	}
	return len(c.in) == 0
}

// markCallStarted marks a call as in progress. It returns false if the connection has just been
// closed.
func (c *conn) markCallStarted() bool {
	c.mu.Lock()
	c.calling, c.callStarted = !c.closedWhileIdle, time.Now()
	calling := c.calling
	c.mu.Unlock()
	c.server.wakeDisconnectWatchLoop()
	return calling
}

// markCallEnded stops watching the caller, and returns the data that the watcher has read.
func (c *conn) markCallEnded() []byte {
	c.mu.Lock()
	w := c.watcher
	c.calling, c.watcher = false, nil
	c.mu.Unlock()
	if w == nil {
		return nil
	}
	c.readDeadline.at = time.Time{} // the watcher has changed the deadline
	return w.stop()
}

// closeIfIdle closes the connection unless a call is in progress.
func (c *conn) closeIfIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.calling {
		c.closedWhileIdle = true
		_ = c.net.Close()
	}
}

func (c *conn) wasClosedWhileIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closedWhileIdle
}

// watchLongCallForDisconnect starts to watch the caller if its call has lasted long enough, and
// reports whether a call is in progress.
func (c *conn) watchLongCallForDisconnect(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calling && c.watcher == nil && now.Sub(c.callStarted) >= hangupWatchInterval {
		c.watcher = startDisconnectWatcher(c.net, c.cancel)
	}
	return c.calling
}

// handleAndRespond runs the handler, and sends the response. It returns false if the connection
// must be closed.
func (c *conn) handleAndRespond() (ok bool) {
	c.resp.reset()
	if before := c.server.BeforeRequest; before != nil {
		before(c.req.url.Path)
	}
	if !c.runHandler() {
		return false
	}

	if before := c.server.BeforeResponse; before != nil {
		before(c.req.url.Path)
	}
	last := c.shouldCloseAfterResponse()
	if c.resp.streaming { // the header may have promised another request
		return c.resp.left == 0 && !c.resp.failed && !last && c.req.Context().Err() == nil
	}

	out := c.resp.assembleResponse(last)
	if t := c.server.http.WriteTimeout; t > 0 {
		c.writeDeadline.setApproximately(t)
	}
	_, err := c.net.Write(out)

	if cap(c.resp.out) > maxIdleBufferSize {
		c.resp.out = nil
	}
	if cap(c.resp.body) > maxIdleBufferSize {
		c.resp.body = nil
	}
	return err == nil && !last && c.req.Context().Err() == nil
}

// shouldCloseAfterResponse reports whether the connection ends after the current response.
func (c *conn) shouldCloseAfterResponse() bool {
	return c.resp.hasConnectionClose() || c.server.closing.Load() || c.slot.visit.MustCloseAfterRequest()
}

// runHandler calls the handler. It returns false after a panic, which ends only this
// connection.
func (c *conn) runHandler() (ok bool) {
	defer func() {
		if cause := recover(); cause != nil && cause != http.ErrAbortHandler {
			c.server.logf("plainhttp: panic serving %s: %v\n%s", c.req.RemoteAddr, cause, debug.Stack())
		}
	}()
	c.server.handler.ServeHTTP(&c.resp, &c.req.Request)
	return true
}

// coarseDeadline is the read or write deadline of a connection. Changing the timer for each
// request costs as much as parsing it, so it is changed in larger steps.
type coarseDeadline struct {
	set func(time.Time) error
	at  time.Time // as set; zero: not known
}

// setApproximately sets the deadline to t from now, or up to an eighth less. 0 means no limit.
func (d *coarseDeadline) setApproximately(t time.Duration) {
	if t <= 0 {
		d.at = time.Time{}
		_ = d.set(d.at)
		return
	}
	at := time.Now().Add(t)
	if moved := at.Sub(d.at); moved < 0 || moved > t/8 {
		d.at = at
		_ = d.set(at)
	}
}

func (d *coarseDeadline) setExactly(t time.Duration) {
	d.at = time.Time{} // setApproximately must not rely on this deadline
	_ = d.set(time.Now().Add(t))
}

// disconnectWatcher reads from a connection during a call, to notice that the caller has
// disconnected.
type disconnectWatcher struct {
	net  net.Conn
	done chan struct{}
	got  [1]byte // first byte of the next request
	n    int
}

func startDisconnectWatcher(c net.Conn, gone context.CancelFunc) *disconnectWatcher {
	w := &disconnectWatcher{net: c, done: make(chan struct{})}
	_ = c.SetReadDeadline(time.Time{})
	go func() {
		defer close(w.done)
		var err error
		if w.n, err = c.Read(w.got[:]); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			gone()
		}
	}()
	return w
}

// stop stops watching and returns what was read.
func (w *disconnectWatcher) stop() []byte {
	_ = w.net.SetReadDeadline(time.Unix(1, 0)) // long ago, which ends the read
	<-w.done
	return w.got[:w.n]
}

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
	firstRoom   = 4 << 10  // initial size of the read buffer
	largestRoom = 32 << 10 // larger buffers are not kept while a connection is idle
	// mostBuffered limits those larger buffers, over all connections. Further large requests
	// go to net/http, which leaves a body in the socket until the handler reads it.
	mostBuffered = 32 << 20
	// patience is how long the rest of a request may take. Slower callers are handed
	// over to net/http, which has its own timeouts.
	patience = time.Second
)

// conn is a connection that has sent only plain requests so far.
type conn struct {
	server *Server
	raw    net.Conn
	net    net.Conn           // the connection to read and write: raw, or TLS on top of it; changes once, with mu held
	cancel context.CancelFunc // cancels the contexts of this connection's calls
	place  *place
	req    request
	resp   response
	in     []byte // data that was read but not served yet
	large  int64  // what in counts in Server.buffered
	reads  deadline
	writes deadline
	used   bool // a request has been served
	posted bool // the last request was a POST; an empty line after it is skipped, as net/http does

	mu      sync.Mutex // guards all below
	calling bool       // a call is in progress
	since   time.Time
	ended   bool    // closed while it was idle
	watcher *hangUp // watches the caller of the current call; nil: nobody does
}

func newConn(s *Server, base context.Context, p *place) *conn {
	c := p.conn
	x := &conn{server: s, raw: c, net: c, in: make([]byte, 0, firstRoom), place: p}
	if s.http.ConnContext != nil {
		base = s.http.ConnContext(base, c)
	}
	ctx, cancel := context.WithCancel(context.WithValue(base, http.LocalAddrContextKey, c.LocalAddr()))
	x.cancel = cancel
	r := http.Request{Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, RemoteAddr: c.RemoteAddr().String(), Header: http.Header{}}
	x.req.Request = *r.WithContext(ctx)
	x.resp.conn, x.resp.header = x, http.Header{}
	x.reads.set, x.writes.set = c.SetReadDeadline, c.SetWriteDeadline
	return x
}

// serve answers requests until the connection ends or is handed over to net/http.
func (c *conn) serve() {
	defer c.server.drop(c)
	handed := false
	defer func() {
		c.cancel()
		c.count(0)
		if !handed {
			_ = c.net.Close()
			c.place.free()
		}
	}()
	if !c.secure() {
		return
	}
	for {
		what, n := c.next()
		if !c.place.work() {
			return
		}
		if what == plain && slices.Contains(c.server.Streams, c.req.url.Path) {
			what = foreign
		}
		switch {
		case what == foreign:
			_ = c.net.SetReadDeadline(time.Time{})
			handed = true
			c.server.others.give(&begun{Conn: c.net, read: bytes.Clone(c.in), tls: c.req.TLS, place: c.place})
			return
		case what == partial || !c.begin():
			return
		}
		if !c.used {
			c.used = true
			c.place.settle()
		}
		c.place.visit.Request(&c.req.Request)
		ok := c.call()
		more := c.end()
		c.in = append(c.in[:copy(c.in, c.in[n:])], more...)
		c.posted = c.req.Method == http.MethodPost
		if !ok || c.server.closing.Load() { // a shutdown during the write has left this connection open
			return
		}
		if len(c.in) == 0 {
			c.place.rest()
		}
	}
}

// next reads until a request is complete. partial means that the connection has ended.
func (c *conn) next() (verdict, int) {
	c.skipEmptyLine()
	if len(c.in) == 0 && cap(c.in) > largestRoom {
		c.in = make([]byte, 0, firstRoom)
		c.count(0)
	}
	if len(c.in) > 0 {
		if what, n := c.req.parse(c.in); what != partial {
			return what, n
		}
	}
	if len(c.in) == 0 {
		wait := c.server.http.IdleTimeout
		if !c.used {
			wait = c.server.http.ReadHeaderTimeout
		}
		c.reads.about(wait)
	}
	for begun := false; ; {
		if len(c.in) > 0 && !begun { // one deadline, however many reads the request takes
			begun = true
			c.reads.exactly(patience)
		}
		if len(c.in) == cap(c.in) {
			if size := 2 * cap(c.in); size > largestRoom && c.count(size) > mostBuffered {
				return foreign, 0
			}
			c.in = append(make([]byte, 0, 2*cap(c.in)), c.in...)
		}
		n, err := c.net.Read(c.in[len(c.in):cap(c.in)])
		c.in = c.in[:len(c.in)+n]
		if n > 0 && !c.skipEmptyLine() {
			if what, n := c.req.parse(c.in); what != partial {
				return what, n
			}
		}
		switch {
		case err == nil:
		case len(c.in) > 0 && errors.Is(err, os.ErrDeadlineExceeded):
			return foreign, 0
		case len(c.in) > 0 && !c.isEnded():
			return foreign, 0 // net/http answers an incomplete request, or closes
		default:
			return partial, 0
		}
	}
}

// count notes the size of this connection's large buffer, and returns that of all.
func (c *conn) count(size int) int64 {
	more := int64(size) - c.large
	c.large = int64(size)
	return c.server.buffered.Add(more)
}

// skipEmptyLine removes one CRLF after a POST. It returns true if more data is needed,
// because there is only half of the CRLF or nothing after it.
func (c *conn) skipEmptyLine() bool {
	if !c.posted || len(c.in) == 0 {
		return false
	}
	if string(c.in) == "\r" {
		return true
	}
	c.posted = false
	if string(c.in[:min(2, len(c.in))]) == "\r\n" {
		c.in = c.in[:copy(c.in, c.in[2:])]
	}
	return len(c.in) == 0
}

// begin marks a call as in progress. It returns false if the connection has just been
// closed.
func (c *conn) begin() bool {
	c.mu.Lock()
	c.calling, c.since = !c.ended, time.Now()
	calling := c.calling
	c.mu.Unlock()
	c.server.wake()
	return calling
}

// end stops watching the caller, and returns the data that the watcher has read.
func (c *conn) end() []byte {
	c.mu.Lock()
	w := c.watcher
	c.calling, c.watcher = false, nil
	c.mu.Unlock()
	if w == nil {
		return nil
	}
	c.reads.at = time.Time{} // the watcher has changed the deadline
	return w.stop()
}

// endIdle closes the connection unless a call is in progress.
func (c *conn) endIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.calling {
		c.ended = true
		_ = c.net.Close()
	}
}

func (c *conn) isEnded() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// watchIfLong starts to watch the caller if its call has lasted long enough, and
// reports whether a call is in progress.
func (c *conn) watchIfLong(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calling && c.watcher == nil && now.Sub(c.since) >= watchEvery {
		c.watcher = watchFor(c.net, c.cancel)
	}
	return c.calling
}

// call lets the handler answer the request, and sends the answer. It returns false if
// the connection must be closed.
func (c *conn) call() (ok bool) {
	c.resp.reset()
	if before := c.server.BeforeRequest; before != nil {
		before(c.req.url.Path)
	}
	if !c.handle() {
		return false
	}
	if before := c.server.BeforeResponse; before != nil {
		before(c.req.url.Path)
	}
	last := c.last()
	if c.resp.direct { // the header may have promised another request
		return c.resp.left == 0 && !c.resp.failed && !last && c.req.Context().Err() == nil
	}
	out := c.resp.finish(last)
	if t := c.server.http.WriteTimeout; t > 0 {
		c.writes.about(t)
	}
	_, err := c.net.Write(out)
	if cap(c.resp.out) > largestRoom {
		c.resp.out = nil
	}
	if cap(c.resp.body) > largestRoom {
		c.resp.body = nil
	}
	return err == nil && !last && c.req.Context().Err() == nil
}

// last reports whether the connection ends after the current answer.
func (c *conn) last() bool {
	return c.resp.closes() || c.server.closing.Load() || c.place.visit.Brief()
}

// handle calls the handler. It returns false after a panic, which ends only this
// connection.
func (c *conn) handle() (ok bool) {
	defer func() {
		if cause := recover(); cause != nil && cause != http.ErrAbortHandler {
			c.server.logf("plainhttp: panic serving %s: %v\n%s", c.req.RemoteAddr, cause, debug.Stack())
		}
	}()
	c.server.handler.ServeHTTP(&c.resp, &c.req.Request)
	return true
}

// deadline is the read or write deadline of a connection. Changing the timer for each
// request costs as much as parsing it, so it is changed in larger steps.
type deadline struct {
	set func(time.Time) error
	at  time.Time // as set; zero: not known
}

// about allows the next operations t, or up to an eighth less. 0 means no limit.
func (d *deadline) about(t time.Duration) {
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

func (d *deadline) exactly(t time.Duration) {
	d.at = time.Time{} // about must not rely on this deadline
	_ = d.set(time.Now().Add(t))
}

// hangUp reads from a connection during a call, to notice that the caller has
// disconnected.
type hangUp struct {
	net  net.Conn
	done chan struct{}
	got  [1]byte // first byte of the next request
	n    int
}

func watchFor(c net.Conn, gone context.CancelFunc) *hangUp {
	w := &hangUp{net: c, done: make(chan struct{})}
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
func (w *hangUp) stop() []byte {
	_ = w.net.SetReadDeadline(time.Unix(1, 0)) // long ago, which ends the read
	<-w.done
	return w.got[:w.n]
}

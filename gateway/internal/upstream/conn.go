package upstream

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"syscall"
	"time"
)

// unsentError is the failure of a request of which certainly nothing was written.
type unsentError struct{ error }

func (e *unsentError) Unwrap() error { return e.error }

// Unsent reports whether err proves that no byte of a request was written.
func Unsent(err error) bool {
	_, ok := errors.AsType[*unsentError](err)
	return ok
}

// errStale means that nothing was written, because the connection still had data from
// an earlier answer, or was closed.
var errStale = errors.New("the connection had unread data, so nothing was sent")

// readBuffer is the size of net/http's read buffer. net/http reads that much only when
// the buffer is empty.
const readBuffer = 4 << 10

// largeRequest is the size above which a request is the last on its connection. A server
// may respond without reading a body. It then discards a limited amount (gunicorn 64 KiB),
// and closes the connection if there is more, often without having announced that. The next
// request would be written, never run, and be uncertain. No status proves that a body was read.
const largeRequest = 32 << 10

// cleanWait is how long begin waits for the connection's reader.
const cleanWait = time.Second

// upstreamConn is a connection that never gives a request the answer to another one.
//
// Some services send more than they should: a body with 204 or after a HEAD, or an
// answer twice. net/http would take the rest for the answer to the next request, which
// may be another customer's. So the first write of a request on a reused connection
// waits until the reader has read everything, and fails if that does not happen.
type upstreamConn struct {
	net.Conn
	raw  syscall.RawConn // nil: the connection cannot be checked for unread data
	came chan struct{}   // signals that the reader wants more

	mu    sync.Mutex // guards all below, and the fields of all turns
	asked int        // how much the reader is waiting for; 0: it is not waiting
	turn  *turn      // nil while the connection is new

	spent    bool // no other request may use the connection
	closed   bool
	heard    bool  // something was read
	readErr  error // why reading has ended
	writeErr error // why writing has ended
}

// turn is the use of a connection by one request. Other turns may follow before that
// request checks its own. At most one of sent and void becomes true, and then stays true.
type turn struct {
	sent, void bool
	fresh      bool // the connection is new, so nothing is left over on it
	written    int
}

// newUpstreamConn wraps a connection, with or without TLS.
func newUpstreamConn(c net.Conn) *upstreamConn {
	u := &upstreamConn{Conn: c, came: make(chan struct{}, 1)}
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	if s, ok := c.(syscall.Conn); ok {
		u.raw, _ = s.SyscallConn()
	}
	return u
}

func (c *upstreamConn) Read(p []byte) (int, error) {
	c.mu.Lock()
	c.asked = len(p)
	c.mu.Unlock()
	select {
	case c.came <- struct{}{}:
	default:
	}
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == io.EOF && errors.Is(c.writeErr, syscall.ECONNRESET) {
		err = c.writeErr // a socket reports a reset only once, and a response may end with the connection
	}
	c.asked, c.heard = 0, c.heard || n > 0
	c.readErr = cmp.Or(c.readErr, err)
	return n, err
}

// Write hides a failed write from net/http, which would drop the response for it. A server
// that refuses a request early and closes has responded. If it has not, the reader fails too.
func (c *upstreamConn) Write(p []byte) (int, error) {
	if !c.begin() {
		return 0, errStale
	}
	err := c.count(len(p))
	if err == nil {
		if _, err = c.Conn.Write(p); err == nil {
			return len(p), nil
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writeErr, c.spent = err, true; c.closed {
		return 0, err
	}
	return len(p), nil
}

func (c *upstreamConn) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	return c.Conn.Close()
}

// count adds n bytes to the present request, and returns the error of an earlier write.
func (c *upstreamConn) count(n int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.turn; t != nil {
		t.written += n
		c.spent = c.spent || t.written > largeRequest
	}
	return c.writeErr
}

// closeIfSpent closes a connection that net/http has put aside after the turn t.
func (c *upstreamConn) closeIfSpent(t *turn) {
	c.mu.Lock()
	spent := c.spent && c.turn == t // otherwise the next request has it, and is told that it is stale
	c.mu.Unlock()
	if spent {
		c.Close()
	}
}

// rejection returns the alert with which the server has ended the TLS handshake, or nil.
func (c *upstreamConn) rejection() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.heard && certificateRejected(c.readErr) {
		return c.readErr
	}
	return nil
}

// begin reports whether the request whose turn it is may be written.
func (c *upstreamConn) begin() bool {
	c.mu.Lock()
	t := c.turn
	c.mu.Unlock()
	if t == nil {
		return true
	}
	var late <-chan time.Time
	for {
		if sent, known := c.look(t); known {
			return sent
		}
		if late == nil {
			late = time.After(cleanWait)
		}
		select {
		case <-c.came:
		case <-late:
			return c.sent(t)
		}
	}
}

// look decides whether the request may be written. known is false if the reader has not
// returned to the connection yet.
func (c *upstreamConn) look(t *turn) (sent, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !t.sent && !t.void {
		if !t.fresh && c.asked == 0 && c.readErr == nil {
			return false, false
		}
		t.sent = t.fresh || !c.spent && c.asked >= readBuffer && !c.pending()
		t.void = !t.sent
	}
	return t.sent, true
}

// pending reports whether the connection has unread data or was closed.
func (c *upstreamConn) pending() (some bool) {
	if c.raw == nil {
		return false
	}
	return c.raw.Control(func(fd uintptr) { some = readable(fd) }) != nil || some
}

// take starts the turn of a request.
func (c *upstreamConn) take(fresh bool) *turn {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.turn = &turn{fresh: fresh}
	return c.turn
}

// sent reports whether the request of a turn was written, at least in part. If not, it
// never will be.
func (c *upstreamConn) sent(t *turn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.void = !t.sent
	return t.sent
}

// exchange sends a request and returns the answer to it. The error is an *unsentError if
// no byte of the request has reached a connection.
func exchange(over *http.Transport, req *http.Request) (*http.Response, error) {
	var conn *upstreamConn
	var own *turn
	earlier := false // net/http repeats a safe request if a reused connection breaks
	ctx := httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			earlier = earlier || own != nil && conn.sent(own)
			conn = info.Conn.(*upstreamConn)
			own = conn.take(!info.Reused)
		},
		PutIdleConn: func(err error) {
			if err == nil {
				conn.closeIfSpent(own)
			}
		},
	})
	res, err := over.RoundTrip(req.WithContext(ctx))
	if err != nil && own != nil && !earlier {
		if alert := conn.rejection(); alert != nil {
			return nil, &unsentError{fmt.Errorf("the upstream rejected the gateway's client certificate, or needs one: %w", alert)}
		}
	}
	if own != nil && conn.sent(own) {
		return res, err
	}
	if err == nil { // the answer belongs to another request
		conn.Close()
		res.Body.Close()
	}
	if err == nil || own != nil && !own.fresh {
		err = errStale
	}
	if earlier {
		return nil, err
	}
	return nil, &unsentError{err}
}

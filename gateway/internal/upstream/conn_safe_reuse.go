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

	"github.com/onced/onced/internal/timeouts"
)

// unsentError is the failure of a request of which certainly nothing was written.
type unsentError struct{ error }

func (e *unsentError) Unwrap() error { return e.error }

// IsUnsent reports whether err proves that no byte of a request was written.
func IsUnsent(err error) bool {
	_, ok := errors.AsType[*unsentError](err)
	return ok
}

// errStale means that nothing was written, because the connection still had data from
// an earlier response, or was closed.
var errStale = errors.New("the connection had unread data, so nothing was sent")

// readBufferSize is the size of net/http's read buffer. net/http reads that much only when
// the buffer is empty.
const readBufferSize = 4 << 10

// largeRequest is the size above which a request is the last on its connection. A server
// may respond without reading a body. It then discards a limited amount (gunicorn 64 KiB),
// and closes the connection if there is more, often without having announced that. The next
// request would be written, never run, and be uncertain. No status proves that a body was read.
const largeRequest = 32 << 10

// readerWait is how long waitUntilSafeToWrite waits for the connection's reader.
const readerWait = time.Second

// safeReuseConn is a connection that never gives a request the response to another one.
//
// Some services send more than they should: a body with 204 or after a HEAD, or a
// response twice. net/http would take the rest for the response to the next request, which
// may be another customer's. So the first write of a request on a reused connection
// waits until the reader has read everything, and fails if that does not happen.
type safeReuseConn struct {
	net.Conn
	raw     syscall.RawConn // nil: the connection cannot be checked for unread data
	changed chan struct{}   // signals that the reader wants more, or that the connection is closed

	mu       sync.Mutex         // guards all below, and the fields of each requestWriteState
	readSize int                // how much the reader is waiting for; 0: it is not waiting
	use      *requestWriteState // nil while the connection is new

	notReusable bool // no other request may use the connection
	closed      bool
	hasRead     bool  // something was read
	readErr     error // why reading has ended
	writeErr    error // why writing has ended
}

// requestWriteState says whether one request was written to a connection. Later requests may use the
// connection before this one checks its state. At most one of sent and void becomes true, and then
// stays true.
type requestWriteState struct {
	sent, void bool
	fresh      bool // the connection is new, so nothing is left over on it
	written    int
}

// newSafeReuseConn wraps a connection, with or without TLS.
func newSafeReuseConn(c net.Conn) *safeReuseConn {
	u := &safeReuseConn{Conn: c, changed: make(chan struct{}, 1)}
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	if s, ok := c.(syscall.Conn); ok {
		u.raw, _ = s.SyscallConn()
	}
	return u
}

func (c *safeReuseConn) Read(p []byte) (int, error) {
	c.mu.Lock()
	c.readSize = len(p)
	c.mu.Unlock()
	c.wakeWriter()
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == io.EOF && errors.Is(c.writeErr, syscall.ECONNRESET) {
		err = c.writeErr // a socket reports a reset only once, and a response may end with the connection
	}
	c.readSize, c.hasRead = 0, c.hasRead || n > 0
	c.readErr = cmp.Or(c.readErr, err)
	return n, err
}

// Write hides a failed write from net/http, which would drop the response for it. A server
// that refuses a request early and closes has responded. If it has not, the reader fails too.
func (c *safeReuseConn) Write(p []byte) (int, error) {
	if !c.waitUntilSafeToWrite() {
		return 0, errStale
	}
	err := c.countWrittenBytes(len(p))
	if err == nil {
		if _, err = c.Conn.Write(p); err == nil {
			return len(p), nil
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writeErr, c.notReusable = err, true; c.closed {
		return 0, err
	}
	return len(p), nil
}

func (c *safeReuseConn) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.wakeWriter()
	return c.Conn.Close()
}

func (c *safeReuseConn) wakeWriter() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// countWrittenBytes adds n bytes to the present request, and returns the error of an earlier write.
func (c *safeReuseConn) countWrittenBytes(n int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.use; t != nil {
		t.written += n
		c.notReusable = c.notReusable || t.written > largeRequest
	}
	return c.writeErr
}

// closeIfNotReusable closes a connection that must not be reused, once net/http has returned it to the
// idle pool after the request of t.
func (c *safeReuseConn) closeIfNotReusable(t *requestWriteState) {
	c.mu.Lock()
	spent := c.notReusable && c.use == t // otherwise the next request has it, and gets errStale
	c.mu.Unlock()
	if spent {
		c.Close()
	}
}

// certificateRejectionError returns the alert with which the server has ended the TLS handshake, or nil.
func (c *safeReuseConn) certificateRejectionError() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.hasRead && isCertificateRejection(c.readErr) {
		return c.readErr
	}
	return nil
}

// waitUntilSafeToWrite reports whether the connection's current request may be written. It waits up to
// readerWait for the reader.
func (c *safeReuseConn) waitUntilSafeToWrite() bool {
	c.mu.Lock()
	t := c.use
	c.mu.Unlock()
	if t == nil {
		return true
	}
	var late <-chan time.Time
	for {
		if sent, known := c.checkSafeToWrite(t); known {
			return sent
		}
		if late == nil {
			late = time.After(timeouts.Of(readerWait))
		}
		select {
		case <-c.changed:
		case <-late:
			return c.wasSentElseCancel(t)
		}
	}
}

// checkSafeToWrite decides whether the request may be written. known is false if the reader has not
// returned to the connection yet.
func (c *safeReuseConn) checkSafeToWrite(t *requestWriteState) (sent, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !t.sent && !t.void {
		if !t.fresh && c.readSize == 0 && c.readErr == nil && !c.closed {
			return false, false
		}
		t.sent = t.fresh || !c.notReusable && c.readSize >= readBufferSize && !c.hasUnreadData()
		t.void = !t.sent
	}
	return t.sent, true
}

// hasUnreadData reports whether the connection has unread data or was closed.
func (c *safeReuseConn) hasUnreadData() (some bool) {
	if c.raw == nil {
		return false
	}
	return c.raw.Control(func(fd uintptr) { some = isSocketReadable(fd) }) != nil || some
}

// assignToRequest makes a new request the connection's current one.
func (c *safeReuseConn) assignToRequest(fresh bool) *requestWriteState {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.use = &requestWriteState{fresh: fresh}
	return c.use
}

// wasSentElseCancel reports whether the request of t was written, at least in part. If not, it
// never will be.
func (c *safeReuseConn) wasSentElseCancel(t *requestWriteState) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.void = !t.sent
	return t.sent
}

// roundTripDetectingUnsent sends a request and returns the response to it. The error is an *unsentError if
// no byte of the request has reached a connection.
func roundTripDetectingUnsent(transport *http.Transport, req *http.Request) (*http.Response, error) {
	var conn *safeReuseConn
	var own *requestWriteState
	sentEarlier := false // net/http repeats a safe request if a reused connection breaks
	ctx := httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			sentEarlier = sentEarlier || own != nil && conn.wasSentElseCancel(own)
			conn = info.Conn.(*safeReuseConn)
			own = conn.assignToRequest(!info.Reused)
		},
		PutIdleConn: func(err error) {
			if err == nil {
				conn.closeIfNotReusable(own)
			}
		},
	})

	res, err := transport.RoundTrip(req.WithContext(ctx))
	if err != nil && own != nil && !sentEarlier {
		if alert := conn.certificateRejectionError(); alert != nil {
			return nil, &unsentError{fmt.Errorf(
				"the upstream rejected the gateway's client certificate, or needs one: %w", alert)}
		}
	}
	if own != nil && conn.wasSentElseCancel(own) {
		return res, err
	}

	if err == nil { // the response belongs to another request
		conn.Close()
		res.Body.Close()
	}
	if err == nil || own != nil && !own.fresh {
		err = errStale
	}
	if sentEarlier {
		return nil, err
	}
	return nil, &unsentError{err}
}

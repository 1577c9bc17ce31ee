package bench

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/timeouts"
)

const (
	// callTimeout is how long one call may take; in practice up to a second longer. A
	// node responds within its --request-timeout, which is 5 s by default.
	callTimeout = 15 * time.Second
	// idleTimeout is how long a connection may be idle before it is replaced. A node
	// closes it after 60 s.
	idleTimeout = 30 * time.Second
	// dialPause is how long a client waits if no address accepted a connection, or
	// if two calls in a row lost theirs. Otherwise a server that is down would make
	// the clients use all processor time.
	dialPause = 50 * time.Millisecond

	connBuffer = 16 << 10
	// maxResponseBytes limits the size of one response.
	maxResponseBytes = 64 << 20
)

// httpConn is one keep-alive HTTP/1.1 connection for prepared requests. Responses must
// have a Content-Length, as all responses of onced do. It supports no redirects,
// chunks or trailers. A response that it cannot read is an error and ends the
// connection. Only one goroutine may use it.
//
// Each call is sent once. After a failure, the next call connects to the next
// address.
type httpConn struct {
	addresses []string           // host:port
	tls       func() *tls.Config // for the next connection; nil: plain http
	at        int                // index of the present address, or of the first to try

	c        net.Conn
	r        *bufio.Reader
	body     []byte    // of a response that is larger than the buffer of r
	used     time.Time // when the last call began
	deadline time.Time
	unbind   func() bool // stops the context from closing c
	lost     int         // calls in a row that lost their connection
}

func newHTTPConn(addresses []string, first int) *httpConn {
	return &httpConn{addresses: addresses, at: first % len(addresses)}
}

// roundTrip sends request and returns the response. The body is valid until the next call.
// The connection keeps the context of the call that opened it, and ends with it.
func (c *httpConn) roundTrip(ctx context.Context, request []byte) (status int, body []byte, err error) {
	now := time.Now()
	if c.c != nil && now.Sub(c.used) > idleTimeout {
		c.close()
	}
	if c.c == nil {
		if err := c.dial(ctx); err != nil {
			return 0, nil, err
		}
		now = time.Now()
	}

	c.used = now
	if c.deadline.Sub(now) < callTimeout { // once a second, not for each call
		c.deadline = now.Add(callTimeout + time.Second)
		_ = c.c.SetDeadline(c.deadline)
		if ctx.Err() != nil {
			_ = c.c.SetDeadline(now)
		}
	}

	if _, err = c.c.Write(request); err == nil {
		var last bool
		if status, body, last, err = c.readResponse(); err == nil {
			c.lost = 0
			if last {
				c.close()
			}
			return status, body, nil
		}
	}

	c.close()
	c.at = (c.at + 1) % len(c.addresses)
	if c.lost++; c.lost > 1 {
		pauseBeforeRedial(ctx)
	}
	return 0, nil, asTransportError(err)
}

// dial connects to the first address that accepts, starting with the last one used.
func (c *httpConn) dial(ctx context.Context) (err error) {
	dialer := net.Dialer{Timeout: timeouts.Of(2 * time.Second)}
	dial := dialer.DialContext
	if c.tls != nil {
		dial = (&tls.Dialer{NetDialer: &dialer, Config: c.tls()}).DialContext
	}
	for range c.addresses {
		var nc net.Conn
		if nc, err = dial(ctx, "tcp", c.addresses[c.at]); err == nil {
			c.c, c.deadline = nc, time.Time{}
			if c.r == nil {
				c.r = bufio.NewReaderSize(nc, connBuffer)
			} else {
				c.r.Reset(nc)
			}
			c.unbind = context.AfterFunc(ctx, func() { _ = nc.SetDeadline(time.Unix(1, 0)) })
			return nil
		}
		c.at = (c.at + 1) % len(c.addresses)
	}
	pauseBeforeRedial(ctx)
	return &transportError{codeNoConnection, err}
}

func pauseBeforeRedial(ctx context.Context) {
	t := time.NewTimer(dialPause)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

func (c *httpConn) close() {
	if c.c != nil {
		c.unbind()
		_ = c.c.Close()
		c.c = nil
	}
}

var errNotHTTP = &transportError{codeBadResponse, errors.New("the response is not one of HTTP/1.1 with a Content-Length")}

// readResponse reads one response. last means that the server will close the connection after
// it.
func (c *httpConn) readResponse() (status int, body []byte, last bool, err error) {
	line, err := c.r.ReadSlice('\n')
	if err != nil {
		return 0, nil, false, err
	}
	// HTTP/1.1 200 OK
	if len(line) < 13 || !bytes.HasPrefix(line, []byte("HTTP/1.1 ")) {
		return 0, nil, false, errNotHTTP
	}
	if status, err = strconv.Atoi(string(line[9:12])); err != nil || status < 200 {
		return 0, nil, false, errNotHTTP
	}

	length := -1
	for {
		if line, err = c.r.ReadSlice('\n'); err != nil {
			return 0, nil, false, err
		}
		line = bytes.TrimRight(line, "\r\n")
		if len(line) == 0 {
			break
		}

		// Only the two headers that say where the response ends matter.
		switch line[0] | 0x20 {
		case 'c':
			name, value, _ := bytes.Cut(line, []byte(":"))
			switch {
			case bytes.EqualFold(name, []byte("Content-Length")):
				length, err = strconv.Atoi(string(bytes.TrimSpace(value)))
				if err != nil || length < 0 || length > maxResponseBytes {
					return 0, nil, false, errNotHTTP
				}
			case bytes.EqualFold(name, []byte("Connection")):
				last = bytes.EqualFold(bytes.TrimSpace(value), []byte("close"))
			}
		case 't':
			if name, _, _ := bytes.Cut(line, []byte(":")); bytes.EqualFold(name, []byte("Transfer-Encoding")) {
				return 0, nil, false, errNotHTTP
			}
		}
	}

	switch {
	case length < 0:
		return 0, nil, false, errNotHTTP
	case length <= c.r.Size():
		if body, err = c.r.Peek(length); err == nil {
			_, err = c.r.Discard(length) // the bytes stay valid until the next read
		}
	default:
		if cap(c.body) < length {
			c.body = make([]byte, length)
		}
		body = c.body[:length]
		_, err = io.ReadFull(c.r, body)
	}
	return status, body, last, err
}

// The codes of calls without a response.
const (
	codeNoConnection = "no_connection"
	codeLost         = "connection_lost"
	codeTimeout      = "timeout"
	codeBadResponse  = "bad_answer"
)

// transportError is a call without a readable response.
type transportError struct {
	code string
	err  error
}

func (e *transportError) Error() string { return e.code + ": " + e.err.Error() }
func (e *transportError) Unwrap() error { return e.err }

// Code returns the name of the failure in the results.
func (e *transportError) Code() string { return e.code }

func asTransportError(err error) error {
	if known, ok := errors.AsType[*transportError](err); ok {
		return known
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return &transportError{codeTimeout, err}
	}
	return &transportError{codeLost, err}
}

// responseCodeError is the code of a response that is not a success.
type responseCodeError string

func (r responseCodeError) Error() string { return "the response was " + string(r) }

// Code returns the name of the refusal in the results.
func (r responseCodeError) Code() string { return string(r) }

// errorFromResponse returns the code in a problem's body, or else the status.
func errorFromResponse(status int, body []byte) error {
	code := jsonStringField(body, `"code":"`)
	switch {
	case string(code) == string(idem.CodeInFlight):
		return errInFlight // the most frequent one in a storm
	case len(code) > 0 && len(code) <= 64:
		return responseCodeError(code)
	}
	return responseCodeError("http_" + strconv.Itoa(status))
}

var errInFlight error = responseCodeError(idem.CodeInFlight)

// jsonStringField returns the text between begin, such as `"token":"`, and the next
// quotation mark, or nil. Codes and tokens have no escapes.
func jsonStringField(body []byte, begin string) []byte {
	i := bytes.Index(body, []byte(begin))
	if i < 0 {
		return nil
	}
	rest := body[i+len(begin):]
	if end := bytes.IndexByte(rest, '"'); end >= 0 {
		return rest[:end]
	}
	return nil
}

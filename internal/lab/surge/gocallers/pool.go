package gocallers

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"
)

// connectionPool has the kept connections of one service to one node. It behaves as the HTTP libraries of
// most languages do: a request that finds no idle connection opens one, and a timeout closes it,
// also during the handshake. The transport of net/http would finish that handshake and keep it.
type connectionPool struct {
	address string
	tls     *tls.Config // nil: no TLS

	mu   sync.Mutex
	idle []*connection
}

type connection struct {
	net.Conn
	reader *bufio.Reader
}

type response struct {
	status int
	body   []byte
}

// send returns the response to a request, or an error at the deadline at the latest.
func (p *connectionPool) send(request []byte, deadline time.Time) (response, error) {
	for c := p.takeIdle(); c != nil; c = p.takeIdle() {
		res, err := p.roundTripThenKeepOrClose(c, request, deadline)
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			return res, err
		}
		// The node has closed a kept connection, which does not count as a try.
	}
	dialer := net.Dialer{Deadline: deadline}
	socket, err := dialer.Dial("tcp", p.address)
	if err != nil {
		return response{}, err
	}
	if p.tls != nil {
		socket = tls.Client(socket, p.tls)
	}
	return p.roundTripThenKeepOrClose(&connection{socket, bufio.NewReader(socket)}, request, deadline)
}

// takeIdle returns the idle connection that was used last, or nil.
func (p *connectionPool) takeIdle() *connection {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		return nil
	}
	c := p.idle[last]
	p.idle = p.idle[:last]
	return c
}

// roundTripThenKeepOrClose sends one request, and then keeps or closes the connection.
func (p *connectionPool) roundTripThenKeepOrClose(c *connection, request []byte, deadline time.Time) (response, error) {
	res, open, err := c.roundTrip(request, deadline)
	if err != nil || !open {
		c.Close()
		return res, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, c)
	return res, nil
}

func (c *connection) roundTrip(request []byte, deadline time.Time) (_ response, open bool, _ error) {
	if err := c.SetDeadline(deadline); err != nil {
		return response{}, false, err
	}
	if _, err := c.Write(request); err != nil {
		return response{}, false, err
	}
	res, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return response{}, false, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return response{res.StatusCode, body}, !res.Close, err
}

package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// pipeNetwork connects real HTTP clients and servers in virtual time.
type pipeNetwork struct {
	t         *testing.T
	listeners map[string]*pipeListener
}

func newPipeNetwork(t *testing.T) *pipeNetwork {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // the clients' timers end
	return &pipeNetwork{t: t, listeners: map[string]*pipeListener{}}
}

func (n *pipeNetwork) startHTTPServer(h http.Handler) (url string, err error) {
	address := fmt.Sprint("127.0.0.1:", 1024+len(n.listeners))
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	n.listeners[address] = l
	server := &http.Server{Handler: h}
	go server.Serve(l)
	n.t.Cleanup(func() { server.Close() })
	return "http://" + address, nil
}

func (n *pipeNetwork) newTransport() *http.Transport {
	return &http.Transport{DialContext: n.dial, ResponseHeaderTimeout: nodetest.WaitLimit}
}

func (n *pipeNetwork) dial(_ context.Context, network, address string) (net.Conn, error) {
	if l := n.listeners[address]; l != nil {
		near, far := net.Pipe()
		select {
		case l.conns <- far:
			return near, nil
		case <-l.closed:
		}
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
}

type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error { close(l.closed); return nil }

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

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
	"github.com/onced/onced/internal/lab/testio"
)

// pipeNetwork connects real HTTP clients and servers in virtual time.
type pipeNetwork struct {
	t         *testing.T
	listeners map[string]*testio.PipeListener
}

func newPipeNetwork(t *testing.T) *pipeNetwork {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // the clients' timers end
	return &pipeNetwork{t: t, listeners: map[string]*testio.PipeListener{}}
}

func (n *pipeNetwork) startHTTPServer(h http.Handler) (url string, err error) {
	address := fmt.Sprint("127.0.0.1:", 1024+len(n.listeners))
	l := testio.NewPipeListener()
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
		if near, far := net.Pipe(); l.Connect(far) {
			return near, nil
		}
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
}

package gocallers

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

func TestATimeoutClosesThePlainConnection(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	near, far := net.Pipe()
	p := &connectionPool{address: listener.Addr().String(), idle: []*connection{{Conn: near}}}
	if _, err := p.send([]byte("request"), time.Now()); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("send after its deadline: error = %v, want os.ErrDeadlineExceeded", err)
	}
	if _, err := far.Read(make([]byte, 1)); err != io.EOF || len(p.idle) > 0 {
		t.Errorf("after a timeout the node read %v, and %d connections are kept, want EOF and none", err, len(p.idle))
	}
}

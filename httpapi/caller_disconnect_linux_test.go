package httpapi

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

// newConnContextAndClientConn returns the context of a connection and the other end of it.
func newConnContextAndClientConn(t testing.TB) (context.Context, net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(); server.Close() })
	return withCallerConn(t.Context(), server), client
}

// TestACallEndsWhenItsCallerDisconnects: the context of a call ends when the caller has
// closed its connection, even if nobody reads from the connection and a whole request
// is unread on it.
func TestACallEndsWhenItsCallerDisconnects(t *testing.T) {
	t.Parallel()
	ctx, client := newConnContextAndClientConn(t)
	if _, err := client.Write(make([]byte, 1000)); err != nil {
		t.Fatal(err)
	}
	d := newLazyDeadlineContext(ctx, time.Now().Add(time.Minute))
	d.caller = callerConnFrom(ctx)
	defer d.cancel()
	if err := d.Err(); err != nil {
		t.Fatalf("while the caller is connected: Err = %v, want nil", err)
	}
	client.Close()
	for d.Err() == nil { // the kernel knows within microseconds
	}
	if !errors.Is(d.Err(), context.Canceled) {
		t.Fatalf("after the caller disconnected: Err = %v, want Canceled", d.Err())
	}
	<-d.Done()
}

func BenchmarkHasDisconnected(b *testing.B) {
	ctx, _ := newConnContextAndClientConn(b)
	c := callerConnFrom(ctx)
	for b.Loop() {
		if c.hasDisconnected() {
			b.Fatal("hasDisconnected = true for an open connection")
		}
	}
}

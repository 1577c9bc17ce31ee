package transport

import (
	"net"
	"syscall"
	"testing"
)

// Loopback has an MTU of 65,536, so both ends would send larger segments.
func TestPeerConnectionsLimitTheTCPSegmentSize(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialled, err := dialTCP(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialled.Close()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	for end, c := range map[string]net.Conn{"dialled": dialled, "accepted": accepted} {
		raw, err := c.(syscall.Conn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		size := 0
		_ = raw.Control(func(fd uintptr) { size, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG) })
		if size == 0 || size > maxSegment {
			t.Errorf("the %s end sends TCP segments of %d bytes (err = %v), want 1 to %d", end, size, err, maxSegment)
		}
	}
}

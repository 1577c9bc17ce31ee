package server

import (
	"net"
	"strings"
	"testing"
	"time"
)

// A process that was killed while one of its threads was in a disk sync keeps its
// ports for a while: the next one waits for them, and says so once.
func TestListenWaitsForThePort(t *testing.T) {
	t.Parallel()
	before, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := before.Addr().String()
	var said []string
	l, err := listen(t.Context(), "--peer-addr", address, time.Minute, func(s string) {
		said = append(said, s)
		time.AfterFunc(250*time.Millisecond, func() { before.Close() })
	})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if len(said) != 1 || !strings.Contains(said[0], "--peer-addr "+address+" is in use") {
		t.Errorf("said %q", said)
	}
	_, err = listen(t.Context(), "--peer-addr", address, time.Millisecond, nil)
	if err == nil || !strings.Contains(err.Error(), "cannot be listened on") {
		t.Errorf("in use for good: %v", err)
	}
}

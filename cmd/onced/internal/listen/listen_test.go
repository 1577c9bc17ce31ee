package listen

import (
	"net"
	"strings"
	"syscall"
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
	l, err := Port{Flag: "--peer-addr", Address: address, Patience: time.Minute, Report: func(s string) {
		said = append(said, s)
		time.AfterFunc(250*time.Millisecond, func() { before.Close() })
	}}.Open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if len(said) != 1 || !strings.Contains(said[0], "--peer-addr "+address+" is in use") {
		t.Errorf("Open of a busy port reported %q, want one report that it is in use", said)
	}
	_, err = Port{Flag: "--peer-addr", Address: address, Patience: time.Millisecond, Report: func(string) {}}.Open(t.Context())
	if err == nil || !strings.Contains(err.Error(), "cannot be listened on") {
		t.Errorf("Open of a port that stays busy: error = %v, want \"cannot be listened on\"", err)
	}
}

func TestOnlyABusyPortIsBlamedOnAnotherProcess(t *testing.T) {
	t.Parallel()
	for cause, want := range map[syscall.Errno]string{
		syscall.EADDRINUSE:    "stop the process",
		syscall.EACCES:        "below 1024",
		syscall.EADDRNOTAVAIL: "an address of this machine",
	} {
		e := &Error{"--listen", ":80", &net.OpError{Op: "listen", Err: cause}}
		if !strings.Contains(e.Hint(), want) {
			t.Errorf("hint for %q = %q, want %q in it", cause, e.Hint(), want)
		}
	}
}

// The lookup of a port's name fails like that of a host, but waiting does not help.
func TestAMalformedAddressIsRefusedAtOnce(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"127.0.0.1:nonsense", "127.0.0.1", "127.0.0.1:70000"} {
		_, err := Port{Flag: "--listen", Address: address, Patience: time.Minute, Report: func(s string) {
			t.Fatalf("Open of %s waits with the report %q, want an error at once", address, s)
		}}.Open(t.Context())
		if err == nil || !strings.Contains(err.Error(), "cannot be listened on") {
			t.Errorf("Open of %s: error = %v, want \"cannot be listened on\"", address, err)
		}
	}
}

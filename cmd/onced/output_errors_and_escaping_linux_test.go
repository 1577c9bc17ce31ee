package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/onced/onced/cmd/onced/internal/cli"
)

// runOnTerminal runs a command whose output goes to a pseudo-terminal, and returns what that got.
func runOnTerminal(t *testing.T, args ...string) string {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer screen.Close()
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		defer terminal.Close()
		(&cli.App{Stdin: strings.NewReader(""), Stdout: terminal, Stderr: terminal}).Run(t.Context(), program, args...)
	}()
	shown, _ := io.ReadAll(screen) // ends with EIO when the other side is closed
	return string(shown)
}

func TestControlCharactersAreEscapedOnATerminal(t *testing.T) {
	t.Parallel()
	const record = `{"key":"order-0001","namespace":"default","status":"committed","holder":"web\u001b[2J","response":"a` + "\u009b2J\u202e" + `"}`
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Onced-Node", "n1")
		if strings.Contains(r.URL.Path, "order-0002") {
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"code":"invalid_request","detail":"a\u009b2J\u001b[2J"}`)
			return
		}
		io.WriteString(w, record)
	}))
	defer node.Close()
	for _, args := range [][]string{{"order-0001"}, {"order-0001", "-o", "json"}, {"order-0002"}} {
		shown := runOnTerminal(t, append([]string{"key", "get", "-n", "default", "--endpoints", node.URL}, args...)...)
		if strings.ContainsAny(shown, "\x1b\u009b\u202e") || !strings.Contains(shown, `a\u009b2J`) {
			t.Errorf("key get %v on a terminal printed %q, want control characters escaped", args, shown)
		}
	}
	if got := program.Run(t, nil, "", "key", "get", "order-0001", "-n", "default", "-o", "json", "--endpoints", node.URL); got.Stdout != record+"\n" {
		t.Errorf("key get as JSON without a terminal printed %q, want the record unchanged", got.Stdout)
	}
}

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// While no node responds, --watch shows the last frame and says how old it is.
func TestWatchKeepsTheLastFrameWhileNoNodeResponds(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	var gone atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if gone.Load() {
			panic(http.ErrAbortHandler)
		}
		_, _ = io.WriteString(w, clitest.UncertainBody)
	}))
	defer node.Close()

	ctx, interrupt := context.WithCancel(t.Context())
	var stdout, stderr testio.Buffer
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr}
	code := make(chan int, 1)
	go func() {
		code <- a.Run(ctx, program, "key", "get", "order-0001", "-n", "payments", "--watch", "--endpoints", node.URL)
	}()
	shown := func(want string) func() error {
		return func() error {
			if got := stdout.String(); !strings.Contains(got, want) {
				return fmt.Errorf("printed %q, not %q", got, want)
			}
			return nil
		}
	}

	clitest.WaitUntilNoError(t, "--watch prints the first frame", shown("order-0001"))
	gone.Store(true)
	clitest.WaitUntilNoError(t, "--watch marks the frame as old", shown(" OLD: no node responded"))
	last := stdout.String()
	if !strings.Contains(last[strings.LastIndex(last, " OLD: "):], "order-0001") {
		t.Errorf("--watch without a node printed %q, want the last frame below the warning", last)
	}

	interrupt()
	if got := nodetest.Receive(t, code); got != cli.ExitOK {
		t.Errorf("--watch after Ctrl-C: exit code %d, want 0: %s", got, stderr.String())
	}
}

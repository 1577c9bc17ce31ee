package main

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/testio"
)

// What dev tells people to paste ends in a replay, however often it is pasted:
// the command runs at the first paste alone.
func TestDevExampleCommandsRunOnceAndThenReplay(t *testing.T) {
	t.Parallel()
	cmd := exec.Command("onced", "dev", "--port", strconv.Itoa(clitest.FreePortBlock(t, 3)))
	var stdout, stderr testio.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		if err := cmd.Wait(); err != nil {
			t.Errorf("dev ended with %v: %s", err, &stderr)
		}
	})

	clitest.WaitUntilNoError(t, "dev is ready", func() error {
		if !strings.Contains(stdout.String(), "Ctrl-C stops") {
			return fmt.Errorf("printed %q, %q", stdout.String(), stderr.String())
		}
		return nil
	})

	_, text, found := strings.Cut(stdout.String(), "Paste these lines")
	if !found {
		t.Fatalf("dev printed\n%s\nwant lines to paste", stdout.String())
	}
	var lines []string
	for _, line := range strings.Split(text, "\n") {
		if command, ok := strings.CutPrefix(line, "  "); ok {
			lines = append(lines, command)
		}
	}

	first := ""
	for paste := 1; paste <= 3; paste++ {
		out, err := exec.Command("sh", "-c", strings.Join(lines, "\n")).CombinedOutput()
		if err != nil {
			t.Fatalf("paste %d: %v\n%s", paste, err, out)
		}
		if first == "" {
			first = string(out)
		}
		ran := strings.SplitAfter(string(out), "\n")
		if len(ran) != 3 || ran[0] != ran[1] || !strings.HasPrefix(ran[0], "card charged by process ") || string(out) != first {
			t.Errorf("paste %d printed\n%swant one charge and its replay, the same as at the first paste:\n%s",
				paste, out, first)
		}
	}
}

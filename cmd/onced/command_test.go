package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// testProgram builds the tree of commands that a test runs.
type testProgram func(*app) *cobra.Command

// commandResult is one command line with its exit code and output.
type commandResult struct {
	command        string // for failure messages
	code           int
	stdout, stderr string
}

// run runs one command line in this process.
func (program testProgram) run(t *testing.T, environ []string, stdin string, args ...string) commandResult {
	t.Helper()
	var stdout, stderr testio.Buffer
	a := &app{stdin: strings.NewReader(stdin), stdout: &stdout, stderr: &stderr, environ: environ}
	code := a.run(context.WithoutCancel(t.Context()), program, args...)
	return commandResult{"onced " + strings.Join(args, " "), code, stdout.String(), stderr.String()}
}

// awaitProcessResult is run for a command in a process of its own, which has started already.
func awaitProcessResult(p *nodetest.Process) commandResult {
	code := p.WaitForExit()
	return commandResult{strings.Join(p.Cmd.Args, " "), code, p.Stdout.String(), p.Stderr.String()}
}

// assertExitAndOutput checks the exit code, and that the output has each of the texts.
func (r commandResult) assertExitAndOutput(t *testing.T, code int, says ...string) {
	t.Helper()
	if r.code != code {
		t.Errorf("the command ended with %+v, want exit code %d", r, code)
	}
	for _, s := range says {
		if !strings.Contains(r.stdout+r.stderr, s) {
			t.Errorf("the command ended with %+v, want %q in its output", r, s)
		}
	}
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// waitUntilNoError polls until f gives nil.
func waitUntilNoError(t testing.TB, what string, f func() error) {
	t.Helper()
	patience, cancel := nodetest.WithElasticTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for {
		err := f()
		if err == nil {
			return
		}
		if patience.Err() != nil {
			t.Fatalf("not within 20 s: %s: %v", what, err)
		}
		time.Sleep(10 * time.Millisecond) // between two polls
	}
}

// Package clitest runs the commands of onced in the process of a test, and has the fake nodes and
// fixtures that the tests of several groups share. Only tests import it.
package clitest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// Program builds the tree of commands that a test runs.
type Program func(*cli.App) *cobra.Command

// NewProgram returns a program with the commands of these groups. It panics at any other command,
// because a test could take the usage error for the refusal that it expects.
func NewProgram(groups ...func(*cli.App) []*cobra.Command) Program {
	return func(a *cli.App) *cobra.Command {
		var commands []*cobra.Command
		for _, group := range groups {
			commands = append(commands, group(a)...)
		}
		root := a.NewRoot(commands...)
		root.DisableFlagParsing = true
		root.Args = func(*cobra.Command, []string) error {
			panic(fmt.Sprintf("onced %q is in no group of this test's program: add its group in main_test.go", a.Args))
		}
		return root
	}
}

// PrepareProcess fits a test binary to a busy machine. Call it in TestMain.
func PrepareProcess() {
	nodetest.CollectGarbageLessOften()
	nodetest.LengthenTimeouts()
	nodetest.SetParallelism(6)
}

// Result is one command line with its exit code and output.
type Result struct {
	Command        string // for failure messages
	Code           int
	Stdout, Stderr string
}

// Run runs one command line in this process.
func (program Program) Run(t *testing.T, environ []string, stdin string, args ...string) Result {
	t.Helper()
	var stdout, stderr testio.Buffer
	a := &cli.App{Stdin: strings.NewReader(stdin), Stdout: &stdout, Stderr: &stderr, Environ: environ}
	code := a.Run(context.WithoutCancel(t.Context()), program, args...)
	return Result{"onced " + strings.Join(args, " "), code, stdout.String(), stderr.String()}
}

// AwaitProcessResult is run for a command in a process of its own, which has started already.
func AwaitProcessResult(p *nodetest.Process) Result {
	code := p.WaitForExit()
	return Result{strings.Join(p.Cmd.Args, " "), code, p.Stdout.String(), p.Stderr.String()}
}

// AssertExitAndOutput checks the exit code, and that the output has each of the texts.
func (r Result) AssertExitAndOutput(t *testing.T, code int, says ...string) {
	t.Helper()
	if r.Code != code {
		t.Errorf("the command ended with %+v, want exit code %d", r, code)
	}
	for _, s := range says {
		if !strings.Contains(r.Stdout+r.Stderr, s) {
			t.Errorf("the command ended with %+v, want %q in its output", r, s)
		}
	}
}

func RequireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// WaitUntilNoError polls until f gives nil.
func WaitUntilNoError(t testing.TB, what string, f func() error) {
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

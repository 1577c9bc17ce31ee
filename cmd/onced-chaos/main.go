// Command onced-chaos runs fault-injection tests on a local cluster: it starts
// real onced nodes, runs clients and faults against them, and checks every response.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/onced/onced/internal/build"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/lab/chaos"
)

// Exit codes.
const (
	exitFailed      = 1 // a wrong answer, or a run that could not be made
	exitUsage       = 2
	exitInterrupted = 130
)

// errFailed is a verdict that begins with FAIL: all of it has been printed.
var errFailed = errors.New("failed")

// usageError is a mistake in the command line.
type usageError struct{ error }

func usagef(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, cancel) // a second signal ends the process at once
	os.Exit(run(ctx, os.Stdout, os.Stderr, os.Args[1:]...))
}

// run carries out one command line and returns the exit code of the process.
func run(ctx context.Context, stdout, stderr io.Writer, args ...string) int {
	root := &cobra.Command{
		Use:   "onced-chaos",
		Short: "Run fault-injection tests on a local cluster",
		Long: `Run fault-injection tests on a local cluster of real onced nodes.

The nodes run the program that --onced names: by default the "onced" beside this
program, or else the one in PATH.`,
		Example:       "  onced-chaos faults\n  onced-chaos run --for 60s --faults basic",
		Version:       build.Read().String(),
		SilenceErrors: true,
		SilenceUsage:  true,

		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			warning, err := cmdline.CheckRepeatedFlags(cmd, args)
			if warning != "" {
				fmt.Fprintln(stderr, "onced-chaos: warning:", warning)
			}
			return err
		},
	}

	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return usageError{err} })

	onced := root.PersistentFlags().String("onced", "", "the onced program to test (default: beside this program, or in PATH)")
	root.AddCommand(runCommand(onced), matrixCommand(onced), damageCommand(onced),
		faultsCommand(), checkCommand(), ledgerCommand(), surgeCallersCommand(), summaryRowCommand())
	cmdline.AcceptDays(root)

	cmd, err := root.ExecuteContextC(ctx)
	_, misuse := errors.AsType[usageError](err)
	switch {
	case err == nil:
		return 0
	case errors.Is(err, errFailed):
		return exitFailed
	case errors.Is(err, chaos.ErrInterrupted) || ctx.Err() != nil:
		fmt.Fprintf(stderr, "onced-chaos: %v\n", err)
		return exitInterrupted
	case misuse || cmd == root: // an error at the root is cobra's, for an unknown command
		fmt.Fprintf(stderr, "onced-chaos: %v\n  see: %s --help\n", err, cmd.CommandPath())
		return exitUsage
	}
	fmt.Fprintf(stderr, "onced-chaos: %v\n", err)
	return exitFailed
}

// progressPrinter returns a function that prints a line to stderr.
func progressPrinter(cmd *cobra.Command) func(format string, args ...any) {
	return func(format string, args ...any) { fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", args...) }
}

// findOnced returns the path of the program to test.
func findOnced(named string) (string, error) {
	if named != "" {
		path, err := exec.LookPath(named)
		if err != nil {
			return "", usagef("--onced: %w", err)
		}
		return filepath.Abs(path)
	}
	if own, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(own), "onced"+filepath.Ext(own))
		if _, err := os.Stat(beside); err == nil {
			return beside, nil
		}
	}
	path, err := exec.LookPath("onced")
	if err != nil {
		return "", usagef(
			"there is no onced program beside this one or in PATH: build it (go build ./cmd/onced) and name it with --onced")
	}
	return filepath.Abs(path)
}

func faultsCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "faults",
		Short:   "List the faults that a run can inject",
		Long:    faultsHelp,
		Example: "  onced-chaos faults",
		Args:    noArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			for _, f := range chaos.Faults() {
				root := ""
				if f.Root {
					root = " (root)"
				}
				fmt.Fprintf(cmd.OutOrStdout(), "%-14s %s%s\n", f.Name, f.About, root)
			}
		},
	}
}

// noArgs is like cobra.NoArgs, but returns a usageError.
func noArgs(_ *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usagef("unexpected: %s", strings.Join(args, " "))
	}
	return nil
}

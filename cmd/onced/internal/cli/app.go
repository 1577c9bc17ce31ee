// Package cli has what the commands of onced share: the App with a command's input, output and
// environment, the calls of the HTTP API, common flags, tables and JSON, and errors with their hints and
// exit codes. The commands themselves are in the packages below it, and cli imports none of those.
//
// It starts no goroutine, apart from those of package logqueue in a node or a gateway. Its one lock, in
// ErrorTrackingStdout, guards the first write error.
package cli

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cmd/onced/internal/logqueue"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/build"
	"github.com/onced/onced/internal/cmdline"
)

// App has the input, output and environment of a command, so that tests can supply their own.
// Each command line gets its own copy, as does each refresh of --watch. A command returns its error,
// and reportError prints it and chooses the exit code.
type App struct {
	Stdin   io.Reader
	Stdout  io.Writer
	Stderr  io.Writer
	Environ []string // KEY=VALUE, as os.Environ returns it
	Args    []string // the command line, without the program

	logQueue *logqueue.Queue // behind stderr in a node or a gateway; otherwise nil

	Observed        *apicall.ObservedCluster // from the responses to this command
	PortWaitTimeout time.Duration            // how long to wait for a port that is in use
	LostOutputHint  string                   // printed if the output is lost: what the command holds now, and what to do with it
}

// Getenv returns the value of an environment variable, or "" if it is not set.
func (a *App) Getenv(name string) string {
	for _, kv := range a.Environ {
		if k, v, ok := strings.Cut(kv, "="); ok && k == name {
			return v
		}
	}
	return ""
}

// Run executes one command line in the tree that rootCommand builds, and returns the exit code of the process.
func (a *App) Run(ctx context.Context, rootCommand func(*App) *cobra.Command, args ...string) int {
	out := &ErrorTrackingStdout{w: newTerminalEscapingWriter(a.Stdout)}
	mine := *a
	mine.Args = args
	mine.Stdout, mine.Stderr, mine.Observed = out, newTerminalEscapingWriter(a.Stderr), &apicall.ObservedCluster{}
	root := rootCommand(&mine)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if lost := out.firstWriteError(); lost != nil && (err == nil || errors.Is(err, lost)) && !printsOnlyProgress(cmd) {
		err = OutputWriteError(lost, mine.LostOutputHint)
	}
	if err == nil {
		return ExitOK
	}
	return mine.reportError(cmd, err)
}

// printsOnlyProgress reports whether cmd prints no result that could be lost.
func printsOnlyProgress(cmd *cobra.Command) bool {
	return slices.Contains([]string{"onced dev", "onced server", "onced gateway", "onced install"}, cmd.CommandPath())
}

// NewRoot returns the command onced with these commands below it, and with the checks that run before each of them.
func (a *App) NewRoot(commands ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:           "onced",
		Version:       build.Read().String(),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.ArbitraryArgs,
		RunE:          ShowHelpOrRejectSubcommand,

		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			if err := a.warnOfOrRefuseRepeatedFlags(cmd); err != nil {
				return err
			}
			if err := a.refuseIgnoredNamespaceEnv(cmd); err != nil {
				return err
			}
			return a.refuseEmptyEndpoints(cmd, args)
		},
	}

	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.SetIn(a.Stdin)
	root.SetOut(a.Stdout)
	root.SetErr(a.Stderr)
	root.SuggestionsMinimumDistance = 2

	root.AddCommand(commands...)
	cmdline.AcceptDays(root)
	return root
}

// ShowHelpOrRejectSubcommand runs a command that does nothing but hold subcommands. Without arguments it
// prints the help. Otherwise it returns an error, which names a similar subcommand if
// there is one. (cobra itself prints the help and exits with 0 if a subcommand is
// misspelt.)
func ShowHelpOrRejectSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmd.Help()
	}
	var known []string
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			known = append(append(known, c.Name()), c.Aliases...)
		}
	}
	msg := "unknown command " + strconv.Quote(args[0]) + " for " + strconv.Quote(cmd.CommandPath())
	if near := SuggestSpelling(args[0], known); near != "" {
		return &ExitError{ExitUsage, msg, "did you mean: " + cmd.CommandPath() + " " + near}
	}
	return UsageErrorf("%s", msg)
}

// BuildVersion returns the version of this program, as nodes announce it.
func BuildVersion() string { return build.Read().Version }

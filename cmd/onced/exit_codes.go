package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/cmd/onced/internal/listen"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/errcode"
)

// Exit codes of all commands.
const (
	exitOK          = 0                    // also for a replayed outcome
	exitInternal    = errcode.ExitInternal // an internal error, or a failed check
	exitUsage       = errcode.ExitUsage
	exitUnavailable = errcode.ExitUnavailable
	exitNotFound    = errcode.ExitNotFound
	exitConflict    = errcode.ExitConflict
	exitInFlight    = errcode.ExitInFlight
	exitUncertain   = errcode.ExitUncertain
	exitDenied      = errcode.ExitDenied // access denied, or over quota
	exitExpired     = errcode.ExitExpired
	exitOutput      = 10 // done, but the output could not be written
	exitInterrupted = 130

	exitRefused = cluster.ExitRefused // a server or gateway refused to start
)

// exitError is a failure with an exit code, one sentence, and a hint what to type next.
// The hint may be empty.
type exitError struct {
	code int
	msg  string
	hint string
}

func (e *exitError) Error() string { return e.msg }

// usageErrorf returns an error about the command line. It needs no hint, because reportError
// then points to the command's help.
func usageErrorf(format string, args ...any) error {
	return &exitError{code: exitUsage, msg: fmt.Sprintf(format, args...)}
}

// startRefusedErrorf returns the error of a server or gateway that refuses to start.
func startRefusedErrorf(format string, args ...any) error {
	return &exitError{code: exitRefused, msg: fmt.Sprintf(format, args...)}
}

// asExitError returns the exit code and the hint for an error of a command, or of a package
// that it calls. It returns nil if err has none.
func asExitError(err error) *exitError {
	if e, ok := errors.AsType[*exitError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*server.ConfigError](err); ok {
		return &exitError{exitRefused, e.Message, e.Hint}
	}
	if e, ok := errors.AsType[*listen.Error](err); ok {
		return listenExitError(e)
	}

	if e, ok := errors.AsType[*clusterdir.Error](err); ok {
		codes := [...]int{
			clusterdir.Failed:  exitInternal,
			clusterdir.Invalid: exitUsage,
			clusterdir.Exists:  exitConflict,
			clusterdir.Missing: exitNotFound,
		}
		return &exitError{codes[e.Kind], e.Message, e.Hint}
	}

	if e, ok := errors.AsType[*apicall.NotFromNodeError](err); ok {
		return &exitError{
			exitCodeForProblem("", e.Response.Status),
			"no node of onced answered: " + e.Error(),
			nonNodeResponseHint(e),
		}
	}

	if e, ok := errors.AsType[*backup.DamagedError](err); ok {
		if errors.Is(e.Err, fs.ErrPermission) {
			return &exitError{exitInternal, e.Name + " cannot be read: " + e.Err.Error(), ""}
		}
		return &exitError{exitInternal, e.Error(), "use an older backup"}
	}
	return nil
}

// reportError prints err for the user on stderr and returns the exit code. An error without
// an exit code comes from cobra, and means wrong usage.
func (a *app) reportError(cmd *cobra.Command, err error) int {
	if quiet, ok := errors.AsType[*silentExit](err); ok {
		return quiet.code
	}
	e := asExitError(err)
	if e == nil {
		e = &exitError{code: exitUsage, msg: err.Error()}
	}
	if e.code == exitUsage && e.hint == "" {
		e.hint = "see: " + cmd.CommandPath() + " --help"
	}
	fmt.Fprintf(a.stderr, "onced: %s\n", removeBlankLines(e.msg))
	if e.hint != "" {
		fmt.Fprintf(a.stderr, "  %s\n", e.hint)
	}
	return e.code
}

// removeBlankLines removes the empty lines from a message, but keeps the line breaks of
// cobra's suggestions.
func removeBlankLines(s string) string {
	return strings.ReplaceAll(strings.TrimSpace(s), "\n\n", "\n")
}

// exitCodeForProblem returns the exit code for a problem. If this binary does not know the
// problem's code, because the server is newer, the HTTP status decides.
func exitCodeForProblem(code idem.Code, status int) int {
	if e := errcode.Find(code); e != nil {
		return e.Exit
	}
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType:
		return exitUsage
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests:
		return exitDenied
	case http.StatusNotFound:
		return exitNotFound
	case http.StatusConflict, http.StatusPreconditionFailed, http.StatusUnprocessableEntity:
		return exitConflict
	case http.StatusGone:
		return exitExpired
	case http.StatusServiceUnavailable, http.StatusBadGateway, http.StatusGatewayTimeout:
		return exitUnavailable
	}
	return exitInternal
}

// exitCodeForError returns the exit code for an error of apiClient.do, or of a command.
func exitCodeForError(err error) int {
	if e := asExitError(err); e != nil {
		return e.code
	}
	if p, ok := errors.AsType[*apicall.Refusal](err); ok {
		return exitCodeForProblem(p.Problem.Code, p.Status)
	}
	if _, ok := errors.AsType[*apicall.NoResponseError](err); ok {
		return exitUnavailable
	}
	return exitInternal
}

// silentExit ends the process with an exit code and without a message, because the
// command has already printed everything.
type silentExit struct{ code int }

func (e *silentExit) Error() string { return fmt.Sprintf("exit code %d", e.code) }

// rootCause returns the innermost cause of err, for a message that already gives the context.
func rootCause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Err != nil {
		err = op.Err
	}
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err
		}
		err = inner
	}
}

// quote returns s in double quotes and escaped, because user input may contain
// anything.
func quote(s string) string { return strconv.Quote(s) }

func listenExitError(e *listen.Error) *exitError {
	return &exitError{
		exitRefused,
		fmt.Sprintf("%s %s cannot be listened on: %v", e.Flag, e.Address, rootCause(e.Err)),
		e.Hint(),
	}
}

// silentExitError returns an error that ends the process with a code and without a message.
func silentExitError(code int) error {
	if code == 0 {
		return nil
	}
	return &silentExit{code}
}

// restoreOrRecoverRefusedError returns the error of a restore or a recovery that was refused or has
// failed.
func restoreOrRecoverRefusedError(err error) error {
	if e, ok := errors.AsType[*server.ConfigError](err); ok {
		return &exitError{exitRefused, e.Message, "nothing was changed; " + e.Hint}
	}
	if e, ok := errors.AsType[*restore.Refusal](err); ok {
		return &exitError{exitRefused, e.Why, "nothing was changed; " + e.Hint}
	}
	if errors.Is(err, context.Canceled) {
		return &exitError{exitInterrupted, "interrupted", "nothing was changed"}
	}
	code := exitInternal
	if halt, ok := errors.AsType[*cluster.HaltError](err); ok {
		code = halt.ExitCode
	}
	return &exitError{code, err.Error(), "nothing was changed"}
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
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
	ExitOK          = 0                    // also for a replayed outcome
	ExitInternal    = errcode.ExitInternal // an internal error, or a failed check
	ExitUsage       = errcode.ExitUsage
	ExitUnavailable = errcode.ExitUnavailable
	ExitNotFound    = errcode.ExitNotFound
	ExitConflict    = errcode.ExitConflict
	ExitInFlight    = errcode.ExitInFlight
	ExitUncertain   = errcode.ExitUncertain
	ExitDenied      = errcode.ExitDenied // access denied, or over quota
	ExitExpired     = errcode.ExitExpired
	ExitOutput      = 10 // done, but the output could not be written
	ExitInterrupted = 130

	ExitRefused = cluster.ExitRefused // a server or gateway refused to start
)

// ExitError is a failure with an exit code, one sentence, and a hint what to type next.
// The hint may be empty.
type ExitError struct {
	Code    int
	Message string
	Hint    string
}

// NewExitError returns a failure with an exit code, a message and a hint.
func NewExitError(code int, message, hint string) *ExitError { return &ExitError{code, message, hint} }

func (e *ExitError) Error() string { return e.Message }

// UsageErrorf returns an error about the command line. It needs no hint, because reportError
// then points to the command's help.
func UsageErrorf(format string, args ...any) error {
	return &ExitError{Code: ExitUsage, Message: fmt.Sprintf(format, args...)}
}

// StartRefusedErrorf returns the error of a server or gateway that refuses to start.
func StartRefusedErrorf(format string, args ...any) error {
	return &ExitError{Code: ExitRefused, Message: fmt.Sprintf(format, args...)}
}

// AsExitError returns the exit code and the hint for an error of a command, or of a package
// that it calls. It returns nil if err has none.
func AsExitError(err error) *ExitError {
	if e, ok := errors.AsType[*ExitError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*server.ConfigError](err); ok {
		return &ExitError{ExitRefused, e.Message, e.Hint}
	}
	if e, ok := errors.AsType[*listen.Error](err); ok {
		return ListenExitError(e)
	}

	if e, ok := errors.AsType[*clusterdir.Error](err); ok {
		codes := [...]int{
			clusterdir.Failed:  ExitInternal,
			clusterdir.Invalid: ExitUsage,
			clusterdir.Exists:  ExitConflict,
			clusterdir.Missing: ExitNotFound,
		}
		return &ExitError{codes[e.Kind], e.Message, e.Hint}
	}

	if e, ok := errors.AsType[*apicall.NotFromNodeError](err); ok {
		return &ExitError{
			ExitCodeForProblem("", e.Response.Status),
			"no node of onced answered: " + e.Error(),
			nonNodeResponseHint(e),
		}
	}

	if e, ok := errors.AsType[*backup.DamagedError](err); ok {
		if errors.Is(e.Err, fs.ErrPermission) {
			return &ExitError{ExitInternal, e.Name + " cannot be read: " + e.Err.Error(), ""}
		}
		return &ExitError{ExitInternal, e.Error(), "use an older backup"}
	}
	return nil
}

// reportError prints err for the user on stderr and returns the exit code. An error without
// an exit code comes from cobra, and means wrong usage.
func (a *App) reportError(cmd *cobra.Command, err error) int {
	if quiet, ok := errors.AsType[*SilentExit](err); ok {
		return quiet.code
	}
	e := AsExitError(err)
	if e == nil {
		e = &ExitError{Code: ExitUsage, Message: err.Error()}
	}
	if e.Code == ExitUsage && e.Hint == "" {
		e.Hint = "see: " + cmd.CommandPath() + " --help"
	}
	fmt.Fprintf(a.Stderr, "onced: %s\n", removeBlankLines(e.Message))
	if e.Hint != "" {
		fmt.Fprintf(a.Stderr, "  %s\n", e.Hint)
	}
	return e.Code
}

// removeBlankLines removes the empty lines from a message, but keeps the line breaks of
// cobra's suggestions.
func removeBlankLines(s string) string {
	return strings.ReplaceAll(strings.TrimSpace(s), "\n\n", "\n")
}

// ExitCodeForProblem returns the exit code for a problem. If this binary does not know the
// problem's code, because the server is newer, the HTTP status decides.
func ExitCodeForProblem(code idem.Code, status int) int {
	if e := errcode.Find(code); e != nil {
		return e.Exit
	}
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType:
		return ExitUsage
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests:
		return ExitDenied
	case http.StatusNotFound:
		return ExitNotFound
	case http.StatusConflict, http.StatusPreconditionFailed, http.StatusUnprocessableEntity:
		return ExitConflict
	case http.StatusGone:
		return ExitExpired
	case http.StatusServiceUnavailable, http.StatusBadGateway, http.StatusGatewayTimeout:
		return ExitUnavailable
	}
	return ExitInternal
}

// ExitCodeForError returns the exit code for an error of APIClient.Do, or of a command.
func ExitCodeForError(err error) int {
	if e := AsExitError(err); e != nil {
		return e.Code
	}
	if p, ok := errors.AsType[*apicall.Refusal](err); ok {
		return ExitCodeForProblem(p.Problem.Code, p.Status)
	}
	if _, ok := errors.AsType[*apicall.NoResponseError](err); ok {
		return ExitUnavailable
	}
	return ExitInternal
}

// SilentExit ends the process with an exit code and without a message, because the
// command has already printed everything.
type SilentExit struct{ code int }

func (e *SilentExit) Error() string { return fmt.Sprintf("exit code %d", e.code) }

// RootCause returns the innermost cause of err, for a message that already gives the context.
func RootCause(err error) error {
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

func ListenExitError(e *listen.Error) *ExitError {
	return &ExitError{
		ExitRefused,
		fmt.Sprintf("%s %s cannot be listened on: %v", e.Flag, e.Address, RootCause(e.Err)),
		e.Hint(),
	}
}

// SilentExitError returns an error that ends the process with a code and without a message.
func SilentExitError(code int) error {
	if code == 0 {
		return nil
	}
	return &SilentExit{code}
}

// RestoreOrRecoverRefusedError returns the error of a restore or a recovery that was refused or has
// failed.
func RestoreOrRecoverRefusedError(err error) error {
	if e, ok := errors.AsType[*server.ConfigError](err); ok {
		return &ExitError{ExitRefused, e.Message, "nothing was changed; " + e.Hint}
	}
	if e, ok := errors.AsType[*restore.Refusal](err); ok {
		return &ExitError{ExitRefused, e.Why, "nothing was changed; " + e.Hint}
	}
	if errors.Is(err, context.Canceled) {
		return &ExitError{ExitInterrupted, "interrupted", "nothing was changed"}
	}
	code := ExitInternal
	if halt, ok := errors.AsType[*cluster.HaltError](err); ok {
		code = halt.ExitCode
	}
	return &ExitError{code, err.Error(), "nothing was changed"}
}

package keys

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/execchild"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
)

// replayExecOutcome replays what client.Do has returned for a key that has run before.
func replayExecOutcome(a *cli.App, out *client.Outcome[execchild.Result], err error, exitCodeOnly bool) error {
	r, rec := &out.Value, out.Record
	if e, ok := errors.AsType[*client.ReplayError](err); ok && len(e.Redacted) > 0 {
		err = json.Unmarshal(e.Stored, r)
	}
	if err != nil {
		return execErrorForSettledKey(rec, err)
	}

	if !exitCodeOnly {
		if err := replayExecOutput(a, r, rec); err != nil {
			return err
		}
	}
	if r.ExitCode != 0 { // a success adds nothing, because cron mails all output
		fmt.Fprintf(a.Stderr,
			"onced: it ran before and ended with exit code %d at %s; the job may be half done: "+
				"check what it did before you use another --key, which repeats all of it\n",
			r.ExitCode, rec.SettledAt)
	}
	return cli.SilentExitError(r.ExitCode)
}

// replayExecOutput prints the recorded output, unless standard output is not as the command wrote it.
func replayExecOutput(a *cli.App, r *execchild.Result, rec *idem.Record) error {
	switch {
	case r.OutputOmitted:
		return newLostStdoutError(r, "was not recorded",
			"the output had not ended, or was left out by --exit-code-only or by an operator, or exceeded the namespace's limit, "+
				"which counts encoded bytes: onced ns set "+rec.Namespace+" --max-response-bytes raises it, up to 1 MiB")
	case isStreamRedacted(rec, "stdout"):
		return newLostStdoutError(r, "was redacted, because it looks like a secret",
			"to record such output: onced ns set "+rec.Namespace+" --redact false")
	case isStreamRedacted(rec, "stderr"):
		r.Stderr, r.StderrBase64 = nil, nil
		fmt.Fprintln(a.Stderr, "onced: it ran before; its standard error was redacted, because it looks like a secret")
	case r.StderrOmitted:
		fmt.Fprintln(a.Stderr, "onced: it ran before; its standard error was too large to keep, or had not ended")
	}

	stdout, stderr, err := r.Output()
	if err != nil {
		return cli.NewExitError(
			ExitExecFailed,
			fmt.Sprintf("it ran, but its record was not written by onced exec: %v", err),
			inspectKeyHint(rec),
		)
	}

	_, err = a.Stdout.Write(stripColoursOnTerminal(a.Stdout, stdout))
	if _, failed := a.Stderr.Write(stripColoursOnTerminal(a.Stderr, stderr)); err == nil {
		err = failed
	}
	if err != nil {
		return cli.NewExitError(ExitExecFailed, fmt.Sprintf("it ran before, and its output cannot be written: %v", err), "")
	}
	return nil
}

// isStreamRedacted reports whether secret redaction has replaced stdout or stderr. The pointer "" stands
// for any place.
func isStreamRedacted(rec *idem.Record, stream string) bool {
	return slices.ContainsFunc(rec.Redacted, func(pointer string) bool {
		return pointer == "" || pointer == "/"+stream || pointer == "/"+stream+"Base64"
	})
}

func newLostStdoutError(r *execchild.Result, what, hint string) error {
	return cli.NewExitError(
		ExitExecFailed,
		fmt.Sprintf("it ran before and ended with exit code %d, but its standard output %s", r.ExitCode, what),
		"another --key would repeat the job; if nobody reads its output, add --exit-code-only\n  "+hint,
	)
}

var colourEscapes = regexp.MustCompile("\x1b\\[[0-9;]*m")

// stripColoursOnTerminal removes colours from recorded output if w is a terminal, where they would
// be shown escaped.
func stripColoursOnTerminal(w io.Writer, output []byte) []byte {
	if !cli.IsTerminal(cli.UnwrapEscapingWriter(w)) {
		return output
	}
	return colourEscapes.ReplaceAll(output, nil)
}

// execErrorForSettledKey returns the error for a settled key that has no result of exec, as after
// onced resolve. It returns nil for a commit without a response.
func execErrorForSettledKey(rec *idem.Record, err error) error {
	switch {
	case rec.Status == "failed":
		return cli.NewExitError(
			ExitExecFailed,
			"it ran before, and was recorded as failed ("+rec.ErrorCode+")",
			inspectKeyHint(rec),
		)
	case rec.ResponseOmitted: // exec commits failures too
		return cli.NewExitError(ExitExecFailed, "it ran before, and its exit code is not kept: the result exceeded the namespace's maxResponseBytes, or was erased", inspectKeyHint(rec))
	case rec.Response != nil:
		return cli.NewExitError(
			ExitExecFailed,
			fmt.Sprintf("it ran before, but its record was not written by onced exec: %v", err),
			inspectKeyHint(rec),
		)
	}
	return nil
}

func inspectKeyHint(rec *idem.Record) string {
	return "inspect the key: onced key get " + cmdline.Quote(rec.Key) + " -n " + rec.Namespace
}

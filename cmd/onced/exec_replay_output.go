package main

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/execchild"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
)

// replayRecordedExecOutput prints the recorded output and returns the recorded exit code as an error.
func (a *app) replayRecordedExecOutput(r *execchild.Result, rec *idem.Record) error {
	stdout, stderr, err := r.Output()
	if err != nil {
		return &exitError{
			exitExecFailed,
			fmt.Sprintf("it ran, but its record was not written by onced exec: %v", err),
			inspectKeyHint(rec),
		}
	}

	_, err = a.stdout.Write(stripColoursOnTerminal(a.stdout, stdout))
	if _, failed := a.stderr.Write(stripColoursOnTerminal(a.stderr, stderr)); err == nil {
		err = failed
	}
	if err != nil {
		return &exitError{exitExecFailed, fmt.Sprintf("it ran before, and its output cannot be written: %v", err), ""}
	}

	if r.OutputOmitted {
		fmt.Fprintln(a.stderr, "onced: it ran before; its output was too large to keep, or was interrupted")
	}
	if len(rec.Redacted) > 0 {
		fmt.Fprintf(a.stderr, "onced: it ran before; secrets in its output were not kept (%s)\n",
			strings.Join(rec.Redacted, ", "))
	}
	if r.ExitCode != 0 { // a success adds nothing, because cron mails all output
		fmt.Fprintf(a.stderr,
			"onced: it ran before and ended with exit code %d at %s; the job may be half done: "+
				"check what it did before you use another --key, which repeats all of it\n",
			r.ExitCode, rec.SettledAt)
	}
	return silentExitError(r.ExitCode)
}

var colourEscapes = regexp.MustCompile("\x1b\\[[0-9;]*m")

// stripColoursOnTerminal removes colours from recorded output if w is a terminal, where they would
// be shown escaped.
func stripColoursOnTerminal(w io.Writer, output []byte) []byte {
	if !isTerminal(unwrapEscapingWriter(w)) {
		return output
	}
	return colourEscapes.ReplaceAll(output, nil)
}

// execErrorForSettledKey returns the error for a settled key that has no result of exec, as after
// onced resolve. It returns nil for a commit without a response.
func execErrorForSettledKey(rec *idem.Record, err error) error {
	switch {
	case rec.Status == "failed":
		return &exitError{
			exitExecFailed,
			"it ran before, and was recorded as failed (" + rec.ErrorCode + ")",
			inspectKeyHint(rec),
		}
	case rec.ResponseOmitted: // exec commits failures too
		return &exitError{exitExecFailed, "it ran before, and its exit code is not kept", inspectKeyHint(rec)}
	case rec.Response != nil:
		return &exitError{
			exitExecFailed,
			fmt.Sprintf("it ran before, but its record was not written by onced exec: %v", err),
			inspectKeyHint(rec),
		}
	}
	return nil
}

func inspectKeyHint(rec *idem.Record) string {
	return "inspect the key: onced key get " + cmdline.Quote(rec.Key) + " -n " + rec.Namespace
}

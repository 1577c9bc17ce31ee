package main

import (
	"encoding/base64"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/cmdline"
)

// replayExec prints the recorded output and returns the recorded exit code as an error.
func (a *app) replayExec(r *execResult, rec *idem.Record) error {
	stdout, stderr, err := r.output()
	if err != nil {
		return &exitError{exitExecFailed, fmt.Sprintf("it ran, but its record was not written by onced exec: %v", err), lookAtRun(rec)}
	}
	_, err = a.stdout.Write(withoutColours(a.stdout, stdout))
	if _, failed := a.stderr.Write(withoutColours(a.stderr, stderr)); err == nil {
		err = failed
	}
	if err != nil {
		return &exitError{exitExecFailed, fmt.Sprintf("it ran before, and its output cannot be written: %v", err), ""}
	}
	if r.OutputOmitted {
		fmt.Fprintln(a.stderr, "onced: it ran before; its output was too large to keep, or was interrupted")
	}
	if len(rec.Redacted) > 0 {
		fmt.Fprintf(a.stderr, "onced: it ran before; secrets in its output were not kept (%s)\n", strings.Join(rec.Redacted, ", "))
	}
	if r.ExitCode != 0 { // a success adds nothing, because cron mails all output
		fmt.Fprintf(a.stderr, "onced: it ran before and ended with exit code %d at %s; to run it again, use another --key\n", r.ExitCode, rec.SettledAt)
	}
	return exitWith(r.ExitCode)
}

var colours = regexp.MustCompile("\x1b\\[[0-9;]*m")

// withoutColours removes colours from recorded output if w is a terminal, where they would
// be shown escaped.
func withoutColours(w io.Writer, output []byte) []byte {
	if !isTerminal(unescaped(w)) {
		return output
	}
	return colours.ReplaceAll(output, nil)
}

// execVerdict answers for a settled key that has no result of exec, as after onced resolve.
func execVerdict(rec *idem.Record, err error) error {
	switch {
	case rec.Status == "failed":
		return &exitError{exitExecFailed, "it ran before, and was recorded as failed (" + rec.ErrorCode + ")", lookAtRun(rec)}
	case rec.ResponseOmitted: // exec commits failures too
		return &exitError{exitExecFailed, "it ran before, and its exit code is not kept", lookAtRun(rec)}
	case rec.Response != nil:
		return &exitError{exitExecFailed, fmt.Sprintf("it ran before, but its record was not written by onced exec: %v", err), lookAtRun(rec)}
	}
	return nil
}

func lookAtRun(rec *idem.Record) string {
	return "inspect the key: onced key get " + cmdline.Quote(rec.Key) + " -n " + rec.Namespace
}

// execResult is the recorded outcome of a command.
type execResult struct {
	ExitCode      int     `json:"exitCode"`
	Stdout        *string `json:"stdout,omitzero"`
	StdoutBase64  *string `json:"stdoutBase64,omitzero"`
	Stderr        *string `json:"stderr,omitzero"`
	StderrBase64  *string `json:"stderrBase64,omitzero"`
	OutputOmitted bool    `json:"outputOmitted,omitzero"`
}

// output returns the recorded stdout and stderr.
func (r *execResult) output() (stdout, stderr []byte, err error) {
	if stdout, err = untext(r.Stdout, r.StdoutBase64); err == nil {
		stderr, err = untext(r.Stderr, r.StderrBase64)
	}
	return stdout, stderr, err
}

func untext(plain, coded *string) ([]byte, error) {
	switch {
	case plain != nil:
		return []byte(*plain), nil
	case coded != nil:
		return base64.StdEncoding.DecodeString(*coded)
	}
	return nil, nil
}

// texts returns b as plain text if it is valid UTF-8, otherwise in base64.
func texts(b []byte) (plain, coded *string) {
	if utf8.Valid(b) {
		s := string(b)
		return &s, nil
	}
	s := base64.StdEncoding.EncodeToString(b)
	return nil, &s
}

// keep adds the outputs to the result if both fit. Otherwise it sets OutputOmitted.
func (r *execResult) keep(stdout, stderr *outputPipe, limit int) {
	whole := *r
	if !stdout.over && !stderr.over {
		whole.Stdout, whole.StdoutBase64 = texts(stdout.b)
		whole.Stderr, whole.StderrBase64 = texts(stderr.b)
		if b, err := json.Marshal(&whole); err == nil && len(b) <= limit {
			*r = whole
			return
		}
	}
	r.OutputOmitted = true
}

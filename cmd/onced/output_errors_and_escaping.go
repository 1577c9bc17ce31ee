package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/onced/onced/internal/cmdline"
)

// errorTrackingStdout is the standard output of every command. It keeps the first error, so that no
// command reports success if its output was lost.
type errorTrackingStdout struct {
	w io.Writer

	mu  sync.Mutex
	err error
}

func (s *errorTrackingStdout) Write(b []byte) (int, error) {
	n, err := s.w.Write(b)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.err == nil {
			s.err = err
		}
		err = s.err // so that app.run recognises it, whichever write a command checks
	}
	return n, err
}

// Unwrap returns the writer behind s, so that exec can hand it to another process.
func (s *errorTrackingStdout) Unwrap() io.Writer { return s.w }

func (s *errorTrackingStdout) firstWriteError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// newTerminalEscapingWriter returns w, or if that is a terminal, a writer that escapes control characters.
// Responses and other text of callers must not be able to command an operator's terminal.
func newTerminalEscapingWriter(w io.Writer) io.Writer {
	if isTerminal(w) {
		return &cmdline.Terminal{Raw: w}
	}
	return w
}

// unwrapEscapingWriter returns the terminal behind w, or else w. It is for this program's own control
// sequences, and for those of a command that it runs.
func unwrapEscapingWriter(w io.Writer) io.Writer {
	inner := w
	if out, ok := w.(*errorTrackingStdout); ok {
		inner = out.w
	}
	if t, ok := inner.(*cmdline.Terminal); ok {
		return t.Raw
	}
	return w
}

// surviveSIGPIPE lets a command continue when the reader of its output is gone, because
// it may still have to say what it has claimed. Otherwise the first write would end the
// process.
func surviveSIGPIPE() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// outputWriteError returns the error of a command whose output could not be written. hint says
// what the command holds now, such as a claim, and is "" for nothing.
func outputWriteError(err error, hint string) error {
	switch {
	case hint != "":
		return &exitError{exitOutput, fmt.Sprintf("the response could not be written: %v", rootCause(err)), hint}
	case errors.Is(err, syscall.EPIPE):
		return &silentExit{exitOutput} // for example "onced key ls | head": the reader needs no more
	}
	return &exitError{
		exitOutput,
		fmt.Sprintf("the output could not be written: %v", rootCause(err)),
		"free disk space, then run the command again",
	}
}

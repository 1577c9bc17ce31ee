package cli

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

// ErrorTrackingStdout is the standard output of every command. It keeps the first error, so that no
// command reports success if its output was lost.
type ErrorTrackingStdout struct {
	w io.Writer

	mu  sync.Mutex
	err error
}

func (s *ErrorTrackingStdout) Write(b []byte) (int, error) {
	n, err := s.w.Write(b)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.err == nil {
			s.err = err
		}
		err = s.err // so that App.Run recognises it, whichever write a command checks
	}
	return n, err
}

// Unwrap returns the writer behind s, so that exec can hand it to another process.
func (s *ErrorTrackingStdout) Unwrap() io.Writer { return s.w }

func (s *ErrorTrackingStdout) firstWriteError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// newTerminalEscapingWriter returns w, or if that is a terminal, a writer that escapes control characters.
// Responses and other text of callers must not be able to command an operator's terminal.
func newTerminalEscapingWriter(w io.Writer) io.Writer {
	if IsTerminal(w) {
		return &cmdline.Terminal{Raw: w}
	}
	return w
}

// UnwrapEscapingWriter returns the terminal behind w, or else w. It is for this program's own control
// sequences, and for those of a command that it runs.
func UnwrapEscapingWriter(w io.Writer) io.Writer {
	inner := w
	if out, ok := w.(*ErrorTrackingStdout); ok {
		inner = out.w
	}
	if t, ok := inner.(*cmdline.Terminal); ok {
		return t.Raw
	}
	return w
}

// SurviveSIGPIPE lets a command continue when the reader of its output is gone, because
// it may still have to say what it has claimed. Otherwise the first write would end the
// process.
func SurviveSIGPIPE() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// OutputWriteError returns the error of a command whose output could not be written. hint says
// what the command holds now, such as a claim, and is "" for nothing.
func OutputWriteError(err error, hint string) error {
	switch {
	case hint != "":
		return &ExitError{ExitOutput, fmt.Sprintf("the response could not be written: %v", RootCause(err)), hint}
	case errors.Is(err, syscall.EPIPE):
		return &SilentExit{ExitOutput} // for example "onced key ls | head": the reader needs no more
	}
	return &ExitError{
		ExitOutput,
		fmt.Sprintf("the output could not be written: %v", RootCause(err)),
		"free disk space, then run the command again",
	}
}

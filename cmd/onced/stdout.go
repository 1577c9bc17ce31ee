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

// stdout is where every command writes its answer. It keeps the first error, so that no
// command reports success if its answer was lost.
type stdout struct {
	w io.Writer

	mu  sync.Mutex
	err error
}

func (o *stdout) Write(b []byte) (int, error) {
	n, err := o.w.Write(b)
	if err != nil {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.err == nil {
			o.err = err
		}
		err = o.err // so that run knows it, whichever write a command checks
	}
	return n, err
}

func (o *stdout) fault() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// escaping returns w, or if that is a terminal, a writer that escapes control characters.
// Responses and other text of callers must not be able to command an operator's terminal.
func escaping(w io.Writer) io.Writer {
	if isTerminal(w) {
		return &cmdline.Terminal{Raw: w}
	}
	return w
}

// unescaped returns the terminal behind w, or else w. It is for this program's own control
// sequences, and for those of a command that it runs.
func unescaped(w io.Writer) io.Writer {
	inner := w
	if out, ok := w.(*stdout); ok {
		inner = out.w
	}
	if t, ok := inner.(*cmdline.Terminal); ok {
		return t.Raw
	}
	return w
}

// outliveReaders lets a command continue when the reader of its output is gone, because
// it may still have to say what it has claimed. Otherwise the first write would end the
// process.
func outliveReaders() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// lostOutput returns the error of a command whose answer could not be written. claimed
// is what the command holds now, or "" for nothing.
func lostOutput(err error, claimed string) error {
	switch {
	case claimed != "":
		return &exitError{exitOutput, fmt.Sprintf("the response could not be written: %v", rootCause(err)), claimed}
	case errors.Is(err, syscall.EPIPE):
		return &silentExit{exitOutput} // for example "onced key ls | head": the reader needs no more
	}
	return &exitError{exitOutput, fmt.Sprintf("the output could not be written: %v", rootCause(err)), "free disk space, then run the command again"}
}

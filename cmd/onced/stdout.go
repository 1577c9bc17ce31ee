package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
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

// outliveReaders lets a command continue when the reader of its output is gone, because
// it may still have to say what it has claimed. Otherwise the first write would end the
// process.
func outliveReaders() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// lostOutput returns the error of a command whose answer could not be written. claimed
// is what the command holds now, or "" for nothing.
func lostOutput(err error, claimed string) error {
	switch {
	case claimed != "":
		return &exitError{exitOutput, fmt.Sprintf("the answer could not be written: %v", rootCause(err)), claimed}
	case errors.Is(err, syscall.EPIPE):
		return &silentExit{exitOutput} // for example "onced key ls | head": the reader needs no more
	}
	return &exitError{exitOutput, fmt.Sprintf("the output could not be written: %v", rootCause(err)), "make room for it, then ask again"}
}

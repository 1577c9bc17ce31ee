package storage

import (
	"errors"
	"fmt"
	"io/fs"
)

// Exit codes of a node that stops by itself.
const (
	ExitHalted  = 70 // damage, an unknown entry, a diverged state
	ExitStalled = 71 // the disk does not respond
	ExitRefused = 78 // refused to start: empty or foreign data, bad configuration
)

// HaltError says, in one sentence, why a node must not start or continue, and has
// the exit code of the process.
type HaltError struct {
	ExitCode int
	Err      error
}

func (e *HaltError) Error() string { return e.Err.Error() }
func (e *HaltError) Unwrap() error { return e.Err }

// SeeDamaged ends every message of a node that cannot continue with its data.
const SeeDamaged = `keep the other nodes running and see "A damaged node" in docs/repair/node.md#a-damaged-node`

// Refusef returns the error of a node that must not start.
func Refusef(format string, args ...any) error {
	return &HaltError{ExitRefused, fmt.Errorf(format, args...)}
}

// Haltf returns the error of a node that must not continue.
func Haltf(format string, args ...any) *HaltError {
	return &HaltError{ExitHalted, fmt.Errorf(format, args...)}
}

// RefuseIfForbidden returns the error of a node that may not use a file of its data, or nil if err
// has another cause. Such a file is not damaged, and the remedies for damage would lose it.
func RefuseIfForbidden(err error) *HaltError {
	if !errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return &HaltError{ExitRefused, fmt.Errorf("%w: run onced as the owner of the data, "+
		"or give the data directory to the node's user with chown -R", err)}
}

// haltIfForbidden is RefuseIfForbidden for a node that runs. Its exit code lets a supervisor start the
// node again, because the permission may be back by then.
func haltIfForbidden(err error) *HaltError {
	halt := RefuseIfForbidden(err)
	if halt != nil {
		halt.ExitCode = ExitStalled
	}
	return halt
}

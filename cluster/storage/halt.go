package storage

import "fmt"

// Exit codes of a node that stops by itself.
const (
	ExitHalted  = 70 // damage, an unknown entry, a diverged state
	ExitStalled = 71 // the disk does not answer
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
const SeeDamaged = `keep the other nodes running and see OPERATIONS, "A damaged node"`

// Refusef returns the error of a node that must not start.
func Refusef(format string, args ...any) error {
	return &HaltError{ExitRefused, fmt.Errorf(format, args...)}
}

// Haltf returns the error of a node that must not continue.
func Haltf(format string, args ...any) *HaltError {
	return &HaltError{ExitHalted, fmt.Errorf(format, args...)}
}

// Package execchild runs the command of onced exec as a child process. It forwards signals to the
// command, forwards and captures its output, and returns the result that the cluster records.
package execchild

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/onced/onced/client"
)

// Child is one command that runs under a key.
type Child struct {
	Args           []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer // get the command's output
	Warnings       io.Writer // gets what exec itself says while the command runs
	Signals        *Signals
	RecordLimit    int // how many bytes of JSON may be recorded; 0: only the exit code

	Client *client.Client // renews a lease that was lost
	Lease  time.Duration  // that of the call

	// Run sets the fields below.
	Started      bool     // Run was called
	Result       *Result  // nil: it has no outcome
	StoppedFor   error    // why exec has stopped it; nil: it has not
	TerminatedBy string   // SIGTERM or SIGHUP, if that may have cut it short
	Redriven     bool     // an earlier run may have taken effect
	OutputLost   bool     // a part of its output was lost
	Notes        []string // to print when the outcome is recorded, because stderr may block
}

// Run executes the command until it ends. Every exit code is an outcome, not an error,
// except in a redrive, after exec has stopped the command, and after SIGTERM or SIGHUP.
func (c *Child) Run(ctx context.Context, a client.Attempt) (Result, error) {
	var none Result
	c.Started, c.Redriven = true, a.Redrives > 0
	cmd := exec.Command(c.Args[0], c.Args[1:]...)
	if a.EffectID != "" {
		cmd.Env = append(cmd.Environ(), "ONCED_EFFECT_ID="+a.EffectID)
	}

	stdout, err := newRecordingOutputPipe("standard output", c.Stdout, c.RecordLimit)
	if err != nil {
		return none, client.Unbound(err)
	}
	defer stdout.in.Close()
	stderr, err := newRecordingOutputPipe("standard error", c.Stderr, c.RecordLimit)
	if err != nil {
		return none, client.Unbound(err)
	}
	defer stderr.in.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.Stdin, stdout.in, stderr.in
	cmd.SysProcAttr = killOnParentDeathAttr()

	// The kernel kills the command when this thread ends (killOnParentDeathAttr), so the thread
	// must live as long as the command.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c.Signals.starting.Store(true)
	if err := cmd.Start(); err != nil {
		// Unbound, so that the user can correct the command line and use the same key
		// again.
		return none, client.Unbound(err)
	}
	c.Signals.running <- cmd.Process

	finishWatch := c.stopIfClaimIsLost(ctx, a, cmd.Process)
	err = cmd.Wait()
	c.StoppedFor = finishWatch()
	c.Signals.running <- nil
	if c.TerminatedBy = terminatingSignals[killingSignal(cmd.ProcessState)]; c.TerminatedBy == "" {
		c.TerminatedBy = c.Signals.terminatedBy()
	}
	abortedBy := syscall.Signal(c.Signals.abortedBy.Load()) // a later one only ends the wait for output
	drained := c.waitForOutput(stdout, stderr)

	state := cmd.ProcessState
	if state == nil {
		return none, fmt.Errorf("waiting for the command: %w", err)
	}
	result := Result{ExitCode: state.ExitCode(), OutputOmitted: !drained}
	if sig := killingSignal(state); sig != 0 {
		result.ExitCode = 128 + int(sig)
	}

	if c.StoppedFor != nil { // even 0 may only mean that it has stopped in good order
		return none, unrecordedExitError{result.ExitCode, "exec sent SIGTERM to the command for a lost lease"}
	}
	if c.TerminatedBy != "" {
		return none, unrecordedExitError{result.ExitCode, c.TerminatedBy + " interrupted the command"}
	}
	// An abort is recorded: if the key were uncertain, a waiting machine could redrive the job at once.
	if abortedBy != 0 && result.ExitCode == 0 {
		result.ExitCode = 128 + int(abortedBy)
		c.Notes = append(c.Notes, fmt.Sprintf("the command was interrupted and may be half done, so its exit code 0 counts as %d", result.ExitCode))
	}
	if c.Redriven && result.ExitCode != 0 {
		return none, unrecordedExitError{result.ExitCode, "exec ran the command again"}
	}

	if drained {
		result.addOutputIfWithinLimit(stdout, stderr, c.RecordLimit)
	}
	c.Result = &result
	return result, nil
}

// killingSignal returns the signal that has killed a process, or 0.
func killingSignal(state *os.ProcessState) syscall.Signal {
	if state == nil {
		return 0
	}
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return status.Signal()
	}
	return 0
}

// unrecordedExitError is an exit code that does not count as an outcome.
type unrecordedExitError struct {
	code int
	why  string
}

func (e unrecordedExitError) Error() string { return fmt.Sprint("exit code ", e.code) }

// DoubtReason is recorded with the uncertain key.
func (e unrecordedExitError) DoubtReason() string { return e.why + ", and it ended with " + e.Error() }

// waitForOutput waits until the output of the ended command is passed on, however slow its
// reader is. Only a signal ends the wait early, and the result is then false.
func (c *Child) waitForOutput(pipes ...*recordingOutputPipe) bool {
	for _, p := range pipes {
		p.closeWriterAndSetDeadline(outputLinger)
	}
	for _, p := range pipes {
		select {
		case <-p.done:
		case <-c.Signals.waiting.Done(): // perhaps by the signal that has ended the command
			select {
			case <-p.done:
			case <-time.After(outputLinger + time.Second):
				c.OutputLost = true
				c.Notes = append(c.Notes, "interrupted: the command has ended, but the rest of its output is lost")
				return false
			}
		}
		if p.warning != "" {
			c.Notes = append(c.Notes, p.warning)
		}
		if p.writeErr != nil && !errors.Is(p.writeErr, syscall.EPIPE) {
			c.OutputLost = true
			c.Notes = append(c.Notes, fmt.Sprintf("the command ran, but its %s could not be written: %v",
				p.name, unwrapPathError(p.writeErr)))
		}
	}
	return true
}

// unwrapPathError returns the cause of a failed write, without the name of the file.
func unwrapPathError(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/onced/onced/client"
)

// execChild runs the command.
type execChild struct {
	*app
	args    []string
	signals *signalsOf
	limit   int // how many bytes of JSON may be recorded

	started  bool        // run was called
	result   *execResult // nil: it has no outcome
	redriven bool        // an earlier run may have taken effect
	cut      bool        // a part of its output was lost
	notes    []string    // printed when the outcome is recorded, because stderr may block
}

// run executes the command until it ends. Every exit code is an outcome, not an error,
// except in a redrive.
func (c *execChild) run(ctx context.Context, a client.Attempt) (execResult, error) {
	var none execResult
	c.started, c.redriven = true, a.Redrives > 0
	cmd := exec.Command(c.args[0], c.args[1:]...)
	if a.EffectID != "" {
		cmd.Env = append(cmd.Environ(), "ONCED_EFFECT_ID="+a.EffectID)
		if a.RedriveUntil.IsZero() {
			fmt.Fprintf(c.stderr, "onced: --redrive-for has no effect below feature level 3 (onced upgrade finish); this run has the random effect id %s\n", a.EffectID)
		}
	}
	stdout, err := newOutputPipe("standard output", unescaped(c.stdout), c.limit)
	if err != nil {
		return none, client.Unbound(err)
	}
	defer stdout.in.Close()
	stderr, err := newOutputPipe("standard error", unescaped(c.stderr), c.limit)
	if err != nil {
		return none, client.Unbound(err)
	}
	defer stderr.in.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.stdin, stdout.in, stderr.in
	cmd.SysProcAttr = dieWithExec()
	// The kernel kills the command when this thread ends (dieWithExec), so the thread
	// must live as long as the command.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c.signals.starting.Store(true)
	if err := cmd.Start(); err != nil {
		// Unbound, so that the user can correct the command line and use the same key
		// again.
		return none, client.Unbound(err)
	}
	c.signals.running <- cmd.Process
	// If the cluster says that the key belongs to another holder, the command must
	// stop. If the cluster only does not answer, nobody else can run the command, so it
	// continues. Its outcome is recorded when the cluster is back.
	stop := context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		fmt.Fprintf(c.stderr, "onced: the lease was lost while the command ran: %v\n", cause)
		if !errors.Is(cause, client.ErrUnavailable) && !errors.Is(cause, client.ErrOverloaded) {
			_ = cmd.Process.Signal(syscall.SIGTERM)
		}
	})
	err = cmd.Wait()
	stop()
	c.signals.running <- nil
	drained := c.drain(stdout, stderr)
	state := cmd.ProcessState
	if state == nil {
		return none, fmt.Errorf("waiting for the command: %w", err)
	}
	result := execResult{ExitCode: state.ExitCode(), OutputOmitted: !drained}
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		result.ExitCode = 128 + int(status.Signal())
	}
	if c.redriven && result.ExitCode != 0 {
		return none, fmt.Errorf("exit code %d", result.ExitCode)
	}
	if drained {
		result.keep(stdout, stderr, c.limit)
	}
	c.result = &result
	return result, nil
}

// drain waits until the output of the ended command is passed on, however slow its
// reader is. Only a signal ends the wait early; drain then returns false.
func (c *execChild) drain(pipes ...*outputPipe) bool {
	for _, p := range pipes {
		p.commandEnded(execLinger)
	}
	for _, p := range pipes {
		select {
		case <-p.done:
		case <-c.signals.waiting.Done(): // perhaps by the signal that has ended the command
			select {
			case <-p.done:
			case <-time.After(execLinger + time.Second):
				c.cut, c.notes = true, append(c.notes, "interrupted: the command has ended, but the rest of its output is lost")
				return false
			}
		}
		if p.note != "" {
			c.notes = append(c.notes, p.note)
		}
		if p.failed != nil && !errors.Is(p.failed, syscall.EPIPE) {
			c.cut, c.notes = true, append(c.notes, fmt.Sprintf("the command ran, but its %s could not be written: %v", p.name, rootCause(p.failed)))
		}
	}
	return true
}

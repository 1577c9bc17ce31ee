package storage

import (
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	bolterrors "go.etcd.io/bbolt/errors"
)

// diskWatchdog wraps every access to the log and the settings. It turns panics into errors, and
// reports damage and a disk that does not respond.
type diskWatchdog struct {
	onDamage   func(error)
	stallAfter time.Duration // 0: never
	// stalls counts the writes that have taken longer than one step of stallAfter;
	// nil: they are not counted.
	stalls *atomic.Int32
}

// stallSteps divides stallAfter. After one step, a leader with a stalled disk stops sending, so that
// the others elect another one (see the transport of package cluster). After all steps the process
// ends.
const stallSteps = 16

// runReportingDamage calls f. It reports damage before it returns, because raft panics on an
// unreadable entry and would hide the reason.
func (w diskWatchdog) runReportingDamage(what string, f func() error) error {
	err := Recovered(f)
	if errors.Is(err, errDamaged) {
		err = fmt.Errorf("%s: %w", what, err)
		w.onDamage(&HaltError{ExitHalted, err})
	}
	return err
}

// runWriteWithDeadline calls f under a watchdog. While a disk hangs, raft's heartbeats go on and
// no other node takes over (hashicorp/raft#503), so the process must end. It must
// also end after a failed write, unless only space is missing: nobody knows what a
// failed sync has left on the disk, and the next one may succeed without it.
func (w diskWatchdog) runWriteWithDeadline(what string, f func() error) error {
	defer w.startStallTimer(what)()
	err := w.runReportingDamage(what, f)
	if err == nil || errors.Is(err, errDamaged) || isStoreClosedError(err) || isDiskFullError(err) {
		return err
	}
	if halt := haltIfForbidden(fmt.Errorf("%s: %w", what, err)); halt != nil {
		w.onDamage(halt)
		return halt
	}
	err = fmt.Errorf("%s: the disk failed: %w", what, err)
	w.onDamage(&HaltError{ExitStalled, err})
	return err
}

// isStoreClosedError reports whether err comes from a store that is closed.
func isStoreClosedError(err error) bool {
	return errors.Is(err, errLogClosed) || errors.Is(err, bolterrors.ErrDatabaseNotOpen)
}

// startStallTimer reports a write that takes too long: after one step in stalls, and after stallAfter
// as damage. It counts the time in steps because of processes that were paused: their disk did
// respond, and after the pause only one step has passed.
func (w diskWatchdog) startStallTimer(what string) (done func()) {
	if w.stallAfter <= 0 {
		return func() {}
	}

	var mu sync.Mutex // guards n, finished and timer
	n, finished := 0, false
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(w.stallAfter/stallSteps, func() {
		mu.Lock()
		defer mu.Unlock()
		if finished {
			return
		}

		if n++; n == 1 && w.stalls != nil {
			w.stalls.Add(1)
		}
		if n < stallSteps {
			timer.Reset(w.stallAfter / stallSteps)
			return
		}
		go w.onDamage(&HaltError{ExitStalled, fmt.Errorf("%s: the disk has not responded for %v", what, w.stallAfter)})
	})

	return func() {
		mu.Lock()
		defer mu.Unlock()
		finished = true
		timer.Stop()
		if n > 0 && w.stalls != nil {
			w.stalls.Add(-1)
		}
	}
}

// Recovered calls f and turns its panics into errors. That includes faults on the
// mapped file raft.db: if it is damaged, bbolt may read beyond its end.
func Recovered(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v", errDamaged, r)
		}
	}()
	return f()
}

package execchild

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/onced/onced/internal/sleep"
)

// forwardedSignals maps each signal that exec forwards to whether it was ignored when the process
// began. Go's runtime reports that only for SIGHUP and SIGINT. A shell ignores SIGQUIT together
// with SIGINT, for a job in the background.
var forwardedSignals = map[syscall.Signal]bool{
	syscall.SIGHUP:  signal.Ignored(syscall.SIGHUP),
	syscall.SIGINT:  signal.Ignored(syscall.SIGINT),
	syscall.SIGQUIT: signal.Ignored(syscall.SIGINT),
	syscall.SIGTERM: false,
	syscall.SIGUSR1: false,
	syscall.SIGUSR2: false,
}

// Signals handles the signals that exec receives.
type Signals struct {
	incoming chan os.Signal
	running  chan *os.Process // receives the command when it starts, and nil when it has ended
	done     chan struct{}
	ended    chan struct{}
	waiting  context.Context // ends when a signal arrives before or after the command runs
	starting atomic.Bool     // the command may already run, although running has not received it

	terminated context.Context // ends at the first of the terminatingSignals, whose name is in its cause
	abortedBy  atomic.Int32    // the number of the latest SIGINT or SIGQUIT, or 0
}

// terminatingSignals end a job although nobody has meant to abort it: at a reboot, or when an ssh session drops.
var terminatingSignals = map[os.Signal]string{syscall.SIGTERM: "SIGTERM", syscall.SIGHUP: "SIGHUP"}

// terminationLag is how long after the end of the command a signal may still be its cause. A shutdown
// signals all processes one by one, and the command can exit before exec has handled its own signal.
const terminationLag = 100 * time.Millisecond

// terminatedBy returns the name of the terminating signal that exec has got, or "". Call it as soon as
// the command has ended.
func (s *Signals) terminatedBy() string {
	_ = sleep.For(s.terminated, terminationLag)
	if cause := context.Cause(s.terminated); cause != nil {
		return cause.Error()
	}
	return ""
}

// Interrupted reports whether a signal has arrived while the command did not run.
func (s *Signals) Interrupted() bool { return s.waiting.Err() != nil }

// HandleSignals handles the signals that would end the process. Before the command runs,
// a signal ends the waiting. While it runs, signals are passed on to the command,
// except those that a terminal has sent to it too.
func HandleSignals(ctx context.Context, stdinIsTerminal func() bool) (context.Context, *Signals) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	terminated, markTerminated := context.WithCancelCause(context.Background())
	s := &Signals{
		incoming: make(chan os.Signal, 8),
		running:  make(chan *os.Process),
		done:     make(chan struct{}),
		ended:    make(chan struct{}),
		waiting:  ctx,

		terminated: terminated,
	}

	// main's own handler would end the process at the second signal.
	signal.Reset(os.Interrupt, syscall.SIGTERM)
	for sig, ignored := range forwardedSignals {
		if ignored {
			signal.Ignore(sig) // the command inherits this
		} else {
			signal.Notify(s.incoming, sig)
		}
	}

	go func() {
		defer close(s.ended)
		defer cancel()

		var child *os.Process
		var early []os.Signal // arrived before the command had started
		for {
			select {
			case child = <-s.running:
				for _, sig := range early {
					if child != nil {
						_ = child.Signal(sig)
					}
				}
			case sig := <-s.incoming:
				if name := terminatingSignals[sig]; name != "" {
					markTerminated(errors.New(name))
				}
				aborts := sig == syscall.SIGINT || sig == syscall.SIGQUIT
				if aborts {
					s.abortedBy.Store(int32(sig.(syscall.Signal)))
				}
				switch {
				case child == nil && (sig == syscall.SIGUSR1 || sig == syscall.SIGUSR2):
					if s.starting.Load() { // these signals do not ask exec to stop
						early = append(early, sig)
					}
				case child == nil:
					early = append(early, sig)
					cancel()
				case aborts && stdinIsTerminal():
					// The terminal has already sent it to the command.
				default:
					_ = child.Signal(sig)
				}
			case <-s.done:
				return
			}
		}
	}()
	return ctx, s
}

// RestoreDefaults lets signals end the process again.
func (s *Signals) RestoreDefaults() { signal.Stop(s.incoming) }

// Stop ends the handling of signals, and its context.
func (s *Signals) Stop() {
	s.RestoreDefaults()
	close(s.done)
	<-s.ended
}

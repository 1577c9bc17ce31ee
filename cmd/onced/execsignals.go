package main

import (
	"context"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
)

// commandSignals are the signals that exec passes on, and whether each was ignored when
// the process began. Go's runtime tells that only of SIGHUP and SIGINT. A shell ignores
// SIGQUIT together with SIGINT, for a job in the background.
var commandSignals = map[syscall.Signal]bool{
	syscall.SIGHUP:  signal.Ignored(syscall.SIGHUP),
	syscall.SIGINT:  signal.Ignored(syscall.SIGINT),
	syscall.SIGQUIT: signal.Ignored(syscall.SIGINT),
	syscall.SIGTERM: false,
	syscall.SIGUSR1: false,
	syscall.SIGUSR2: false,
}

// signalsOf handles the signals that exec receives.
type signalsOf struct {
	incoming chan os.Signal
	running  chan *os.Process // receives the command when it starts, and nil when it has ended
	done     chan struct{}
	ended    chan struct{}
	waiting  context.Context // ends when a signal arrives before or after the command runs
	starting atomic.Bool     // the command may already run, although running has not received it
}

func (s *signalsOf) interrupted() bool { return s.waiting.Err() != nil }

// execSignals handles the signals that would end the process. Before the command runs,
// a signal ends the waiting. While it runs, signals are passed on to the command.
func execSignals(ctx context.Context) (context.Context, *signalsOf) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s := &signalsOf{incoming: make(chan os.Signal, 8), running: make(chan *os.Process), done: make(chan struct{}), ended: make(chan struct{}), waiting: ctx}
	// main's own handler would end the process at the second signal.
	signal.Reset(os.Interrupt, syscall.SIGTERM)
	for sig, ignored := range commandSignals {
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
				switch {
				case child == nil && (sig == syscall.SIGUSR1 || sig == syscall.SIGUSR2):
					if s.starting.Load() { // these do not ask for an end
						early = append(early, sig)
					}
				case child == nil:
					early = append(early, sig)
					cancel()
				case (sig == os.Interrupt || sig == syscall.SIGQUIT) && isTerminal(os.Stdin):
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

func (s *signalsOf) stop() {
	signal.Stop(s.incoming)
	close(s.done)
	<-s.ended
}

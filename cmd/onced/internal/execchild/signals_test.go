package execchild

import (
	"context"
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
)

// A user signal that arrives when the command runs, but exec does not know its process yet,
// is passed on. One that arrived before that is not.
func TestExecForwardsASignalThatArrivesDuringStart(t *testing.T) { // not parallel: it takes over the signals of the process
	ctx, signals := HandleSignals(t.Context(), func() bool { return false })
	defer signals.Stop()
	arrives := func(sig os.Signal) {
		signals.incoming <- sig
		nodetest.Eventually(t, "the signal is taken", func() bool { return len(signals.incoming) == 0 })
	}
	arrives(syscall.SIGUSR1)
	signals.running <- nil // received only once that signal has been handled

	// The test relays between the child and the signal handler, so it can delay the report of the process.
	held := &Signals{running: make(chan *os.Process), waiting: ctx, terminated: signals.terminated}
	child := &Child{Args: []string{"sleep", "20"}, Stdout: io.Discard, Stderr: io.Discard, Warnings: io.Discard, Signals: held, RecordLimit: 1000}
	ended := make(chan Result, 1)
	go func() {
		defer close(held.running)
		result, err := child.Run(ctx, client.Attempt{})
		if err != nil {
			t.Error(err)
		}
		ended <- result
	}()
	nodetest.Eventually(t, "the command is being started", held.starting.Load)
	signals.starting.Store(true)
	arrives(syscall.SIGUSR2)
	for process := range held.running {
		signals.running <- process
	}
	if got, want := nodetest.Receive(t, ended).ExitCode, 128+int(syscall.SIGUSR2); got != want {
		t.Errorf("the command ended with %d, want %d", got, want)
	}
}

func TestASIGTERMCountsIfTheExitOfTheCommandHasOvertakenIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for lag, want := range map[time.Duration]bool{0: true, 20 * time.Millisecond: true, time.Second: false} {
			terminated, cancel := context.WithTimeout(t.Context(), lag)
			if got := (&Signals{terminated: terminated}).terminatedBy() != ""; got != want {
				t.Errorf("a SIGTERM %v after the command's exit counts: %v, want %v", lag, got, want)
			}
			cancel()
		}
	})
}

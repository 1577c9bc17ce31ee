package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/onced/onced/internal/sleep"
)

// packageStats counts what a package has passed.
type packageStats struct{ tests, skipped, runs, stops int }

// stressPackage repeats the tests of a folder until they have run and were stopped often enough, or one fails.
func (p stressPlan) stressPackage(ctx context.Context, folder string) (done packageStats, err error) {
	tmp, err := os.MkdirTemp("", "onced-stress")
	if err != nil {
		return done, err
	}
	defer os.RemoveAll(tmp)
	binary := filepath.Join(tmp, "package.test")
	if _, err := runGo(ctx, folder, "test", "-c", "-o", binary); err != nil {
		return done, err
	}

	// The first stop falls within the length of the run before, so that it hits a quick test too.
	firstStopWithin := p.stopFor
	for done.runs < p.runs || done.stops < p.stops {
		run, err := p.runOnce(ctx, folder, binary, rand.N(firstStopWithin))
		done.runs++
		done.stops += run.stops
		if err != nil {
			return done, fmt.Errorf("run %d: %w\n%s", done.runs, err, withoutPassedTests(run.output))
		}
		done.skipped = strings.Count(run.output, "--- SKIP: ")
		if done.tests = countPassedTests(run.output); done.tests == 0 {
			break
		}
		firstStopWithin = min(max(run.awake, time.Microsecond), p.stopFor)
	}
	return done, nil
}

// testRun is the result of one process.
type testRun struct {
	output string
	stops  int
	awake  time.Duration // from its first test to its last, without the stops
}

// runOnce runs a test binary, and stops it again and again if the plan has stops. Programs that it starts are not stopped.
func (p stressPlan) runOnce(ctx context.Context, folder, binary string, firstStop time.Duration) (run testRun, err error) {
	running, ended := context.WithCancel(ctx)
	defer ended()
	output := &watchedOutput{testBegan: make(chan struct{}), testsEnded: ended}
	cmd := exec.CommandContext(ctx, binary, "-test.v", "-test.paniconexit0", "-test.timeout=60m", "-test.run="+p.tests)
	cmd.Dir, cmd.Stdout, cmd.Stderr = folder, output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Minute // a program that a test leaves behind may hold the output open
	if err := cmd.Start(); err != nil {
		return run, err
	}

	var stopper sync.WaitGroup
	stopper.Go(func() {
		select {
		case <-output.testBegan:
			began := time.Now()
			run.stops = p.stopRepeatedly(running, cmd.Process, firstStop)
			run.awake = time.Since(began) - time.Duration(run.stops)*p.stopFor
		case <-running.Done():
		}
	})
	err = cmd.Wait()
	ended()
	stopper.Wait()
	run.output = output.text.String()
	return run, err
}

// stopRepeatedly returns when running ends. A stop counts only if the tests outlive it.
func (p stressPlan) stopRepeatedly(running context.Context, process *os.Process, firstStop time.Duration) (stops int) {
	for wait := firstStop; p.stops > 0 && sleep.For(running, wait) == nil; wait = p.stopFor/2 + rand.N(p.stopFor) {
		if process.Signal(syscall.SIGSTOP) != nil {
			break
		}
		outlived := sleep.For(running, p.stopFor) == nil
		if process.Signal(syscall.SIGCONT) == nil && outlived {
			stops++
		}
	}
	return stops
}

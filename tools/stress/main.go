// Command stress repeats tests while every processor is busy, and stops their process again and
// again, unless -stops is 0. A test that depends on the machine's speed then fails. Run it with make stress.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// stressPlan says what is done to each package.
type stressPlan struct {
	tests   string        // a pattern for go test -run
	runs    int           // the tests run at least this often
	stops   int           // and until they were stopped this often; 0: they are never stopped
	stopFor time.Duration // also the mean time between two stops
}

func (p stressPlan) packagesAtOnce() int {
	if p.stops == 0 {
		return runtime.NumCPU() // as in go test
	}
	return 8 // a package is stopped most of the time
}

func main() {
	p := stressPlan{stopFor: 3 * time.Second}
	flag.StringVar(&p.tests, "run", "", "only the tests that match this `pattern`, as in go test")
	flag.IntVar(&p.runs, "runs", 1, "run the tests of a package at least this often")
	flag.IntVar(&p.stops, "stops", 10, "repeat the tests of a package until they were stopped this often; 0: never stop them")
	flag.Parse()
	if flag.NArg() == 0 || p.runs < 1 || p.stops < 0 {
		fmt.Fprintln(os.Stderr,
			"usage: make stress PACKAGES='./gateway ./cluster/...' [TESTS=PATTERN] [RUNS=1 or more] [STOPS=0 or more]")
		os.Exit(2)
	}

	keepProcessorsBusy()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt,
		syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	err := p.stressAll(ctx, flag.Args(), os.Stdout)
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "stress:", err)
		os.Exit(1)
	}
}

// keepProcessorsBusy spins until the program ends.
func keepProcessorsBusy() {
	processors := runtime.GOMAXPROCS(0)
	runtime.GOMAXPROCS(processors + 1) // one is left to send the signals
	for range processors {
		go func() {
			for n := 0; ; n++ {
			}
		}()
	}
}

// stressAll prints a line for each package in which a test ran, and the output of those that failed.
func (p stressPlan) stressAll(ctx context.Context, folders []string, out io.Writer) error {
	packages, err := listPackages(ctx, folders)
	if err != nil {
		return err
	}

	var mu sync.Mutex // guards out, passed and failed
	var passed int
	var failed []string
	var group errgroup.Group
	group.SetLimit(p.packagesAtOnce())
	for _, folder := range packages {
		group.Go(func() error {
			done, err := p.stressPackage(ctx, folder)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case ctx.Err() != nil:
				return errors.New("interrupted")
			case err != nil:
				failed = append(failed, folder)
				fmt.Fprintf(out, "FAIL %s: %v\n", folder, err)
			case done.tests > 0:
				passed++
				fmt.Fprintf(out, "ok   %s: passed %d, skipped %d, runs %d, stops %d\n",
					folder, done.tests, done.skipped, done.runs, done.stops)
			case done.skipped > 0:
				fmt.Fprintf(out, "skip %s: all tests were skipped in run %d\n", folder, done.runs)
			}
			return nil
		})
	}

	switch err := group.Wait(); {
	case err != nil:
		return err
	case len(failed) > 0:
		return fmt.Errorf("these packages failed: %v", failed)
	case passed == 0:
		return fmt.Errorf("no test ran in %v: there is none, none matches TESTS, or all were skipped", folders)
	}
	return nil
}

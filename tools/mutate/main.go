// Command mutate plants small mechanical bugs in Go files, and lists those that no test catches.
// It changes no file: a package is compiled once with all mutants, and a variable switches one on.
// CONTRIBUTING.md says when to run it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"go/build"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// plan says which mutants meet which tests.
type plan struct {
	files       []string
	sample      int
	seed        uint64
	testFolders string
	testPattern string
	budget      time.Duration
	parallel    int
	resultsFile string
	hangAfter   time.Duration // tests hang once they take four times their usual time, and this much more
}

func main() {
	p := plan{hangAfter: 5 * time.Second}
	flag.IntVar(&p.sample, "sample", 0, "draw this many mutants (default: all)")
	flag.Uint64Var(&p.seed, "seed", 1, "the seed of the draw")
	flag.StringVar(&p.testFolders, "tests", "", "run the tests in these `folders`, as ./fsm,./cluster (default: the mutant's own)")
	flag.StringVar(&p.testPattern, "run", ".", "only the top-level tests that match this `pattern`")
	flag.DurationVar(&p.budget, "budget", time.Hour, "a mutant survives once it has passed this much test time in a package")
	flag.IntVar(&p.parallel, "parallel", runtime.GOMAXPROCS(0), "test processes at once")
	flag.StringVar(&p.resultsFile, "results", "", "keep the results in this `file`, and skip the mutants that it lists as caught")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go run ./tools/mutate [FLAG...] FILE.go...")
		flag.PrintDefaults()
	}
	flag.Parse()
	p.files = flag.Args()
	if len(p.files) == 0 || p.sample < 0 || p.parallel < 1 || p.budget <= 0 {
		flag.Usage()
		os.Exit(2)
	}

	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt,
		syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	err := p.run(ctx, os.Stdout, os.Stderr)
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

func (p plan) run(ctx context.Context, report, progress io.Writer) error {
	mutants, err := p.chooseMutants()
	if err != nil {
		return err
	}
	results, err := openResults(p.resultsFile)
	if err != nil {
		return err
	}

	if slices.ContainsFunc(mutants, func(m mutant) bool { return results.of(m).caught() }) {
		fmt.Fprintf(progress, "the mutants that %s lists as caught are not run again\n", p.resultsFile)
	}

	work, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	overlay, err := writeOverlay(work, mutants)
	if err != nil {
		return err
	}

	var failingTests []string
	for _, folder := range p.folders(mutants) {
		open := slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool {
			return results.of(m).caught() || p.testFolders == "" && filepath.Dir(m.file.name) != folder
		})
		if len(open) == 0 {
			continue
		}

		s := suite{plan: p, folder: folder, work: work, progress: progress}
		failing, err := s.testMutants(ctx, overlay, open, results)
		if err != nil {
			return fmt.Errorf("%s: %w", folder, err)
		}
		failingTests = append(failingTests, failing...)
	}

	results.print(report, mutants)
	if len(failingTests) > 0 {
		return fmt.Errorf("these tests fail without a mutant and were left out, so some survivors may be false: %s",
			strings.Join(failingTests, ", "))
	}
	if !slices.ContainsFunc(mutants, func(m mutant) bool { return results.of(m).verdict != unreached }) {
		return errors.New("no mutant was tested: the tests are skipped, or do not run these files")
	}
	return nil
}

// sourceNames returns each file once, relative to the working directory. It leaves out tests and files
// that need a build tag, so that a pattern such as fsm/*.go works.
func (p plan) sourceNames() (names []string, err error) {
	here, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	for _, name := range p.files {
		if !strings.HasSuffix(name, ".go") {
			return nil, fmt.Errorf("%s is not a Go file: give the flags first, and then files such as fsm/*.go", name)
		}
		if relative, err := filepath.Rel(here, name); err == nil {
			name = relative
		}
		compiled, err := build.Default.MatchFile(filepath.Split(name))
		if err != nil {
			return nil, err
		}
		if compiled && !strings.HasSuffix(name, "_test.go") {
			names = append(names, filepath.Clean(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (p plan) chooseMutants() ([]mutant, error) {
	names, err := p.sourceNames()
	if err != nil {
		return nil, err
	}

	var mutants []mutant
	for _, name := range names {
		found, err := findMutants(name)
		if err != nil {
			return nil, err
		}
		mutants = append(mutants, found...)
	}
	if len(mutants) == 0 {
		return nil, errors.New("these files have no mutants, are tests, or need a build tag")
	}

	var chosen []mutant
	for i, rank := range rand.New(rand.NewPCG(p.seed, 0)).Perm(len(mutants)) {
		if p.sample == 0 || rank < p.sample {
			mutants[i].id = len(chosen) + 1
			chosen = append(chosen, mutants[i])
		}
	}
	return chosen, nil
}

// folders returns the folders whose tests are run.
func (p plan) folders(mutants []mutant) []string {
	if p.testFolders != "" {
		return strings.Split(p.testFolders, ",")
	}
	var folders []string
	for _, m := range mutants {
		folders = append(folders, filepath.Dir(m.file.name))
	}
	slices.Sort(folders)
	return slices.Compact(folders)
}

// inParallel calls do with each number below n, until one call fails.
func (p plan) inParallel(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(p.parallel)
	for i := range n {
		group.Go(func() error { return do(ctx, i) })
	}
	return group.Wait()
}

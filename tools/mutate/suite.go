package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// unmutatedLimit is how long a test may take without a mutant.
	unmutatedLimit = 10 * time.Minute
	// firstBatch is the test time of a mutant's first process. Each further one gets three times as much.
	firstBatch = 300 * time.Millisecond
)

// suite runs the tests of one package against mutants.
type suite struct {
	plan
	folder   string
	work     string
	progress io.Writer
}

// tracedTest is what a test did without a mutant.
type tracedTest struct {
	name    string
	fails   bool
	took    time.Duration
	reaches []string // ids of mutants
}

// testMutants returns the tests that it has left out, because they fail without a mutant.
func (s suite) testMutants(ctx context.Context, overlay string, mutants []mutant, results *resultTable) (failing []string, err error) {
	names, err := s.compile(ctx, overlay)
	if err != nil {
		return nil, err
	}

	fmt.Fprintf(s.progress, "%s: running %d tests without a mutant\n", s.folder, len(names))
	tests := make([]tracedTest, len(names))
	err = s.inParallel(ctx, len(names), func(ctx context.Context, i int) (err error) {
		tests[i], err = s.trace(ctx, names[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, t := range tests {
		if t.fails {
			failing = append(failing, t.name)
		}
	}
	slices.SortFunc(tests, func(a, b tracedTest) int { return cmp.Compare(a.took, b.took) })

	return failing, s.inParallel(ctx, len(mutants), func(ctx context.Context, i int) error {
		r, err := s.testMutant(ctx, strconv.Itoa(mutants[i].id), tests)
		if err != nil {
			return err
		}
		fmt.Fprintf(s.progress, "%d/%d\t%s\t%s\n", i+1, len(mutants), mutants[i].name, r)
		return results.record(mutants[i], r)
	})
}

// trace runs a test without a mutant. One that fails reaches nothing, so it can catch nothing.
func (s suite) trace(ctx context.Context, name string) (tracedTest, error) {
	file, err := os.CreateTemp(s.work, "trace")
	if err != nil {
		return tracedTest{}, err
	}
	defer file.Close()

	began := time.Now()
	r, err := s.runTests(ctx, []string{name}, unmutatedLimit, "MUTANT_TRACE="+file.Name())
	if err != nil {
		return tracedTest{}, err
	}
	if r.caught() {
		fmt.Fprintf(s.progress, "%s FAILS WITHOUT A MUTANT, and is left out\n", name)
		return tracedTest{name: name, fails: true}, nil
	}

	ids, err := io.ReadAll(file)
	return tracedTest{name: name, took: time.Since(began), reaches: strings.Fields(string(ids))}, err
}

// testMutant runs the tests that reach a mutant, the quickest first, until one catches it.
func (s suite) testMutant(ctx context.Context, id string, tests []tracedTest) (result, error) {
	left := slices.DeleteFunc(slices.Clone(tests), func(t tracedTest) bool { return !slices.Contains(t.reaches, id) })
	if len(left) == 0 {
		return result{verdict: unreached}, nil
	}

	survivor := result{verdict: survived}
	var spent time.Duration
	for size := firstBatch; len(left) > 0; size *= 3 {
		if spent >= s.budget {
			return result{verdict: survived, detail: fmt.Sprintf("%d more tests are over -budget", len(left))}, nil
		}

		batch, usual := []string{left[0].name}, left[0].took
		for left = left[1:]; len(left) > 0 && usual+left[0].took < min(size, s.budget-spent); left = left[1:] {
			batch, usual = append(batch, left[0].name), usual+left[0].took
		}
		spent += usual

		r, err := s.runWithMutant(ctx, id, batch, usual)
		if err == nil && r.caught() {
			survivor.detail = "failed only once: " + cmp.Or(r.detail, string(r.verdict))
			r, err = s.confirm(ctx, id, batch, r.detail)
		}
		if err != nil || r.caught() {
			return r, err
		}
	}
	return survivor, nil
}

// confirm keeps a flaky test or a busy machine from counting as a catch. The test that has
// failed, or else its whole batch, must pass without the mutant and then fail with it again.
func (s suite) confirm(ctx context.Context, id string, batch []string, failedTest string) (result, error) {
	tries := [][]string{batch}
	if len(batch) > 1 && slices.Contains(batch, failedTest) {
		tries = [][]string{{failedTest}, batch}
	}

	for _, tests := range tries {
		began := time.Now()
		control, err := s.runTests(ctx, tests, unmutatedLimit)
		if err != nil {
			return result{}, err
		}
		if control.caught() {
			continue
		}
		if r, err := s.runWithMutant(ctx, id, tests, time.Since(began)); err != nil || r.caught() {
			return r, err
		}
	}
	return result{verdict: survived}, nil
}

func (s suite) runWithMutant(ctx context.Context, id string, tests []string, usual time.Duration) (result, error) {
	return s.runTests(ctx, tests, s.hangAfter+4*usual, "MUTANT="+id)
}

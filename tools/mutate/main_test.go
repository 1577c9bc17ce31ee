package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const sampleFile = "testdata/sample/sample.go"

func samplePlan(t *testing.T) plan {
	return plan{
		files: []string{sampleFile, "testdata/sample/sample_test.go"}, testPattern: ".", parallel: 1,
		budget: time.Hour, hangAfter: time.Minute, resultsFile: filepath.Join(t.TempDir(), "results.tsv"),
	}
}

func TestOnlyAFailureThatTheMutantCausesIsACatch(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Setenv("SAMPLE_HAS_FAILED", filepath.Join(t.TempDir(), "failed"))
	p := samplePlan(t)
	var report, progress strings.Builder

	p.testPattern = "Affordable|MayPay|First|Fails"
	if err := p.run(t.Context(), io.Discard, &progress); err == nil || !strings.HasSuffix(err.Error(), "false: TestAlwaysFails") {
		t.Fatalf("a run with one broken test: error = %v, want it to name that test", err)
	}
	p.testPattern, p.hangAfter = "Finish|Affordable", 50*time.Millisecond
	if err := p.run(t.Context(), &report, &progress); err != nil {
		t.Fatal(err)
	}

	want := sampleFile + ":6:57\tdrop-and\t!blocked\tunreached\n" +
		sampleFile + ":17:22\tdelete\t*n++\tsurvived\tfailed only once: TestFailsOnce\n" +
		"testdata/sample: 5 of 7 caught (2 by a panic, 1 by a timeout), 1 survived, 1 unreached\n"
	if report.String() != want {
		t.Errorf("the report after two runs:\n%s\nwant:\n%s", &report, want)
	}
	for _, line := range []string{"TestAlwaysFails FAILS WITHOUT A MUTANT", "price <= balance\tfailure\tTestAffordable"} {
		if strings.Count(progress.String(), line) != 1 {
			t.Errorf("want %q once in the progress:\n%s", line, &progress)
		}
	}
}

func TestTheSeedChoosesTheSample(t *testing.T) {
	draw := func(seed uint64) (names []string) {
		mutants, err := plan{files: []string{"find.go"}, sample: 5, seed: seed}.chooseMutants()
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range mutants {
			names = append(names, m.name)
		}
		return names
	}
	if first, again, other := draw(1), draw(1), draw(2); len(first) != 5 || !slices.Equal(first, again) || slices.Equal(first, other) {
		t.Errorf("seeds 1, 1 and 2 drew %q, %q and %q, want five mutants that differ only with the seed", first, again, other)
	}
}

func TestAnotherFileIsNotOverwrittenWithResults(t *testing.T) {
	p := samplePlan(t)
	if err := os.WriteFile(p.resultsFile, []byte("package fsm\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := p.run(t.Context(), io.Discard, io.Discard)
	if text, _ := os.ReadFile(p.resultsFile); err == nil || string(text) != "package fsm\n" {
		t.Errorf("a source file as -results: error = %v, text = %q, want it refused and unchanged", err, text)
	}
}

func TestARunThatReachesNoMutantFails(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	p := samplePlan(t)
	p.testPattern = "Nothing"
	if err := p.run(t.Context(), io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), "no mutant was tested") {
		t.Errorf("a run whose only test calls nothing: error = %v, want that no mutant was tested", err)
	}
}

func TestACatchDoesNotCountForAChangedFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "count.go")
	mutantOf := func(function string) mutant {
		if err := os.WriteFile(name, []byte("package p\nfunc "+function+"(n *int) {\n*n++ }"), 0o600); err != nil {
			t.Fatal(err)
		}
		mutants, err := findMutants(name)
		if err != nil {
			t.Fatal(err)
		}
		return mutants[0]
	}

	results := &resultTable{byName: map[string]result{}}
	if err := results.record(mutantOf("tested"), result{verdict: failed}); err != nil {
		t.Fatal(err)
	}
	if same, changed := results.of(mutantOf("tested")), results.of(mutantOf("untested")); !same.caught() || changed.caught() {
		t.Errorf("results for the same and for a changed file = %q and %q, want only the first caught", same, changed)
	}
}

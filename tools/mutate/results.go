package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

type verdict string

const (
	unreached verdict = "unreached" // no test comes to a point where the mutant changes a value
	survived  verdict = "survived"
	failed    verdict = "failure"
	panicked  verdict = "panic"
	timedOut  verdict = "timeout"
)

type result struct {
	verdict verdict
	detail  string // the test that caught the mutant, if known, or why a survivor deserves another run
}

func (r result) caught() bool {
	return r.verdict == failed || r.verdict == panicked || r.verdict == timedOut
}

func (r result) String() string { return strings.TrimSpace(string(r.verdict) + "\t" + r.detail) }

// resultTable has the results by resultName. Its file has a line for each: the source's checksum, place, kind, code, verdict and detail.
type resultTable struct {
	file   string // optional
	mu     sync.Mutex
	names  []string // in the order of the file
	byName map[string]result
}

func openResults(file string) (*resultTable, error) {
	t := &resultTable{file: file, byName: map[string]result{}}
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		var fields [6]string
		copy(fields[:], strings.SplitN(line, "\t", len(fields)))
		r := result{verdict(fields[4]), fields[5]}
		if !r.caught() && r.verdict != survived && r.verdict != unreached {
			return nil, fmt.Errorf("%s:%d is not the result of a mutant: give -results another file", file, i+1)
		}
		t.set(strings.Join(fields[:4], "\t"), r)
	}
	return t, t.save()
}

// resultName changes with the source file, so that no result outlives the code that it is about.
func resultName(m mutant) string { return m.file.checksum + "\t" + m.name }

func (t *resultTable) of(m mutant) result { return t.byName[resultName(m)] }

// record may be called from several goroutines.
func (t *resultTable) record(m mutant, r result) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set(resultName(m), r)
	return t.save()
}

func (t *resultTable) set(name string, r result) {
	if _, known := t.byName[name]; !known {
		t.names = append(t.names, name)
	} else if r.verdict == unreached {
		return // other tests may have reached it
	}
	t.byName[name] = r
}

func (t *resultTable) save() error {
	if t.file == "" {
		return nil
	}
	var text strings.Builder
	for _, name := range t.names {
		fmt.Fprintf(&text, "%s\t%s\n", name, t.byName[name])
	}
	if err := os.MkdirAll(filepath.Dir(t.file), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(t.file+".new", []byte(text.String()), 0o644); err != nil {
		return err
	}
	return os.Rename(t.file+".new", t.file)
}

// print lists the survivors, and then the rate of each package.
func (t *resultTable) print(out io.Writer, mutants []mutant) {
	counts := map[string]map[verdict]int{}
	for _, m := range mutants {
		r, folder := t.of(m), filepath.Dir(m.file.name)
		if !r.caught() {
			fmt.Fprintf(out, "%s\t%s\n", m.name, r)
		}
		if counts[folder] == nil {
			counts[folder] = map[verdict]int{}
		}
		counts[folder][r.verdict]++
	}

	for _, folder := range slices.Sorted(maps.Keys(counts)) {
		n := counts[folder]
		caught := n[failed] + n[panicked] + n[timedOut]
		fmt.Fprintf(out, "%s: %d of %d caught (%d by a panic, %d by a timeout), %d survived, %d unreached\n",
			folder, caught, caught+n[survived]+n[unreached], n[panicked], n[timedOut], n[survived], n[unreached])
	}
}

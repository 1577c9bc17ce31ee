// Package compat checks the two promises against each release of releases.txt: its
// programs keep working, and its data opens. Stored data is checked for every release.
// Tests that build a release take the newest, and all with ONCED_LONG=1.
// scripts/compat.sh has the checks that need more than Go.
package compat

import (
	_ "embed"
	"os/exec"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

//go:embed releases.txt
var releaseList string

type release struct {
	commit  string
	migrate bool
	port    int // the block of its fixture, whose data has the nodes' addresses
}

func all(release) bool           { return true }
func (r release) rolls() bool    { return !r.migrate }
func (r release) migrates() bool { return r.migrate }
func (r release) archives() bool { return r.since("0.4.0") }

// since reports whether r has that version or a later one. Every release has "".
func (r release) since(version string) bool {
	earlier, _, _ := strings.Cut(releaseList, r.commit)
	return version == "" || strings.Contains(earlier, "\n# "+version+"\n")
}

func releases() []release {
	var listed []release
	for line := range strings.Lines(releaseList) {
		words := strings.Fields(line)
		if len(words) > 0 && words[0][0] != '#' {
			listed = append(listed, release{words[0], len(words) > 1, 5810 + 30*len(listed)})
		}
	}
	return listed
}

// eachRelease runs a test for the wanted releases.
func eachRelease(t *testing.T, wanted func(release) bool, test func(*testing.T, release)) {
	runFor(t, releases(), wanted, test)
}

// eachBuiltRelease is eachRelease for a test that needs the release's program. Without
// ONCED_LONG=1 it takes only the newest, because each build takes a minute.
func eachBuiltRelease(t *testing.T, wanted func(release) bool, test func(*testing.T, release)) {
	listed := releases()
	newest := listed[len(listed)-1:]
	runFor(t, nodetest.Length(newest, listed), wanted, test)
}

func runFor(t *testing.T, listed []release, wanted func(release) bool, test func(*testing.T, release)) {
	for _, r := range listed {
		if wanted(r) {
			t.Run(r.commit, func(t *testing.T) { test(t, r) })
		}
	}
}

// onced returns the release's program, which lies beside its folder source.
func (r release) onced(t *testing.T) string {
	return nodetest.ReleasedOnced(t, r.commit)
}

// run returns the output of a program that must succeed.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s failed: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

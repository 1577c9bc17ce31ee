// Package compat checks the two promises: a program that follows the manual of the newest release keeps
// working, and what users stored with any release of releases.txt opens whole. scripts/check/compat.sh has the checks
// that need more than Go.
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

func anyRelease(release) bool                 { return true }
func (r release) opensWithoutMigration() bool { return !r.migrate }
func (r release) needsMigration() bool        { return r.migrate }
func (r release) hasArchive() bool            { return r.isAtLeast("0.4.0") }

// isAtLeast reports whether r has that version or a later one. Every release has "".
func (r release) isAtLeast(version string) bool {
	earlier, _, _ := strings.Cut(releaseList, r.commit)
	return version == "" || strings.Contains(earlier, "\n# "+version+"\n")
}

func listReleases() []release {
	var listed []release
	for line := range strings.Lines(releaseList) {
		words := strings.Fields(line)
		if len(words) > 0 && words[0][0] != '#' {
			listed = append(listed, release{words[0], len(words) > 1, 5810 + 30*len(listed)})
		}
	}
	return listed
}

func newestRelease() release {
	listed := listReleases()
	return listed[len(listed)-1]
}

// forEachRelease runs a test for the wanted releases.
func forEachRelease(t *testing.T, wanted func(release) bool, test func(*testing.T, release)) {
	for _, r := range listReleases() {
		if wanted(r) {
			t.Run(r.commit, func(t *testing.T) { test(t, r) })
		}
	}
}

// buildOnced returns the release's program, which lies beside its folder source.
func (r release) buildOnced(t *testing.T) string {
	return nodetest.ReleasedOnced(t, r.commit)
}

// mustRun returns the output of a program that must succeed.
func mustRun(t *testing.T, program string, args ...string) string {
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

// Package nodetest runs the onced program in tests: it builds it, finds free ports,
// starts processes, and ends them with the test.
package nodetest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/lockedfile"
)

// BuildOnced returns the path of the onced program, built from the sources as they are.
func BuildOnced(t testing.TB) string {
	t.Helper()
	return filepath.Join(Build(t, "onced", "./cmd/onced"), "onced")
}

// Build builds programs of this module and returns the folder they are in. The
// arguments are those of go build; packages are named from the folder of go.mod.
// All tests that name the same folder share the programs, which are built again
// only after a change.
func Build(t testing.TB, folder string, args ...string) string {
	t.Helper()
	buildMu.Lock()
	defer buildMu.Unlock()
	dir, done := builtFolders[folder]
	if done {
		return dir
	}

	root, err := moduleRoot()
	if err != nil {
		t.Fatal(err)
	}
	dir = filepath.Join(root, "bin", "test", folder)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}

	// go test runs packages at the same time.
	unlock, err := lockedfile.MutexAt(dir + ".lock").Lock()
	if err != nil {
		t.Fatal(err)
	}
	defer unlock()

	run := func(args ...string) string {
		cmd := exec.Command("go", args...)
		cmd.Dir = root
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, &stderr)
		}
		return string(out)
	}
	run(append([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-o", dir + "/"}, args...)...)

	// go test reuses a cached result as long as the files that a test has read are unchanged.
	// So read the folders of the sources.
	const ownFolders = "{{with .Module}}{{if .Main}}{{$.Dir}}{{end}}{{end}}"
	for source := range strings.Lines(run(append([]string{"list", "-deps", "-f", ownFolders}, args...)...)) {
		if _, err := os.ReadDir(strings.TrimSpace(source)); err != nil {
			t.Fatal(err)
		}
	}

	builtFolders[folder] = dir
	return dir
}

var (
	buildMu      sync.Mutex
	builtFolders = map[string]string{} // folders that this process has built
)

// moduleRoot returns the folder of the product's module, in or above the test's.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "onced")); err == nil {
			return dir, nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", errors.New("no cmd/onced in the test's folder or above")
		}
		dir = parent
	}
}

package nodetest

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// exitWithoutHistory is the exit code of scripts/install/released.sh if Git does not have the commit.
const exitWithoutHistory = 3

// ReleasedOnced returns the path of the onced program of a release, and builds it if necessary.
// Without Git's history it ends the test as SkipForMissing does.
func ReleasedOnced(t testing.TB, commit string) string {
	t.Helper()
	return filepath.Join(prepareReleaseFolder(t, commit), "onced")
}

// ReleasedSource is ReleasedOnced for the release's source tree. It builds nothing.
func ReleasedSource(t testing.TB, commit string) string {
	t.Helper()
	return filepath.Join(prepareReleaseFolder(t, "--source", commit), "source")
}

func prepareReleaseFolder(t testing.TB, args ...string) string {
	t.Helper()
	root, err := moduleRoot()
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command(filepath.Join(root, "scripts", "install", "released.sh"), args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	folder, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitWithoutHistory {
		SkipForMissing(t, "a Git clone with its whole history")
	}
	if err != nil {
		t.Fatalf("getting a release with %s: %v\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(folder))
}

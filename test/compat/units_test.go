package compat

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

// Any commit may be installed somewhere, and onced install refuses to replace a unit that it does not know.
// Other releases compute the checksum too, so this test has its own copy of that rule.
func TestInstallKnowsEveryCommittedUnit(t *testing.T) {
	t.Parallel()
	runGit := func(args ...string) string {
		out, err := exec.Command("git", args...).Output()
		if err != nil {
			t.Fatalf("git %v: %v", args, err)
		}
		return string(out)
	}
	readEmbeddedLines := func(name string) []string {
		text, err := os.ReadFile("../../cmd/onced/internal/hostinstall/units/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Split(string(text), "\n")
	}

	changes := runGit("log", "--format=", "--raw", "--no-renames", "--diff-filter=AM", "--",
		":/deploy/systemd/*.service", ":/scripts/systemd/*.service")
	if changes == "" {
		t.Fatal("the history has no unit, want those of all releases")
	}
	for change := range strings.Lines(changes) {
		fields := strings.Fields(change)
		blob, name := fields[3], path.Base(fields[5])
		body, stated, _ := strings.Cut(runGit("show", blob), "\n# onced install replaces this file only while it matches this checksum: ")

		checksum := fmt.Sprintf("%.8x", sha256.Sum256([]byte(body)))
		if stated != checksum+"\n" && !slices.Contains(readEmbeddedLines("former-checksums.txt"), checksum) {
			t.Errorf("%s, blob %s: counts as edited, want %s in former-checksums.txt", name, blob, checksum)
		}

		known := slices.Concat(readEmbeddedLines(name), readEmbeddedLines("former-lines.txt"))
		for line := range strings.SplitSeq(body, "\n") {
			if !strings.HasPrefix(line, "#") && !slices.Contains(known, line) {
				t.Errorf("%s, blob %s: %q counts as an operator's line, want it in former-lines.txt", name, blob, line)
			}
		}
	}
}

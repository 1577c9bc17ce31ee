package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// A shell makes these of an archive.env that lacks quotes, or has Windows line ends.
func TestAnEmptyArgumentOrACarriageReturnIsNamed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	saved := filepath.Join(dir, "named\r") // a file that has such a name still opens
	requireNoError(t, os.WriteFile(saved, []byte(backupWithCommittedKey(t, time.Now())), 0o600))
	restore := []string{"backup", "restore", "--data-dir", filepath.Join(dir, "data")}
	for arg, want := range map[string]string{
		"":                     "is empty",
		dir + "\r":             "carriage return",
		"file://" + dir + "\r": "carriage return",
		"s3://acme-onced/payments?endpoint=http://127.0.0.1:1&region=eu-west-1\r": "carriage return",
	} {
		for _, command := range [][]string{
			restore, slices.Concat(restore, []string{"--until", "7"}), {"backup", "inspect"}, {"backup", "verify"}, {"backup", "diff", saved},
		} {
			if got := runCommand(t, nil, "", append(slices.Clone(command), arg)...); got.code == exitOK || !strings.Contains(got.stderr, want) {
				t.Errorf("%v %q: %+v, want a failure with %q", command, arg, got, want)
			}
		}
	}
}

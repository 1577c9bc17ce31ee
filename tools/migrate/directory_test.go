package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestRepeatedMigrationKeepsNoDraftOfAKilledOne(t *testing.T) {
	d := directory(t.TempDir())
	const identity = `{"nodeId":"n1"}`
	if err := os.Mkdir(d.path(movingDir), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{
		identityFile:               identity,
		identityFile + draftSuffix: "half of a draft",
		filepath.Join(movingDir, identityFile+draftSuffix): "a draft that is longer than the identity",
	} {
		if err := os.WriteFile(d.path(name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if err := d.setOldDataAside(t.Logf); err != nil {
		t.Fatal(err)
	}
	top, _ := filepath.Glob(d.path("*"))
	old, _ := filepath.Glob(d.path(oldDir, "*"))
	want := []string{d.path(oldDir), d.path(identityFile), d.path(oldDir, identityFile)}
	if got := append(top, old...); !slices.Equal(got, want) {
		t.Errorf("the directory has %q, want %q", got, want)
	}
	if kept, err := os.ReadFile(d.path(oldDir, identityFile)); string(kept) != identity {
		t.Errorf("the old identity is %q (%v), want %q", kept, err, identity)
	}
}

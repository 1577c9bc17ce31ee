package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// Whenever a process that replaces a data directory is killed, the next start finds
// the old data or the new data, complete.
func TestDataDirReplacementIsAtomicAcrossCrashes(t *testing.T) {
	t.Parallel()
	parts := []string{"identity.json", LogDir, SnapshotsDir, StateDir} // in alphabetical order
	fill := func(dir, text string) {
		t.Helper()
		for _, name := range parts {
			file := filepath.Join(dir, name)
			if name != "identity.json" {
				file = filepath.Join(dir, name, "file")
			}
			if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}

	holds := func(when, dir, text string) {
		t.Helper()
		if err := FinishReplace(dir); err != nil {
			t.Errorf("%s: finishing the replacement of the data directory: %v", when, err)
		}
		entries, err := os.ReadDir(dir)
		if err != nil || len(entries) != len(parts)+1 { // and the lock
			t.Errorf("%s: the data directory has %v, %v; want only %v and the lock", when, entries, err, parts)
		}
		for _, name := range parts {
			b, err := os.ReadFile(filepath.Join(dir, name))
			if name != "identity.json" {
				b, err = os.ReadFile(filepath.Join(dir, name, "file"))
			}
			if err != nil || string(b) != text {
				t.Errorf("%s: %s holds %q, %v; want %q", when, name, b, err, text)
			}
		}
	}

	for moved := -1; moved <= len(parts); moved++ {
		dir := t.TempDir()
		fill(dir, "old")
		if moved < 0 {
			fill(filepath.Join(dir, draftDir), "half")
			holds("killed before it was whole", dir, "old")
			continue
		}

		from := filepath.Join(dir, replacementDir)
		fill(from, "new")
		for _, name := range parts[:moved] {
			if err := errors.Join(os.RemoveAll(filepath.Join(dir, name)), os.Rename(filepath.Join(from, name), filepath.Join(dir, name))); err != nil {
				t.Fatal(err)
			}
		}
		if moved < len(parts) {
			if err := os.RemoveAll(filepath.Join(dir, parts[moved])); err != nil { // half of a step
				t.Fatal(err)
			}
		}
		holds("killed after "+string(rune('0'+moved))+" parts", dir, "new")
	}
}

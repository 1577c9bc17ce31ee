package encryption

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestKeyringReloadKeepsKeysRemovedFromTheFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	a, b := NewKey(), NewKey()
	write(a.Line(time.Time{}))
	ring, err := Open(file)
	if err != nil || ring.Has(b.ID()) {
		t.Fatalf("Open: error = %v, want a keyring with only the file's key", err)
	}
	for _, step := range []struct {
		text   string
		inFile []ID
		broken bool
	}{{b.Line(time.Time{}), []ID{b.ID()}, false}, {"damaged", nil, true}, {"", nil, false}} {
		write(step.text)
		ring.Reload()
		if !ring.Has(a.ID()) || !ring.Has(b.ID()) || !slices.Equal(ring.InFile(), step.inFile) || (ring.Fault() != nil) != step.broken {
			t.Errorf("after a reload the file has %v, and the fault is %v; want %+v, and both keys still usable",
				ring.InFile(), ring.Fault(), step)
		}
	}
}

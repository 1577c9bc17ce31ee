package chaos

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func TestBitFlipsAndTruncationChangeTheFile(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 1))
		path := filepath.Join(t.TempDir(), "file")
		want := bytes.Repeat([]byte("0123456789abcdef"), 1000)
		for name, damage := range map[string]func(string, *rand.Rand) (string, error){"bits": flipBits, "length": truncateFile} {
			if err := os.WriteFile(path, want, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := damage(path, rng); err != nil {
				t.Fatal(err)
			}
			got, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if bytes.Equal(got, want) || name == "length" && len(got) >= len(want) {
				t.Errorf("seed %d: %s: nothing was damaged", seed, name)
			}
		}
	}
}

// TestFlipBitsChangesOnlyWrittenPartOfLog: most of a log is free space for later entries, and a flipped
// bit there is not damage.
func TestFlipBitsChangesOnlyWrittenPartOfLog(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "log", "000002.log")
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	segment := make([]byte, 1<<20)
	copy(segment, bytes.Repeat([]byte("entry"), 20))
	for seed := range uint64(50) {
		if err := os.WriteFile(path, segment, 0o600); err != nil {
			t.Fatal(err)
		}
		what, err := flipBits(path, rand.New(rand.NewPCG(seed, 1)))
		if err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(b[100:], segment[100:]) {
			t.Errorf("seed %d, %s: the log's free space was changed, want only its 100 written bytes", seed, what)
		}
	}
}

// A node may be killed while it writes a snapshot.
func TestDamageSkipsUnfinishedSnapshots(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const finished, unfinished = "snapshots/2-60-1798300000000/", "snapshots/2-90-1798300020000.tmp/"
	for _, name := range []string{
		"identity.json", "raft.db",
		finished + "state.bin", finished + "meta.json", finished + "meta.json.sum", unfinished + "state.bin",
	} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("data"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for seed := range uint64(30) {
		if what, err := damageRandomFile(dir, flipBits, rand.New(rand.NewPCG(seed, 1))); err != nil {
			t.Errorf("seed %d, %s: damaging a directory with an unfinished snapshot failed: %v", seed, what, err)
		}
	}
}

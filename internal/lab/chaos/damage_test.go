package chaos

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// TestADamageReportBarks: a run fails because of one wrong answer, of a node that
// neither serves nor ends, or if no node refused, because then the damage had no
// effect.
func TestADamageReportBarks(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		r    DamageReport
		pass bool
	}{
		"good":                     {DamageReport{Times: 3, Refused: 1, Harmless: 2}, true},
		"a wrong answer":           {DamageReport{Times: 3, Refused: 1, Harmless: 1, Wrong: []string{"w"}}, false},
		"nothing was refused":      {DamageReport{Times: 3, Harmless: 3}, false},
		"a start is not counted":   {DamageReport{Times: 3, Refused: 1, Harmless: 1}, false},
		"a node is silent":         {DamageReport{Times: 3, Refused: 1, Harmless: 1, Silent: []string{"s"}}, false},
		"silent, with full counts": {DamageReport{Times: 3, Refused: 1, Harmless: 2, Silent: []string{"s"}}, false},
	} {
		if c.r.Pass() != c.pass {
			t.Errorf("%s: verdict = %s, want a pass: %v", name, c.r.Verdict(), c.pass)
		}
	}
}

// TestFlipsHitWhatIsWritten: most of a log is free space for later entries, and a flipped
// bit there is not damage.
func TestFlipsHitWhatIsWritten(t *testing.T) {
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
func TestAnUnfinishedSnapshotIsNotDamaged(t *testing.T) {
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

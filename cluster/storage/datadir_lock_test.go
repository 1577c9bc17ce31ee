package storage

import (
	"os"
	"path/filepath"
	"testing"
)

func TestStorageRefusesADataDirThatIsInUse(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _ := mustOpenStore(t, dir)
	part := filepath.Join(dir, SnapshotsDir, "2-9-1.tmp") // being written
	if err := os.Mkdir(part, 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := tryOpenStore(dir, &haltRecorder{})
	assertHaltError(t, err, ExitRefused, "is in use by another process")
	if _, err := os.Stat(part); err != nil {
		t.Errorf("a second Open of a locked directory has removed the first one's unfinished snapshot: %v", err)
	}
	mustCloseStore(t, s)
	mustOpenStore(t, dir)
}

package cluster

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
)

// Only this very node's progress counts: neither another node's in the same directory, nor
// that of an earlier data directory under its id.
func TestTheBackupDirectoryKnowsAnOldCopy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := func(data string, backedUp uint64, keys ...string) error {
		t.Helper()
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		n, err := Open(t.Context(), Config{
			NodeID: "n1", DataDir: filepath.Join(dir, data), BackupDir: filepath.Join(dir, "backups"), BackedUp: backedUp,
			Listener: l, OnHalt: func(e *HaltError) { t.Error(e) },
		})
		if err != nil {
			return err
		}
		for _, key := range keys {
			settled(t, n, key)
		}
		return errors.Join(n.SaveWitness(), n.Close(t.Context()))
	}
	err := errors.Join(
		run("data", 0, "first-0001"),
		os.CopyFS(filepath.Join(dir, "snapshot"), os.DirFS(filepath.Join(dir, "data"))),
		run("data", 0, "second-0001", "third-0001"),
		run("another", 0, "first-0001"),
		run("another", 0),
		run("data", 0),
	)
	if err != nil {
		t.Fatal(err)
	}
	if _, old := errors.AsType[*OldCopyError](run("snapshot", 0)); !old {
		t.Error("a snapshot was not refused")
	}
	if _, old := errors.AsType[*OldCopyError](run("another", 1000)); !old {
		t.Error("a single node was not refused beside a newer backup, as 0.2.0 leaves it")
	}
}

package storage

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/archive"
)

func newStoreWithClusterID(t *testing.T) (*Store, *fsm.Machine) {
	s, m := newStoreServingSnapshots(t)
	applyCommandAtTime(m, 0, &fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: "c0ffee"})
	return s, m
}

func stateFilesAndFirstTable(t *testing.T, s *Store) (files *StateFiles, table archive.File) {
	t.Helper()
	files, err := s.States.Files()
	must(t, err)
	list := files.List().Files
	return files, list[slices.IndexFunc(list, func(f archive.File) bool { return isTableFile(f.Name) })]
}

func TestArchiveBaseFilesMatchTheListedIndexAndHash(t *testing.T) {
	t.Parallel()
	s, m := newStoreWithClusterID(t)
	files, _ := stateFilesAndFirstTable(t, s)
	index, hash := m.Index(), m.StateHash()
	commitRandomResponse(m, "default", "a-later-order", 1000)
	must(t, s.States.engine.Flush())

	list, copies := files.List(), t.TempDir()
	for _, f := range list.Files {
		file, err := files.Open(f.Name)
		must(t, err)
		content, err := io.ReadAll(io.LimitReader(file, f.Size))
		must(t, err)
		must(t, file.Close())
		must(t, os.WriteFile(filepath.Join(copies, f.Name), content, 0o600))
		must(t, files.Unlink(f.Name))
		if _, err := files.Open(f.Name); err == nil {
			t.Errorf("%s can still be opened after Unlink", f.Name)
		}
	}
	must(t, files.Close())
	assertOneStateDir(t, s)

	_, err := s.States.verifyStateHash(copies, index)
	must(t, err)
	copied, err := s.States.readArchiveBaseMetadata(copies)
	must(t, err)
	for _, got := range []*archive.Base{list, &copied} {
		if got.Index != index || got.StateHash != hash || got.Records != 60 {
			t.Errorf("base = %+v, want the state at the checkpoint: index %d, hash %d and 60 records", got, index, hash)
		}
	}
}

func TestDamagedTableIsRefusedForAnArchiveBase(t *testing.T) {
	t.Parallel()
	s, _ := newStoreWithClusterID(t)
	files, table := stateFilesAndFirstTable(t, s)
	path := filepath.Join(files.dir, table.Name)
	content, err := os.ReadFile(path)
	must(t, err)
	content[10] ^= 1
	must(t, files.Unlink(table.Name)) // the state keeps its own
	must(t, os.WriteFile(path, content, 0o600))
	if _, err := files.Open(table.Name); err == nil || !strings.Contains(err.Error(), table.Name) {
		t.Errorf("opening a table with a flipped bit for a base: err = %v, want an error that names %s",
			err, table.Name)
	}
}

func TestATableKeepsItsStampUntilASnapshotReplacesTheState(t *testing.T) {
	t.Parallel()
	s, m := newStoreWithClusterID(t)
	stamp := func() string {
		files, table := stateFilesAndFirstTable(t, s)
		must(t, files.Close())
		return table.Stamp
	}
	first := stamp()
	if again := stamp(); first == "" || again != first {
		t.Errorf("an unchanged table has the stamp %q and then %q, want the same one, not empty", first, again)
	}
	id, err := storeIncomingSnapshot(t, s, m.Index(), readOutgoingSnapshot(t, s, checkpointFormat))
	must(t, err)
	installStoredSnapshot(t, s, id)
	if stamp() == first {
		t.Errorf("a table still has the stamp %q after a snapshot replaced the state, want a new one", first)
	}
}

func TestStateSizeExcludesHardLinksOfAnArchiveBase(t *testing.T) {
	t.Parallel()
	s, _ := newStoreWithClusterID(t)
	files, table := stateFilesAndFirstTable(t, s)
	linked := diskUsageOf(s.States.dir)
	must(t, files.Unlink(table.Name))
	if unlinked := diskUsageOf(s.States.dir); unlinked != linked {
		t.Errorf("the state's size is %d bytes with a base's hard link and %d without, want the same", linked, unlinked)
	}
}

package storage

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyTablesMissingFromAnIntactManifestAreRemoved(t *testing.T) {
	t.Parallel()
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	s, m := openStoreWithState(t, dir)
	commitRandomResponse(m, "default", "order-1", 1000)
	mustCloseStore(t, s)
	state := filepath.Join(dir, StateDir, "1")
	must(t, os.WriteFile(filepath.Join(state, "000777.sst"), []byte("half a table"), 0o600))
	if removed := removeOrphanedTables(state, log); removed != 1 {
		t.Errorf("%d orphaned tables were removed, want 1", removed)
	}
	s, m = openStoreWithState(t, dir)
	if _, ok := m.Record("default", "order-1"); !ok {
		t.Error("a record is lost after orphaned tables were removed")
	}
	mustCloseStore(t, s)

	lists, _ := filepath.Glob(filepath.Join(state, "MANIFEST-*"))
	for _, list := range lists {
		must(t, os.Truncate(list, 0))
	}
	if removed := removeOrphanedTables(state, log); removed != 0 {
		t.Errorf("%d tables were removed as orphans although the manifest is damaged, want 0", removed)
	}
}

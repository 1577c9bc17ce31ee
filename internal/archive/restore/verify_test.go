package restore

import (
	"context"
	"strings"
	"testing"

	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target/targettest"
)

func TestVerifyIgnoresObjectsThatRetentionRemoves(t *testing.T) {
	t.Parallel()
	h := newHistoryWithEmptyArchive(t, 40)
	old := h.archiveBaseAndSegments("n1", 5, 20, 40)[0]
	oldBase, kept := h.archiveBase("n1", 5), h.archiveBase("n1", 20)
	h.SetHook(func(_ context.Context, _ targettest.Op, name string) error {
		if strings.Contains(name, "/files/") {
			for _, gone := range []archive.Name{oldBase.Name(), oldBase.Owner().File(oldBase.Files[2].SHA256), old.Name()} {
				h.Remove(gone.String())
			}
		}
		return nil
	})
	if faults := must(h.newRestoreJob(h, Until{}).Verify(t.Context())); len(faults) > 0 {
		t.Errorf("Verify while retention removes old objects: faults = %v, want none", faults)
	}
	needed := kept.Owner().File(kept.Files[2].SHA256)
	h.Remove(needed.String())
	if faults := must(h.newRestoreJob(h, Until{}).Verify(t.Context())); len(faults) != 1 || faults[0].Object != needed {
		t.Errorf("Verify after a file of a kept base was removed: faults = %v, want only %s", faults, needed)
	}
}

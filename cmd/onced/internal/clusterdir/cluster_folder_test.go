package clusterdir

import (
	"os"
	"path/filepath"
	"testing"
)

// A node that is added twice in one second has its second folder too: the cluster
// waits for the token in it.
func TestFoldersReplacedInOneSecondGetUniqueNames(t *testing.T) {
	t.Parallel()
	f := Folder(t.TempDir())
	kept := map[string]bool{}
	for range 20 {
		fresh := filepath.Join(string(f), "fresh")
		if err := os.Mkdir(fresh, 0o700); err != nil {
			t.Fatal(err)
		}
		former, err := f.replaceNodeFolderKeepingOld("n4", fresh)
		if err != nil || kept[former] {
			t.Fatalf("replacing a node's folder kept the old one as %q, %v; want a name that was not used before",
				former, err)
		}
		kept[former] = true
	}
}

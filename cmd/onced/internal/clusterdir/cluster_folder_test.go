package clusterdir

import (
	"os"
	"os/exec"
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

func TestAPlainShellFindsTheCAAfterTheFolderHasMoved(t *testing.T) {
	t.Parallel()
	shell := exec.Command("sh", "-ec", `mkdir -p "my cluster/admin"; printf moved >"my cluster/admin/ca.crt"
		printf %s "$0" >"my cluster/admin/env.sh"; . "./my cluster/admin/env.sh"; cd /; cat "$ONCED_CA_FILE"`,
		Folder(t.TempDir()+"/my cluster").renderAdminEnvScript(nil, "token"))
	shell.Dir = t.TempDir()
	if out, err := shell.CombinedOutput(); string(out) != "moved" {
		t.Errorf("reading ONCED_CA_FILE after a move: got %q (%v), want the moved certificate", out, err)
	}
}

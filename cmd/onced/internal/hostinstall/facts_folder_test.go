package hostinstall

import (
	"maps"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestReadFileTreeReadsOnlyRegularFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeTestFile(t, dir+"/tls/node.key", "key")
	writeTestFile(t, dir+"/onced", "")
	for _, err := range []error{os.Symlink("tls", dir+"/link"), syscall.Mkfifo(dir+"/pipe", 0o600), os.Truncate(dir+"/onced", maxSettingsFileSize+1)} {
		if err != nil {
			t.Fatal(err)
		}
	}

	tree, err := readFileTree(dir)
	others := map[string]string{"link": "a symbolic link", "pipe": "not a regular file", "onced": "too large for a file of settings"}
	if err != nil || !maps.Equal(tree.files, map[string]string{"tls/node.key": "key"}) || !maps.Equal(tree.others, others) {
		t.Errorf("files = %q, others = %q, error = %v; want only the key, and %q", tree.files, tree.others, err, others)
	}
}

func TestAFolderInTheClustersFolderIsKept(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeTestFile(t, dir+"/renamed/ca/ca.key", "")
	writeTestFile(t, dir+"/own-ca/admin/env.sh", "")
	for folder, kept := range map[string]bool{"n1": false, "onced-cluster/n1": true, "renamed/removed/n1": true, "own-ca/n1": true} {
		if why := findReasonToKeep(dir + "/" + folder); strings.Contains(why, "every repair needs") != kept {
			t.Errorf("%s: reason to keep = %q, want one: %v", folder, why, kept)
		}
	}
}

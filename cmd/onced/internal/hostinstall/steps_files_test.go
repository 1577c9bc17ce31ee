package hostinstall

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"testing"
)

func writeTestFile(t *testing.T, file, text string) {
	t.Helper()
	if err := writeSystemFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func wantFileText(t *testing.T, file, want string) {
	t.Helper()
	if got, err := os.ReadFile(file); string(got) != want {
		t.Errorf("%s = %q (%v), want %q", filepath.Base(file), got, err, want)
	}
}

func TestRestoreFilesUndoesAnInstallation(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{"gateway.toml": "new", "added.secret": "new", "mine": "not of the folder"} {
		writeTestFile(t, dir+"/"+name, text)
	}

	owner := &account{uid: os.Geteuid(), gid: os.Getegid()}
	err := restoreFiles(dir, map[string]string{"gateway.toml": "former"}, []string{"gateway.toml", "added.secret", "never copied"}, owner)
	want := map[string]string{"gateway.toml": "former", "mine": "not of the folder"}
	if got, _ := readFileTree(dir); err != nil || !maps.Equal(got.files, want) {
		t.Errorf("files = %q, error = %v; want %q", got.files, err, want)
	}
}

func TestAFolderThatHasChangedIsNotDeleted(t *testing.T) {
	t.Parallel()
	f := &folderFacts{path: t.TempDir()}
	writeTestFile(t, f.path+"/gateway.toml", "")
	f.tree, _ = readFileTree(f.path)
	writeTestFile(t, f.path+"/ledger", "")

	if err := checkFolderIsUnchanged(f); err == nil {
		t.Error("a folder with a new file may be deleted")
	}
}

func TestShredTreeOverwritesOnlyItsOwnFiles(t *testing.T) {
	t.Parallel()
	const secret = "the secret of a node"
	folder, outside := t.TempDir(), t.TempDir()+"/original"
	writeTestFile(t, folder+"/tls/node.key", secret)
	writeTestFile(t, outside, secret)
	for name, link := range map[string]func(string, string) error{"hard": os.Link, "symbolic": os.Symlink} {
		if err := link(outside, folder+"/"+name); err != nil {
			t.Fatal(err)
		}
	}
	held, err := os.Open(folder + "/tls/node.key")
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()

	if err := shredTree(folder); err != nil || isPresent(folder) {
		t.Fatalf("shred: error = %v, folder exists = %v; want it gone", err, isPresent(folder))
	}
	if left, _ := io.ReadAll(held); string(left) == secret || len(left) != len(secret) {
		t.Errorf("blocks of the deleted key = %q, want them overwritten", left)
	}
	wantFileText(t, outside, secret)
}

// The service's user can plant a link after the checks.
func TestWriteSettingsFileFollowsNoLink(t *testing.T) {
	t.Parallel()
	dir, outside := t.TempDir(), t.TempDir()
	writeTestFile(t, outside+"/node.key", "other")
	for name, target := range map[string]string{"tls": outside, "onced.toml": outside + "/node.key", ".onced.toml.onced-new": outside + "/node.key"} {
		if err := os.Symlink(target, dir+"/"+name); err != nil {
			t.Fatal(err)
		}
	}

	self := &account{uid: os.Geteuid(), gid: os.Getegid()}
	if err := writeSettingsFile(dir, "tls/node.key", []byte("new"), self); err == nil {
		t.Error("write below a link: no error, want one")
	}
	if err := writeSettingsFile(dir, "onced.toml", []byte("new"), self); err != nil {
		t.Fatal(err)
	}
	wantFileText(t, dir+"/onced.toml", "new")
	wantFileText(t, outside+"/node.key", "other")
}

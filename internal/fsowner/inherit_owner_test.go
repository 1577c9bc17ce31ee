package fsowner

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

const (
	testUID, testGID = 4001, 4002
	userOwner        = "4001:4002"
	rootOwner        = "0:0"
)

func mustSucceed(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func newUserOwnedDir(t *testing.T) string {
	t.Helper()
	if os.Geteuid() != 0 {
		nodetest.SkipForMissing(t, "root")
	}
	dir := t.TempDir()
	mustSucceed(t, os.Chmod(dir, 0o700), os.Chown(dir, testUID, testGID))
	return dir
}

func assertOwner(t *testing.T, want string, paths ...string) {
	t.Helper()
	for _, path := range paths {
		var info syscall.Stat_t
		mustSucceed(t, syscall.Lstat(path, &info))
		if got := fmt.Sprint(info.Uid, ":", info.Gid); got != want {
			t.Errorf("%s belongs to %s, want %s", path, got, want)
		}
	}
}

// collectWarnings is for tests that are not parallel.
func collectWarnings(t *testing.T) *[]string {
	var got []string
	former := warnFunc
	SetWarnFunc(func(text string) { got = append(got, text) })
	t.Cleanup(func() { SetWarnFunc(former) })
	return &got
}

func TestWhatRootCreatesGetsTheOwnerOfItsDirectory(t *testing.T) {
	dir, warnings := newUserOwnedDir(t), collectWarnings(t)
	temporary, err := CreateTemp(dir, "temporary")
	mustSucceed(t, err, temporary.Close())
	mustSucceed(t, Mkdir(dir+"/one", 0o700), MkdirAll(dir+"/a/b/c/", 0o700), createFile(dir+"/a/written", nil), ReplaceFile(dir+"/replaced", nil, ReplaceOptions{}))
	assertOwner(t, userOwner, temporary.Name(), dir+"/one", dir+"/a", dir+"/a/b", dir+"/a/b/c", dir+"/a/written", dir+"/replaced")
	t.Chdir(dir)
	mustSucceed(t, createFile("relative", nil))
	assertOwner(t, userOwner, "relative")
	if len(*warnings) > 0 {
		t.Errorf("creating files as root warned %q, want no warnings", *warnings)
	}
}

func TestExistingDirectoriesKeepTheirOwners(t *testing.T) {
	dir := newUserOwnedDir(t)
	mustSucceed(t, os.Mkdir(dir+"/roots", 0o700), MkdirAll(dir+"/roots", 0o700), MkdirAll(dir+"/roots/a", 0o700), createFile(dir+"/roots/file", nil))
	assertOwner(t, rootOwner, dir+"/roots", dir+"/roots/a", dir+"/roots/file")
}

func TestFileInAStickyDirectoryStaysOwnedByRoot(t *testing.T) {
	dir := newUserOwnedDir(t)
	mustSucceed(t, os.Chmod(dir, 0o777|os.ModeSticky), createFile(dir+"/backup", nil))
	assertOwner(t, rootOwner, dir+"/backup")
}

func TestSetgidIsKept(t *testing.T) {
	dir := newUserOwnedDir(t)
	mustSucceed(t, os.Chmod(dir, 0o770|os.ModeSetgid), MkdirAll(dir+"/a", 0o700))
	assertOwner(t, userOwner, dir+"/a")
	if info, err := os.Stat(dir + "/a"); err != nil {
		t.Error(err)
	} else if info.Mode()&os.ModeSetgid == 0 {
		t.Errorf("a directory made below a setgid one has the mode %v, want setgid", info.Mode())
	}
}

func TestAReplacedFileKeepsItsOwnerInADirectoryOfRoot(t *testing.T) {
	dir := newUserOwnedDir(t)
	file := dir + "/identity"
	mustSucceed(t, createFile(file, nil), os.Chown(dir, 0, testGID), ReplaceFile(file, []byte("new"), ReplaceOptions{}))
	assertOwner(t, userOwner, file)
}

func TestTargetsOfLinksKeepTheirOwnerAndContent(t *testing.T) {
	dir, elsewhere := newUserOwnedDir(t), t.TempDir()
	secret, linked := elsewhere+"/secret", elsewhere+"/linked"
	mustSucceed(t, os.WriteFile(secret, []byte("kept"), 0o600), os.WriteFile(linked, nil, 0o600), os.Mkdir(dir+"/new", 0o700))
	for _, in := range []string{dir, dir + "/new"} {
		mustSucceed(t, os.Symlink(secret, in+"/file"), os.Symlink(elsewhere, in+"/folder"), os.Link(linked, in+"/hard"))
	}
	warnings := collectWarnings(t)
	for _, name := range []string{"file", "folder", "folder/", "hard", "new"} {
		Inherit(dir + "/" + name)
	}
	mustSucceed(t, MkdirAll(dir+"/folder/below", 0o700), createFile(dir+"/file", []byte("other")))
	assertOwner(t, rootOwner, elsewhere, secret, linked, elsewhere+"/below")
	assertOwner(t, userOwner, dir+"/new", dir+"/file")
	if got, _ := os.ReadFile(secret); string(got) != "kept" || len(*warnings) > 0 {
		t.Errorf("the target of a link has %q, warnings: %v; want it unchanged, and no warnings", got, *warnings)
	}
}

// A data directory is often a link to a mount.
func TestOwnerIsInheritedThroughASymlinkedDirectory(t *testing.T) {
	dir, link := newUserOwnedDir(t), filepath.Join(t.TempDir(), "data")
	mustSucceed(t, os.Symlink(dir, link), createFile(link+"/file", nil))
	assertOwner(t, userOwner, dir+"/file")
}

// NFS with root_squash gives root's files to a third user.
func TestAFileOfAThirdUserCausesAWarning(t *testing.T) {
	dir, warnings := newUserOwnedDir(t), collectWarnings(t)
	mustSucceed(t, os.WriteFile(dir+"/file", nil, 0o600), os.Chown(dir+"/file", 4003, 4003))
	Inherit(dir + "/file")
	assertOwner(t, "4003:4003", dir+"/file")
	if len(*warnings) != 1 {
		t.Errorf("Inherit of a third user's file warned %q, want one warning", *warnings)
	}
}

func createFile(path string, content []byte) error {
	f, err := Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.Write(content)
	return err
}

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
	user, group = 4001, 4002
	ofUser      = "4001:4002"
	ofRoot      = "0:0"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func usersDir(t *testing.T) string {
	t.Helper()
	if os.Geteuid() != 0 {
		nodetest.Missing(t, "root")
	}
	dir := t.TempDir()
	must(t, os.Chmod(dir, 0o700), os.Chown(dir, user, group))
	return dir
}

func wantOwner(t *testing.T, want string, paths ...string) {
	t.Helper()
	for _, path := range paths {
		var info syscall.Stat_t
		must(t, syscall.Lstat(path, &info))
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
	dir, warnings := usersDir(t), collectWarnings(t)
	temporary, err := CreateTemp(dir, "temporary")
	must(t, err, temporary.Close())
	must(t, Mkdir(dir+"/one", 0o700), MkdirAll(dir+"/a/b/c/", 0o700), WriteFile(dir+"/a/written", nil), ReplaceFile(dir+"/replaced", nil))
	wantOwner(t, ofUser, temporary.Name(), dir+"/one", dir+"/a", dir+"/a/b", dir+"/a/b/c", dir+"/a/written", dir+"/replaced")
	t.Chdir(dir)
	must(t, WriteFile("relative", nil))
	wantOwner(t, ofUser, "relative")
	if len(*warnings) > 0 {
		t.Errorf("creating files as root warned %q, want no warnings", *warnings)
	}
}

func TestExistingDirectoriesKeepTheirOwners(t *testing.T) {
	dir := usersDir(t)
	must(t, os.Mkdir(dir+"/roots", 0o700), MkdirAll(dir+"/roots", 0o700), MkdirAll(dir+"/roots/a", 0o700), WriteFile(dir+"/roots/file", nil))
	wantOwner(t, ofRoot, dir+"/roots", dir+"/roots/a", dir+"/roots/file")
}

func TestASharedDirectoryGetsNothing(t *testing.T) {
	dir := usersDir(t)
	must(t, os.Chmod(dir, 0o777|os.ModeSticky), WriteFile(dir+"/backup", nil))
	wantOwner(t, ofRoot, dir+"/backup")
}

func TestSetgidIsKept(t *testing.T) {
	dir := usersDir(t)
	must(t, os.Chmod(dir, 0o770|os.ModeSetgid), MkdirAll(dir+"/a", 0o700))
	wantOwner(t, ofUser, dir+"/a")
	if info, err := os.Stat(dir + "/a"); err != nil || info.Mode()&os.ModeSetgid == 0 {
		t.Errorf("a directory made below a setgid one has the mode %v, error %v; want setgid", info.Mode(), err)
	}
}

func TestAReplacedFileKeepsItsOwnerInADirectoryOfRoot(t *testing.T) {
	dir := usersDir(t)
	file := dir + "/identity"
	must(t, WriteFile(file, nil), os.Chown(dir, 0, group), ReplaceFile(file, []byte("new")))
	wantOwner(t, ofUser, file)
}

func TestLinksGiveNothingAway(t *testing.T) {
	dir, elsewhere := usersDir(t), t.TempDir()
	secret, linked := elsewhere+"/secret", elsewhere+"/linked"
	must(t, os.WriteFile(secret, []byte("kept"), 0o600), os.WriteFile(linked, nil, 0o600), os.Mkdir(dir+"/new", 0o700))
	for _, in := range []string{dir, dir + "/new"} {
		must(t, os.Symlink(secret, in+"/file"), os.Symlink(elsewhere, in+"/folder"), os.Link(linked, in+"/hard"))
	}
	warnings := collectWarnings(t)
	for _, name := range []string{"file", "folder", "folder/", "hard", "new"} {
		Inherit(dir + "/" + name)
	}
	must(t, MkdirAll(dir+"/folder/below", 0o700), WriteFile(dir+"/file", []byte("other")))
	wantOwner(t, ofRoot, elsewhere, secret, linked, elsewhere+"/below")
	wantOwner(t, ofUser, dir+"/new", dir+"/file")
	if got, _ := os.ReadFile(secret); string(got) != "kept" || len(*warnings) > 0 {
		t.Errorf("the target of a link has %q, warnings: %v; want it unchanged, and no warnings", got, *warnings)
	}
}

// A data directory is often a link to a mount.
func TestTheOwnerIsThatOfTheRealDirectory(t *testing.T) {
	dir, link := usersDir(t), filepath.Join(t.TempDir(), "data")
	must(t, os.Symlink(dir, link), WriteFile(link+"/file", nil))
	wantOwner(t, ofUser, dir+"/file")
}

// NFS with root_squash gives root's files to a third user.
func TestAFileOfAThirdUserCausesAWarning(t *testing.T) {
	dir, warnings := usersDir(t), collectWarnings(t)
	must(t, os.WriteFile(dir+"/file", nil, 0o600), os.Chown(dir+"/file", 4003, 4003))
	Inherit(dir + "/file")
	wantOwner(t, "4003:4003", dir+"/file")
	if len(*warnings) != 1 {
		t.Errorf("Inherit of a third user's file warned %q, want one warning", *warnings)
	}
}

package fsowner

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// assertOnlyFile fails unless path is a regular file with this content and mode, and alone in its directory.
func assertOnlyFile(t *testing.T, path, content string, mode fs.FileMode) {
	t.Helper()
	got, readErr := os.ReadFile(path)
	info, statErr := os.Lstat(path)
	entries, listErr := os.ReadDir(filepath.Dir(path))
	mustSucceed(t, readErr, statErr, listErr)
	if string(got) != content || info.Mode() != mode || len(entries) != 1 {
		t.Errorf("got %q with the mode %v among %v, want %q with %v and no other file", got, info.Mode(), entries, content, mode)
	}
}

func TestReplaceFileKeepsTheModeUnlessItIsGiven(t *testing.T) {
	file := t.TempDir() + "/file"
	mustSucceed(t, ReplaceFile(file, []byte("first"), ReplaceOptions{}))
	assertOnlyFile(t, file, "first", 0o600)
	mustSucceed(t, os.Chmod(file, 0o664), ReplaceFile(file, []byte("second"), ReplaceOptions{}))
	assertOnlyFile(t, file, "second", 0o664)
	mustSucceed(t, ReplaceFile(file, []byte("secret"), ReplaceOptions{Mode: 0o600}))
	assertOnlyFile(t, file, "secret", 0o600)
}

func TestReplaceFileRemovesALeftDraftAndFollowsNoLink(t *testing.T) {
	file, other := t.TempDir()+"/file", t.TempDir()+"/other"
	mustSucceed(t, os.WriteFile(other, []byte("kept"), 0o600), os.Symlink(other, file), os.Symlink(other, file+".new"))
	mustSucceed(t, ReplaceFile(file, []byte("new"), ReplaceOptions{DraftPath: file + ".new"}))
	assertOnlyFile(t, file, "new", 0o600)
	assertOnlyFile(t, other, "kept", 0o600)
}

func TestDraftsOfOneFileDoNotDisturbEachOther(t *testing.T) {
	file := t.TempDir() + "/file"
	first, firstErr := WriteDraft(file, []byte("first"), ReplaceOptions{})
	second, secondErr := WriteDraft(file, []byte("second"), ReplaceOptions{})
	mustSucceed(t, firstErr, secondErr)
	second.Discard()
	mustSucceed(t, first.Commit())
	assertOnlyFile(t, file, "first", 0o600)
}

// countingFileSystem counts the directories that are opened, which Commit does only to sync them.
type countingFileSystem struct {
	hostFileSystem
	opened *int
}

func (c countingFileSystem) Open(path string) (*os.File, error) {
	*c.opened++
	return os.Open(path)
}

func TestCommitSyncsTheDirectoryUnlessTheCallerSkipsThat(t *testing.T) {
	for options, want := range map[ReplaceOptions]int{{}: 1, {Sync: SyncFileOnly}: 0, {Sync: SyncNothing}: 0} {
		draft, err := WriteDraft(t.TempDir()+"/file", nil, options)
		mustSucceed(t, err)
		opened := 0
		draft.files = countingFileSystem{opened: &opened}
		mustSucceed(t, draft.Commit())
		if opened != want {
			t.Errorf("with %+v, Commit opens the directory %d times, want %d", options, opened, want)
		}
	}
}

package target_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/lab/nodetest"
)

func TestDirectoryRemovesOldTempFilesOnlyInFoldersItWrites(t *testing.T) {
	root := t.TempDir()
	leave := func(name string, age time.Duration) string {
		file := filepath.Join(root, name)
		requireNoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
		requireNoError(t, os.WriteFile(file, []byte("half"), 0o600))
		requireNoError(t, os.Chtimes(file, time.Time{}, time.Now().Add(-age)))
		return file
	}
	kept := []string{
		leave("own/.unfinished-A", time.Minute), leave("other/.unfinished-B", 2*time.Hour),
		leave("own/object", 2*time.Hour), leave("lost+found/1", 0),
	}
	abandoned := leave("own/.unfinished-C", 2*time.Hour)
	to := openTarget(t, root)
	assertListedNames(t, to, "", "own/object")
	putObject(t, to, "own/new", nil)
	nodetest.Eventually(t, "the abandoned file is gone", func() bool {
		_, err := os.Stat(abandoned)
		return errors.Is(err, fs.ErrNotExist)
	})
	for _, file := range kept {
		_, err := os.Stat(file)
		requireNoError(t, err)
	}
}

func TestDirectoryRemovesTheFileOfAFailedPut(t *testing.T) {
	root := t.TempDir()
	if err := openTarget(t, root).Put(t.Context(), "a", strings.NewReader("short"), 10); err == nil {
		t.Fatal("content that ends early was stored")
	}
	if left, _ := os.ReadDir(root); len(left) > 0 {
		t.Fatalf("a failed Put has left %v in the directory, want nothing", left)
	}
}

func TestDirectoryThatWasRemovedIsMadeAgain(t *testing.T) {
	root := t.TempDir()
	to := openTarget(t, root)
	putObject(t, to, "a/1", nil)
	requireNoError(t, os.RemoveAll(root))
	putObject(t, to, "a/2", nil)
	assertListedNames(t, to, "", "a/2")
}

func TestDirectoryThatIsAFileFailsEveryCall(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	requireNoError(t, os.WriteFile(file, nil, 0o600))
	for call, err := range tryEveryOperation(t.Context(), openTarget(t, file)) {
		if !errors.Is(err, syscall.ENOTDIR) || !strings.Contains(err.Error(), file) {
			t.Errorf("%s in a directory that is a file: err = %v, want ENOTDIR with the path", call, err)
		}
	}
}

// Opening a named pipe blocks as a call to a mount that hangs does.
func TestDirectoryThatHangsTimesOut(t *testing.T) {
	root := t.TempDir()
	pipe := filepath.Join(root, "a")
	requireNoError(t, syscall.Mkfifo(pipe, 0o600))
	from := openTarget(t, root)
	target.SetStallTimeout(from, 50*time.Millisecond)
	if _, err := from.Get(t.Context(), "a"); !errors.Is(err, fsguard.ErrTimeout) {
		t.Fatalf("Get from a directory that hangs: err = %v, want fsguard.ErrTimeout", err)
	}
	release, err := os.OpenFile(pipe, os.O_RDWR, 0)
	requireNoError(t, err)
	requireNoError(t, release.Close())
}

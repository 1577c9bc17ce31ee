package fsowner

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// One file that is created in another way is enough to keep a node from starting.
func TestDataBackupsAndArchivesAreCreatedThroughThisPackage(t *testing.T) {
	creates := regexp.MustCompile(`\bos\.(Create|CreateTemp|Mkdir|MkdirAll|MkdirTemp|WriteFile|O_CREATE)\b|[=(] ?vfs\.Default[)\n]`)
	read := 0
	for _, dir := range []string{"../../cluster", "../backup", "../archive", "../../cmd/onced/internal/server"} {
		mustSucceed(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			isProduct := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") && !strings.HasSuffix(path, "_chaos.go")
			if err != nil || !isProduct {
				return err
			}
			source, err := os.ReadFile(path)
			read++
			if found := creates.Find(source); found != nil {
				t.Errorf("%s has %q: use package fsowner, or diskFS in package storage", path, found)
			}
			return err
		}))
	}
	if read == 0 {
		t.Error("no source was read")
	}
}

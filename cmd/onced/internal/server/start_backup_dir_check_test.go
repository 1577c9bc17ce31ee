package server

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/onced/onced/internal/backup"
)

func TestBootstrapNeedsABackupDirectoryThatTakesAFile(t *testing.T) {
	t.Parallel()
	c := Config{backups: backup.Plan{Dir: t.TempDir()}}
	err := c.refuseBootstrapIfBackupDirUnwritable(t.Context())
	if left, _ := os.ReadDir(c.backups.Dir); err != nil || len(left) > 0 {
		t.Errorf("check of an empty directory: error = %v, and it left %v; want neither", err, left)
	}

	if err := os.Chmod(c.backups.Dir, 0o555); err != nil {
		t.Fatal(err)
	}
	if runtime.GOOS == "linux" && os.Geteuid() == 0 {
		c.backups.Dir = "/proc/self" // root ignores permissions
	}
	said := fmt.Sprint(c.refuseBootstrapIfBackupDirUnwritable(t.Context()))
	if !strings.HasPrefix(said, "is a disk not mounted?") || !strings.Contains(said, c.backups.Dir) {
		t.Errorf("check of a directory that can only be read: error = %s, want the question for the disk, and the directory", said)
	}
}

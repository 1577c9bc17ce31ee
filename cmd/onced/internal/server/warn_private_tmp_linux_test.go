package server

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/prometheus/procfs"

	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/backup"
)

func TestANodeWarnsOfFilesInThePrivateTmpOfItsUnit(t *testing.T) {
	t.Parallel()
	mounts := []*procfs.MountInfo{
		{MountPoint: "/var/tmp/covered", Root: "/"},
		{MountPoint: "/var/tmp", Root: "/tmp/systemd-private-5f1c-onced.service-Xq3/tmp"},
		{MountPoint: "/var/tmp/bound", Root: "/archive"},
		{MountPoint: "/", Root: "/"},
	}
	link := t.TempDir() + "/link"
	if err := os.Symlink("/var/tmp", link); err != nil {
		t.Fatal(err)
	}

	for dir, want := range map[string]bool{
		"/var/tmp": true, "/var/tmp/a/b": true, "/var/tmp/covered/a": true, link + "/a/b": true,
		"/var/tmp/bound/a": false, "/var/tmp2": false, "/tmp/a": false,
	} {
		archived, err := archive.ParseSettings(dir, "", "", "/data")
		if err != nil {
			t.Fatal(err)
		}
		for flag, c := range map[string]Config{
			"--archive": {archive: archived}, "--backup-dir": {backups: backup.Plan{Dir: dir}},
			"--data-dir": {DataDir: dir}, "--witness-file": {witnessFile: dir},
		} {
			if got := fmt.Sprint(c.privateTmpWarnings(mounts)); strings.Contains(got, flag+" "+dir) != want {
				t.Errorf("%s %s: warnings = %s, want one: %v", flag, dir, got, want)
			}
		}
	}
}

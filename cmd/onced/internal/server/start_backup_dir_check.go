package server

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/fsowner"
)

// refuseBootstrapIfBackupDirUnwritable covers two cases that look the same, as an empty directory of
// root's. On a new disk, the cluster would leave neither a backup nor a witness to reveal a later loss
// of its data. A bare mount point means that the disks of an existing cluster are missing.
func (c *Config) refuseBootstrapIfBackupDirUnwritable(ctx context.Context) error {
	dir := c.backups.Dir
	if dir == "" {
		return nil
	}
	err := new(fsguard.Guard).Do(ctx, dir, func() error { return writeAndRemoveProbeFile(dir) })
	if err == nil {
		return nil
	}

	return &ConfigError{
		fmt.Sprintf("is a disk not mounted? %s has no data in %s, and cannot write to its backup directory %s: %v",
			c.NodeID, c.DataDir, dir, err),
		fmt.Sprintf("check both directories with findmnt, and mount what is missing: "+
			"if this cluster has run before, an empty start would run every key again"+
			"\n  only if the disks are mounted and the cluster is new, make the directory writable; "+
			"for \"permission denied\": chown %d:%d %s",
			os.Geteuid(), os.Getegid(), cmdline.Quote(dir)),
	}
}

// writeAndRemoveProbeFile does what a backup does, because permissions do not show a full disk, or what a share allows.
func writeAndRemoveProbeFile(dir string) error {
	if err := fsowner.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	file, err := fsowner.CreateTemp(dir, ".write-check-*")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())

	_, err = file.WriteString("onced\n")
	return errors.Join(err, file.Close())
}

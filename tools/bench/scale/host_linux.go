package main

import (
	"fmt"
	"syscall"
)

// fileSystem returns the type of dir's file system. It refuses file systems in memory,
// where a sync costs nothing.
func fileSystem(dir string) (string, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return "", err
	}
	switch int64(s.Type) {
	case 0x01021994, 0x858458f6:
		return "", fmt.Errorf("%s is in memory, where a sync costs nothing: set TMPDIR to a directory on a disk", dir)
	case 0xEF53:
		return "ext4", nil
	case 0x58465342:
		return "xfs", nil
	case 0x9123683E:
		return "btrfs", nil
	}
	return fmt.Sprintf("file system %#x", int64(s.Type)), nil
}

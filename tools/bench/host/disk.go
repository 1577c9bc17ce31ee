package host

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/prometheus/procfs/blockdevice"
)

// fileSystems maps the numbers that statfs returns to names.
var fileSystems = map[int64]string{
	0xEF53: "ext4", 0x58465342: "xfs", 0x9123683E: "btrfs", 0x794c7630: "overlayfs", 0x2FC12FC1: "zfs",
}

// fileSystemOf returns the type of dir's file system. It refuses file systems in memory,
// where a sync costs nothing and nothing is durable.
func fileSystemOf(dir string) (string, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return "", err
	}
	return nameFileSystem(dir, int64(s.Type))
}

func nameFileSystem(dir string, magic int64) (string, error) {
	switch magic {
	case 0x01021994, 0x858458f6:
		return "", fmt.Errorf("%s is in memory (tmpfs), where a sync costs nothing: set TMPDIR to a directory on a disk", dir)
	}
	if name, ok := fileSystems[magic]; ok {
		return name, nil
	}
	return fmt.Sprintf("file system %#x", magic), nil
}

// Device is the block device under a directory, with its name in /proc/diskstats.
type Device struct{ Name string }

var errNoDevice = errors.New("the file system is on no block device of its own")

// deviceOf returns the device of dir. For a partition it is the whole disk, because
// only that counts flushes.
func deviceOf(dir string) (Device, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return Device{}, err
	}
	dev := info.Sys().(*syscall.Stat_t).Dev
	major, minor := dev>>8&0xfff, dev&0xff|dev>>12&0xfff00
	path, err := filepath.EvalSymlinks(fmt.Sprintf("/sys/dev/block/%d:%d", major, minor))
	if err != nil {
		return Device{}, errNoDevice
	}
	if _, err := os.Stat(filepath.Join(path, "partition")); err == nil {
		path = filepath.Dir(path)
	}
	return Device{filepath.Base(path)}, nil
}

// Flushes returns how many flush requests the device has completed.
func (d Device) Flushes() (uint64, error) {
	devices, err := blockdevice.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	all, err := devices.ProcDiskstats()
	for _, stats := range all {
		if stats.DeviceName == d.Name {
			return stats.FlushRequestsCompleted, nil
		}
	}
	return 0, errors.Join(err, fmt.Errorf("/proc/diskstats has no %s", d.Name))
}

// FlushCountingDevice returns the device under dir, or an error if it does not count flushes.
func FlushCountingDevice(dir string) (*Device, error) {
	d, err := deviceOf(dir)
	if err == nil {
		err = d.checkCountsFlushes(dir)
	}
	if err != nil {
		return nil, err
	}
	return &d, nil
}

// checkCountsFlushes writes and syncs a few times in dir, and returns an error if the
// device's counter does not change. Some devices have no volatile cache and are never
// flushed.
func (d Device) checkCountsFlushes(dir string) error {
	const syncs = 20
	before, err := d.Flushes()
	if err != nil {
		return err
	}

	file, err := os.Create(filepath.Join(dir, "flushes"))
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	for range syncs {
		if _, err := file.Write(make([]byte, 512)); err != nil {
			return err
		}
		if err := file.Sync(); err != nil {
			return err
		}
	}

	after, err := d.Flushes()
	if err != nil {
		return err
	}
	if after-before < syncs {
		return fmt.Errorf("%d syncs were %d flushes of %s: the device does not count them", syncs, after-before, d.Name)
	}
	return nil
}

package chaos

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// newDeadMount returns a FUSE file system that nobody serves. It is unmounted at once, and reached
// through a descriptor of this process. So no other program meets it, and a killed run leaves nothing.
func newDeadMount(dir string) (*deadMount, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("/dev/fuse: %w", err)
	}
	if err := unix.Mount("chaos", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", device)); err != nil {
		return nil, errors.Join(fmt.Errorf("mount %s: %w", dir, err), unix.Close(device))
	}
	root, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err = errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH)); err != nil {
		return nil, errors.Join(err, unix.Close(device))
	}
	return &deadMount{
		path:    fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), root),
		fail:    sync.OnceValue(func() error { return unix.Close(device) }),
		release: sync.OnceValue(func() error { return unix.Close(root) }),
	}, nil
}

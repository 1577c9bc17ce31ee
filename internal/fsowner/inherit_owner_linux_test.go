package fsowner

import (
	"errors"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// runWithoutLinuxCapability runs f on a thread that lacks a capability, and ends afterwards.
func runWithoutLinuxCapability(capability uint, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
		err := unix.Capget(&header, &sets[0])
		sets[0].Effective &^= 1 << capability
		sets[0].Permitted &^= 1 << capability
		done <- errors.Join(err, unix.Capset(&header, &sets[0]), f())
	}()
	return <-done
}

func TestRootWithoutCapabilitiesWarnsOnceAndStillCreatesFiles(t *testing.T) {
	for name, capability := range map[string]uint{"no chown": unix.CAP_CHOWN, "no access to files of others": unix.CAP_DAC_OVERRIDE} {
		t.Run(name, func(t *testing.T) {
			dir, warnings := newUserOwnedDir(t), collectWarnings(t)
			mustSucceed(t, os.Chmod(dir, 0o777))
			mustSucceed(t, runWithoutLinuxCapability(capability, func() error {
				return errors.Join(MkdirAll(dir+"/a", 0o700), createFile(dir+"/a/file", nil), ReplaceFile(dir+"/file", nil, ReplaceOptions{}))
			}))
			assertOwner(t, rootOwner, dir+"/a", dir+"/a/file", dir+"/file")
			if len(*warnings) != 1 || !strings.Contains((*warnings)[0], dir) {
				t.Errorf("root without the capability warned %q, want one warning that names %s", *warnings, dir)
			}
		})
	}
}

package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/fsowner"
)

// loopDisk is a node's own file system: ext4 in a file, on a loop device, mounted where
// the node keeps its data.
type loopDisk struct {
	image string
	mount string
	loop  string // /dev/loopN, while mounted
}

// diskSize is enough for the longest runs; the file is sparse.
const diskSize = 512 << 20

// newLoopDisk creates a file system and mounts it at mount. options are further options
// of mkfs.ext4. It needs root.
func newLoopDisk(image, mount string, options ...string) (*loopDisk, error) {
	removeStaleDisks()
	d := &loopDisk{image: image, mount: mount}
	f, err := os.Create(image)
	if err != nil {
		return nil, err
	}
	err = errors.Join(f.Truncate(diskSize), f.Close())
	if err == nil {
		err = os.MkdirAll(mount, 0o700)
	}
	if err == nil {
		err = runProgram("mkfs.ext4", append(append([]string{"-q", "-F", "-E", "lazy_itable_init=0"}, options...), image)...)
	}
	if err == nil {
		err = d.attachAndMount()
	}
	if err != nil {
		return nil, errors.Join(err, d.remove())
	}
	return d, nil
}

// attachAndMount mounts d. After an error in the file system, the kernel makes it
// read-only.
func (d *loopDisk) attachAndMount() error {
	out, err := exec.Command("losetup", "--find", "--show", d.image).Output()
	if err != nil {
		return fmt.Errorf("losetup %s: %w", d.image, err)
	}
	d.loop = strings.TrimSpace(string(out))
	if err := runProgram("mount", "-o", "errors=remount-ro", d.loop, d.mount); err != nil {
		return errors.Join(err, d.unmountAndDetach())
	}
	return nil
}

// unmountAndDetach unmounts d. Nothing may use it any more.
func (d *loopDisk) unmountAndDetach() error {
	if d.loop == "" {
		return nil
	}
	var err error
	for range 50 {
		if !isMounted(d.mount) {
			err = nil
			break
		}
		if err = runProgram("umount", d.mount); err == nil {
			break
		}
		t := time.NewTimer(100 * time.Millisecond) // a killed process needs a moment to close its files
		<-t.C
	}
	if err != nil {
		return err
	}
	if err := runProgram("losetup", "-d", d.loop); err != nil {
		return err
	}
	d.loop = ""
	return nil
}

// remove unmounts d for good.
func (d *loopDisk) remove() error {
	if d.loop != "" {
		// It must also work if the disk is frozen or cut.
		_ = exec.Command("fsfreeze", "-u", d.mount).Run()
	}
	err := d.unmountAndDetach()
	if err != nil {
		err = errors.Join(err, runProgram("umount", "-l", d.mount), runProgram("losetup", "-d", d.loop))
	}
	return errors.Join(err, os.Remove(d.image))
}

func isMounted(path string) bool {
	b, _ := os.ReadFile("/proc/self/mountinfo")
	return strings.Contains(string(b), " "+path+" ")
}

// powerCut simulates a loss of power: from now on, only synced data is on the disk.
func (d *loopDisk) powerCut() error { return runProgram("xfs_io", "-x", "-c", "shutdown", d.mount) }

// remountAfterPowerCut mounts d again, with what is on the disk.
func (d *loopDisk) remountAfterPowerCut() error {
	if err := d.detachAndWait(); err != nil {
		return err
	}
	return d.attachAndMount()
}

// detachAndWait unmounts d, and waits until no loop device has the image. A mount namespace
// that was made meanwhile, as for a container, has a copy of the mount, whose device would
// write stale blocks under the next mount. Removing the mount point ends all copies.
func (d *loopDisk) detachAndWait() error {
	if err := d.unmountAndDetach(); err != nil {
		return err
	}
	if err := errors.Join(os.Remove(d.mount), os.Mkdir(d.mount, 0o700)); err != nil {
		return err
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		devices, err := exec.Command("losetup", "--associated", d.image).Output()
		if err != nil || len(devices) == 0 {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the disk is still in use after it was unmounted: %s", devices)
		}
	}
}

// writeSyncedAndUnsyncedCanary writes two files, and syncs only the first.
func (d *loopDisk) writeSyncedAndUnsyncedCanary(name string) error {
	for _, sync := range []bool{true, false} {
		f, err := os.Create(d.canaryPath(name, sync))
		if err != nil {
			return err
		}
		_, err = f.WriteString(strings.Repeat(name, 100))
		if err == nil && sync {
			if err = f.Sync(); err == nil {
				err = fsowner.SyncDir(os.Open, d.mount)
			}
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (d *loopDisk) canaryPath(name string, sync bool) string {
	if sync {
		return filepath.Join(d.mount, name+"-synced")
	}
	return filepath.Join(d.mount, name+"-unsynced")
}

// lostCanaryBytes returns how many bytes of the canary were lost in a power cut. It returns an
// error if the disk has lost synced data.
func (d *loopDisk) lostCanaryBytes(name string) (int, error) {
	want := strings.Repeat(name, 100)
	if b, err := os.ReadFile(d.canaryPath(name, true)); string(b) != want {
		return 0, fmt.Errorf("what was synced is gone: %d bytes, %w", len(b), err)
	}
	b, _ := os.ReadFile(d.canaryPath(name, false))
	_ = os.Remove(d.canaryPath(name, true))
	_ = os.Remove(d.canaryPath(name, false))
	if string(b) == want {
		return 0, nil
	}
	return len(want) - len(b), nil
}

// freeze blocks every write to d, and thaw releases them.
func (d *loopDisk) freeze() error { return runProgram("fsfreeze", "-f", d.mount) }
func (d *loopDisk) thaw() error   { return runProgram("fsfreeze", "-u", d.mount) }

// sync syncs everything that was written to d.
func (d *loopDisk) sync() error { return runProgram("sync", "-f", d.mount) }

// fillFreeSpace uses all free space, and returns how much that was.
func (d *loopDisk) fillFreeSpace() (int64, error) {
	f, err := os.Create(filepath.Join(d.mount, "filler"))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	total := int64(0)
	// Space that is reserved for writes under way becomes free later, so try again
	// until there is none.
	for _, size := range []int{1 << 20, 4096, 4096} {
		block := make([]byte, size)
		for err = nil; err == nil; {
			var n int
			n, err = f.Write(block)
			total += int64(n)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			return total, err
		}
		if err := f.Sync(); err != nil {
			return total, err
		}
	}
	return total, nil
}

// removeFiller removes what fillFreeSpace wrote, and syncs that: otherwise a power cut as the next
// fault would bring the filler back.
func (d *loopDisk) removeFiller() error {
	return errors.Join(os.Remove(filepath.Join(d.mount, "filler")), d.sync())
}

// makeReadOnly makes the kernel find an error in d, so that it becomes read-only.
func (d *loopDisk) makeReadOnly() error {
	return os.WriteFile("/sys/fs/ext4/"+filepath.Base(d.loop)+"/trigger_fs_error", []byte("chaos"), 0o200)
}

// fsckAndRemount checks and repairs d after an error, and mounts it again.
func (d *loopDisk) fsckAndRemount() error {
	if err := d.detachAndWait(); err != nil {
		return err
	}
	out, err := exec.Command("e2fsck", "-fy", d.image).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() <= 2 {
		err = nil // errors were found and repaired
	}
	if err != nil {
		return fmt.Errorf("e2fsck %s: %w: %s", d.image, err, out)
	}
	return d.attachAndMount()
}

// writable reports whether a file can be created on d and synced.
func (d *loopDisk) writable() bool {
	path := filepath.Join(d.mount, "probe")
	f, err := os.Create(path)
	if err != nil {
		return false
	}
	_, err = f.Write(make([]byte, 8192))
	err = errors.Join(err, f.Sync(), f.Close(), os.Remove(path))
	return err == nil
}

// runProgram runs a system program. The error has its output.
func runProgram(name string, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// pidFile is a file in a run's directory with the pid of the run.
const pidFile = "runner.pid"

func writePID(dir string) error {
	return os.WriteFile(filepath.Join(dir, pidFile), []byte(strconv.Itoa(os.Getpid())), 0o600)
}

// isProcessDead reports whether the process with this pid has certainly ended.
func isProcessDead(text string) bool {
	pid, err := strconv.Atoi(strings.TrimSpace(text))
	return err == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH)
}

// removeStaleDisks removes the disks of killed runs. Such a disk is a file n1.img
// and so on, beside the pid of its run.
func removeStaleDisks() {
	out, err := exec.Command("losetup", "-l", "-n", "-O", "NAME,BACK-FILE").Output()
	if err != nil {
		return
	}
	for _, line := range strings.Split(string(out), "\n") {
		f := strings.Fields(line)
		if len(f) < 2 || !strings.HasSuffix(f[1], ".img") {
			continue
		}
		pid, err := os.ReadFile(filepath.Join(filepath.Dir(f[1]), pidFile))
		if err != nil || !isProcessDead(string(pid)) {
			continue
		}
		d := loopDisk{image: f[1], mount: strings.TrimSuffix(f[1], ".img"), loop: f[0]}
		_ = d.remove()
	}
}

package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/onced/onced/internal/localcluster"
)

// Reads that hang in the block device. Unlike strace, this also stops a program that reads
// through a memory map.

// dropPageCache takes the files of n in dir out of the kernel's cache, as a lack of memory would.
func dropPageCache(n *Node, dir string) error {
	if err := n.disk.sync(); err != nil {
		return err
	}
	if err := evictMappedPages(n.process().Pid(), dir); err != nil {
		return err
	}
	return localcluster.DropCache(dir)
}

// evictMappedPages evicts what a process has mapped of the files in dir. Fadvise skips such pages.
func evictMappedPages(pid int, dir string) error {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return err
	}

	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return err
	}
	defer unix.Close(process)

	for line := range strings.Lines(string(maps)) {
		if !strings.Contains(line, dir) {
			continue
		}
		var from, to uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &from, &to); err != nil {
			return err
		}

		iovec := [2]uintptr{from, min(to-from, diskSize)}
		_, _, errno := unix.Syscall6(unix.SYS_PROCESS_MADVISE,
			uintptr(process), uintptr(unsafe.Pointer(&iovec)), 1, unix.MADV_PAGEOUT, 0, 0)
		if errno != 0 {
			return fmt.Errorf("process_madvise: %w", errno)
		}
	}
	return nil
}

// stallDiskReads lets the unhealthy node read 16 bytes a second from its disk, so that one page
// takes four minutes.
func stallDiskReads(_ context.Context, cr *cellRun) (healFunc, error) {
	const limit = "blkio.throttle.read_bps_device"
	number, err := os.ReadFile("/sys/block/" + filepath.Base(cr.victim.disk.loop) + "/dev")
	if err != nil {
		return nil, err
	}
	device := strings.TrimSpace(string(number))
	g, err := moveToNewCgroup("blkio", cr.victim.process().Pid(), map[string]string{limit: device + " 16"})
	if err != nil {
		return nil, err
	}
	return func() (string, error) {
		counts, err := os.ReadFile(filepath.Join(g.Dir, "blkio.throttle.io_serviced"))
		_, after, _ := strings.Cut("\n"+string(counts), "\n"+device+" Read ")
		var reads int
		_, _ = fmt.Sscan(after, &reads)
		lifted := os.WriteFile(filepath.Join(g.Dir, limit), []byte(device+" 0"), 0o644)
		return proofIfNonzero(reads, "reads hung"), errors.Join(err, lifted, g.moveBackAndRemove(cr.victim))
	}, nil
}

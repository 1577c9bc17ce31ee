package host

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// clockTick is the unit of processor time in /proc, on every Linux that Go supports.
const clockTick = 10 * time.Millisecond

// TreeCPU returns the user and system time of the processes roots, of their living
// children, and of those that the roots have reaped. PostgreSQL has a process for each
// connection.
func TreeCPU(roots []int) (time.Duration, error) {
	// If a child is reaped in the meantime, it would count twice or not at all. Then
	// everything is read again.
	for range 20 {
		_, reapedBefore, err := ownAndReapedCPU(roots)
		if err != nil {
			return 0, err
		}
		children, err := childrenCPU(roots)
		if err != nil {
			return 0, err
		}
		own, reaped, err := ownAndReapedCPU(roots)
		if err != nil || reaped == reapedBefore {
			return own + reaped + children, err
		}
	}
	return 0, errors.New("children end all the time: their processor time cannot be told")
}

// ownAndReapedCPU returns the processor time of processes that must exist, and of the children that
// they have reaped.
func ownAndReapedCPU(pids []int) (own, reaped time.Duration, err error) {
	for _, pid := range pids {
		p, err := procfs.NewProc(pid)
		if err != nil {
			return 0, 0, err
		}
		stat, err := p.Stat()
		if err != nil {
			return 0, 0, err
		}
		own += time.Duration(stat.UTime+stat.STime) * clockTick
		reaped += time.Duration(stat.CUTime+stat.CSTime) * clockTick
	}
	return own, reaped, nil
}

func childrenCPU(roots []int) (used time.Duration, err error) {
	all, err := procfs.AllProcs()
	for _, p := range all {
		stat, ended := p.Stat()
		if ended == nil && slices.Contains(roots, stat.PPID) {
			used += time.Duration(stat.UTime+stat.STime) * clockTick
		}
	}
	return used, err
}

// AwaitIdle waits, for at most limit, until processes have finished the work that a load left
// them. Otherwise a compaction would slow down the system that is measured next.
func AwaitIdle(pids []int, limit time.Duration) error {
	const window = 10 * time.Millisecond
	const idle = window / 4
	before, err := ExactCPU(pids)
	for end := time.Now().Add(limit); err == nil && time.Now().Before(end); {
		time.Sleep(window)
		var now time.Duration
		now, err = ExactCPU(pids)
		if now-before <= idle {
			break
		}
		before = now
	}
	return err
}

// ExactCPU returns the processor time of processes by their clocks, which are finer than a tick.
func ExactCPU(pids []int) (used time.Duration, err error) {
	for _, pid := range pids {
		clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) makes it on Linux
		var t unix.Timespec
		if err := unix.ClockGettime(clock, &t); err != nil {
			return 0, fmt.Errorf("the processor time of process %d: %w", pid, err)
		}
		used += time.Duration(t.Nano())
	}
	return used, nil
}

// MachineCPU returns the processor time that the whole machine has used, without waiting for disks.
func MachineCPU() (time.Duration, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	stat, err := proc.Stat()
	cpu := stat.CPUTotal
	return time.Duration((cpu.User + cpu.Nice + cpu.System + cpu.IRQ + cpu.SoftIRQ) * float64(time.Second)), err
}

// Memory returns the resident bytes of a process, now and at their peak.
func Memory(pid int) (now, peak float64, err error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, 0, err
	}
	status, err := p.NewStatus()
	return float64(status.VmRSS), float64(status.VmHWM), err
}

// OpenFiles returns the number of files and sockets that a process has open.
func OpenFiles(pid int) (float64, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	n, err := p.FileDescriptorsLen()
	return float64(n), err
}

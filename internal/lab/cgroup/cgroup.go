// Package cgroup limits the processes of fault runs and benchmarks, with the control groups of
// Linux, version 1. It needs root.
package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
)

// Root has a folder for each controller.
const Root = "/sys/fs/cgroup"

// Group is a control group of one controller.
type Group struct{ Dir string }

var groupsCreated atomic.Int64 // that this process has created

// New creates an empty group. It first removes those that killed runs have left.
func New(controller string) (*Group, error) {
	root := filepath.Join(Root, controller)
	if _, err := os.Stat(filepath.Join(root, "cgroup.procs")); err != nil {
		return nil, fmt.Errorf("there is no %s controller of version 1 here", controller)
	}
	removeStaleGroups(root)
	g := &Group{Dir: filepath.Join(root, fmt.Sprintf("onced-%d-%d", os.Getpid(), groupsCreated.Add(1)))}
	if err := os.Mkdir(g.Dir, 0o755); err != nil {
		return nil, err
	}
	return g, nil
}

func removeStaleGroups(root string) {
	all, _ := filepath.Glob(filepath.Join(root, "onced-*"))
	for _, dir := range all {
		var owner int
		_, err := fmt.Sscanf(filepath.Base(dir), "onced-%d-", &owner)
		if err == nil && errors.Is(syscall.Kill(owner, 0), syscall.ESRCH) {
			_ = os.Remove(dir)
		}
	}
}

// Set writes one setting of the group.
func (g *Group) Set(name, value string) error {
	return os.WriteFile(filepath.Join(g.Dir, name), []byte(value), 0o644)
}

// Add moves a process into the group.
func (g *Group) Add(pid int) error { return g.Set("cgroup.procs", strconv.Itoa(pid)) }

// SetCores limits a group of the cpu controller to this many cores, measured over 100 ms, as the
// limit of a container does. 0 lifts the limit.
func (g *Group) SetCores(cores float64) error { return g.SetCoresPer(cores, 100*time.Millisecond) }

// SetCoresPer is SetCores with another period. With a short one, a process runs slowly instead of
// in bursts, as on a small machine.
func (g *Group) SetCoresPer(cores float64, period time.Duration) error {
	const leastQuota = 1000 // that the kernel accepts, in microseconds
	if cores == 0 {
		return g.Set("cpu.cfs_quota_us", "-1")
	}
	quota := max(cores*float64(period.Microseconds()), leastQuota)
	if err := g.Set("cpu.cfs_period_us", fmt.Sprintf("%.0f", quota/cores)); err != nil {
		return err
	}
	return g.Set("cpu.cfs_quota_us", fmt.Sprintf("%.0f", quota))
}

// Remove removes the group, whose processes must have left or ended.
func (g *Group) Remove() (err error) {
	for range 100 {
		err = os.Remove(g.Dir)
		if err == nil {
			break
		}
		time.Sleep(20 * time.Millisecond) // the kernel needs a moment to let go of a process
	}
	return err
}

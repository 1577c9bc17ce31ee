package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/lab/cgroup"
)

var limitFaults = []*Fault{
	{
		Name: "fds", About: "one node has no file descriptors left (prlimit)",
		Root: true, Inject: injectDescriptorLimit,
	},
	{
		Name: "cpu", About: "one node gets 5 % of a processor (control group)",
		Root: true, Needs: needsCgroups, Inject: injectCPULimit,
	},
	{
		Name: "memory", About: "one node may use 512 KiB more than it has (control group), and is killed if it needs them",
		Root: true, Needs: needsCgroups, Inject: injectMemoryLimit,
	},
}

// injectDescriptorLimit prevents a node from opening any further files.
func injectDescriptorLimit(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	pid := strconv.Itoa(n.process().Pid())
	before, err := openFileLimit(pid)
	if err != nil {
		return nil, err
	}
	if err := runProgram("prlimit", "--pid", pid, "--nofile=8:"); err != nil {
		return nil, err
	}

	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, time.Second, 4*time.Second),
		heal: func(context.Context) (string, error) {
			unanswered := 0
			for range 3 {
				if env.unreachable(n) { // for new connections
					unanswered++
				}
			}

			if n.running() {
				if err := runProgram("prlimit", "--pid", pid, "--nofile="+before+":"); err != nil {
					// It may be ending now: a node needs new files for its log.
					if _, ended := n.process().Wait(time.Second); !ended {
						return "", err
					}
				}
			}

			n.setKilledByFaultCheck(func() bool { return strings.Contains(n.lastLogMessage(), syscall.EMFILE.Error()) })
			fate, err := env.restartIfEnded(n)
			if unanswered == 0 {
				return "", err
			}
			return fmt.Sprintf("%d of 3 new connections were not answered; %s", unanswered, fate), err
		},
		cleanUp: func() error { n.setKilledByFaultCheck(nil); return nil },
	}, nil
}

// openFileLimit returns how many files a process may open.
func openFileLimit(pid string) (string, error) {
	b, err := os.ReadFile("/proc/" + pid + "/limits")
	if err != nil {
		return "", err
	}
	for _, line := range strings.Split(string(b), "\n") {
		if f := strings.Fields(line); strings.HasPrefix(line, "Max open files") && len(f) > 4 {
			return f[3], nil
		}
	}
	return "", errors.New("no limit of open files is known")
}

// processCgroup is a control group with one process, which came from the group at originalDir.
type processCgroup struct {
	*cgroup.Group
	originalDir string
}

// moveToNewCgroup creates a group of a controller and moves pid into it.
func moveToNewCgroup(controller string, pid int, settings map[string]string) (*processCgroup, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return nil, err
	}

	g := &processCgroup{}
	for _, line := range strings.Split(string(b), "\n") {
		if part := strings.SplitN(line, ":", 3); len(part) == 3 && part[1] == controller {
			g.originalDir = filepath.Join(cgroup.Root, controller, part[2])
		}
	}
	if g.originalDir == "" {
		return nil, fmt.Errorf("there is no %s controller of version 1 here", controller)
	}

	if g.Group, err = cgroup.New(controller); err != nil {
		return nil, err
	}
	for name, value := range settings {
		err = errors.Join(err, g.Set(name, value))
	}
	if err == nil {
		err = g.Add(pid)
	}
	if err != nil {
		return nil, errors.Join(err, g.Remove())
	}
	return g, nil
}

// readCounter returns a number of the group: the whole file, or the line that begins with
// name.
func (g *processCgroup) readCounter(file, name string) int64 {
	b, _ := os.ReadFile(filepath.Join(g.Dir, file))
	for _, line := range strings.Split(string(b), "\n") {
		f := strings.Fields(line)
		if len(f) > 0 && (name == "" || f[0] == name) {
			v, _ := strconv.ParseInt(f[len(f)-1], 10, 64)
			return v
		}
	}
	return 0
}

// moveBackAndRemove moves pid back, if it still runs, and removes the group.
func (g *processCgroup) moveBackAndRemove(n *Node) error {
	if err := g.moveProcessBack(n); err != nil {
		return err
	}
	return g.Remove()
}

// moveProcessBack moves pid back, if it still runs.
func (g *processCgroup) moveProcessBack(n *Node) error {
	if !n.running() {
		return nil
	}
	err := os.WriteFile(filepath.Join(g.originalDir, "cgroup.procs"), []byte(strconv.Itoa(n.process().Pid())), 0o644)
	if err != nil && n.running() {
		return err
	}
	return nil
}

// wasOOMKilled reports whether n, which has ended, was killed because of the group's
// memory limit. The kernel may still be doing that when the limit is lifted. Its
// count is correct once the process is gone.
func (g *processCgroup) wasOOMKilled(n *Node) bool {
	status, ok := n.process().Cmd.ProcessState.Sys().(syscall.WaitStatus)
	return ok && status.Signaled() && status.Signal() == syscall.SIGKILL && g.readCounter("memory.oom_control", "oom_kill") > 0
}

func injectCPULimit(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	g, err := moveToNewCgroup("cpu", n.process().Pid(),
		map[string]string{"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": "5000"})
	if err != nil {
		return nil, err
	}
	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, 2*time.Second, 5*time.Second),
		heal: func(context.Context) (string, error) {
			times := g.readCounter("cpu.stat", "nr_throttled")
			if err := g.moveBackAndRemove(n); err != nil {
				return "", err
			}
			fate, err := env.restartIfEnded(n)
			if times == 0 {
				return "", err
			}
			return fmt.Sprintf("throttled %d times; %s", times, fate), err
		},
	}, nil
}

func injectMemoryLimit(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	g, err := moveToNewCgroup("memory", n.process().Pid(), map[string]string{"memory.limit_in_bytes": "524288"})
	if err != nil {
		return nil, err
	}

	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, 2*time.Second, 5*time.Second),
		heal: func(ctx context.Context) (string, error) {
			// Only new memory counts, and the node may take it slowly.
			within, cancel := context.WithTimeout(ctx, faultEffectTimeout)
			defer cancel()
			_ = poll(within, func() (bool, error) { return g.readCounter("memory.failcnt", "") > 0, nil })
			times, most := g.readCounter("memory.failcnt", ""), g.readCounter("memory.max_usage_in_bytes", "")

			if err := g.moveProcessBack(n); err != nil {
				return "", err
			}
			n.setKilledByFaultCheck(func() bool { return g.wasOOMKilled(n) })
			fate, err := env.restartIfEnded(n)
			if times == 0 {
				return "", err
			}
			return fmt.Sprintf("the limit was hit %d times at %d KiB; %s", times, most>>10, fate), err
		},
		cleanUp: func() error {
			n.setKilledByFaultCheck(nil)
			return errors.Join(g.moveProcessBack(n), g.Remove())
		},
	}, nil
}

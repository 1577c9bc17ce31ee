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
	{Name: "fds", About: "one node has no file descriptors left (prlimit)", Root: true, Inject: noDescriptors},
	{Name: "cpu", About: "one node gets 5 % of a processor (control group)", Root: true, Needs: cgroups, Inject: littleCPU},
	{Name: "memory", About: "one node may use 512 KiB more than it has (control group), and is killed if it needs them", Root: true, Needs: cgroups, Inject: littleMemory},
}

// noDescriptors prevents a node from opening any further files.
func noDescriptors(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	pid := strconv.Itoa(n.process().Pid())
	before, err := softLimit(pid)
	if err != nil {
		return nil, err
	}
	if err := command("prlimit", "--pid", pid, "--nofile=8:"); err != nil {
		return nil, err
	}

	return &injured{
		target: n.ID, leader: leads, hold: between(rng, time.Second, 4*time.Second),
		heal: func(context.Context) (string, error) {
			unanswered := 0
			for range 3 {
				if r.unreachable(n) { // for new connections
					unanswered++
				}
			}

			if n.running() {
				if err := command("prlimit", "--pid", pid, "--nofile="+before+":"); err != nil {
					// It may be ending now: a node needs new files for its log.
					if _, ended := n.process().Wait(time.Second); !ended {
						return "", err
					}
				}
			}

			n.blame(func() bool { return strings.Contains(n.lastWords(), syscall.EMFILE.Error()) })
			fate, err := r.revive(n)
			if unanswered == 0 {
				return "", err
			}
			return fmt.Sprintf("%d of 3 new connections were not answered; %s", unanswered, fate), err
		},
		judged: func() error { n.blame(nil); return nil },
	}, nil
}

// softLimit returns how many files a process may open.
func softLimit(pid string) (string, error) {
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

// group is a control group with one process, which came from the group home.
type group struct {
	*cgroup.Group
	home string
}

// newGroup creates a group of a controller and moves pid into it.
func newGroup(controller string, pid int, settings map[string]string) (*group, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return nil, err
	}

	g := &group{}
	for _, line := range strings.Split(string(b), "\n") {
		if part := strings.SplitN(line, ":", 3); len(part) == 3 && part[1] == controller {
			g.home = filepath.Join(cgroup.Root, controller, part[2])
		}
	}
	if g.home == "" {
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

// read returns a number of the group: the whole file, or the line that begins with
// name.
func (g *group) read(file, name string) int64 {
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

// leave moves pid back, if it still runs, and removes the group.
func (g *group) leave(n *Node) error {
	if err := g.free(n); err != nil {
		return err
	}
	return g.Remove()
}

// free moves pid back, if it still runs.
func (g *group) free(n *Node) error {
	if !n.running() {
		return nil
	}
	err := os.WriteFile(filepath.Join(g.home, "cgroup.procs"), []byte(strconv.Itoa(n.process().Pid())), 0o644)
	if err != nil && n.running() {
		return err
	}
	return nil
}

// killed reports whether n, which has ended, was killed because of the group's
// memory limit. The kernel may still be doing that when the limit is lifted. Its
// count is correct once the process is gone.
func (g *group) killed(n *Node) bool {
	status, ok := n.process().Cmd.ProcessState.Sys().(syscall.WaitStatus)
	return ok && status.Signaled() && status.Signal() == syscall.SIGKILL && g.read("memory.oom_control", "oom_kill") > 0
}

func littleCPU(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	g, err := newGroup("cpu", n.process().Pid(), map[string]string{"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": "5000"})
	if err != nil {
		return nil, err
	}
	return &injured{
		target: n.ID, leader: leads, hold: between(rng, 2*time.Second, 5*time.Second),
		heal: func(context.Context) (string, error) {
			times := g.read("cpu.stat", "nr_throttled")
			if err := g.leave(n); err != nil {
				return "", err
			}
			fate, err := r.revive(n)
			if times == 0 {
				return "", err
			}
			return fmt.Sprintf("throttled %d times; %s", times, fate), err
		},
	}, nil
}

func littleMemory(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	g, err := newGroup("memory", n.process().Pid(), map[string]string{"memory.limit_in_bytes": "524288"})
	if err != nil {
		return nil, err
	}

	return &injured{
		target: n.ID, leader: leads, hold: between(rng, 2*time.Second, 5*time.Second),
		heal: func(ctx context.Context) (string, error) {
			// Only new memory counts, and the node may take it slowly.
			within, cancel := context.WithTimeout(ctx, biteTime)
			defer cancel()
			_ = poll(within, func() (bool, error) { return g.read("memory.failcnt", "") > 0, nil })
			times, most := g.read("memory.failcnt", ""), g.read("memory.max_usage_in_bytes", "")

			if err := g.free(n); err != nil {
				return "", err
			}
			n.blame(func() bool { return g.killed(n) })
			fate, err := r.revive(n)
			if times == 0 {
				return "", err
			}
			return fmt.Sprintf("the limit was hit %d times at %d KiB; %s", times, most>>10, fate), err
		},
		judged: func() error {
			n.blame(nil)
			return errors.Join(g.free(n), g.Remove())
		},
	}, nil
}

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

var processFaults = []*Fault{
	{Name: "kill", About: "kill -9 of one node, started again", Inject: kill},
	{Name: "kill-all", About: "kill -9 of all nodes at once, started again", Fails: true, Inject: killAll},
	{Name: "pause", About: "one node stopped (SIGSTOP) and continued", Inject: pauseNode},
	{Name: "oversleep", About: "all followers stopped for seconds, then the leader, so that one that stood still leads next", Fails: true, Inject: oversleep},
	{Name: "restart", About: "one node ended in good order (SIGTERM), started again", Inject: restart},
	{Name: "rolling", About: "all nodes restarted one after the other, in good order; each leads once it is back", Inject: rolling},
	{Name: "stop-all", About: "all nodes stopped in good order, then started", Fails: true, Inject: stopAll},
	{Name: "throttle", About: "one node gets 5 % of the time: stopped and continued in turn", Inject: throttle},
}

func kill(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	return r.killNode(n, leads, rng), nil
}

// killsOfBothRoles are the steps of Config.KillBothRoles.
var killsOfBothRoles = []*Fault{{Name: "kill", Inject: killFollower}, {Name: "kill", Inject: killLeader}}

func killLeader(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	leader, err := r.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}
	return r.killNode(leader, true, rng), nil
}

func killFollower(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	leader, err := r.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}
	follower := r.nodes.All[(r.place(leader)+1)%len(r.nodes.All)]
	return r.killNode(follower, false, rng), nil
}

func (r *rig) killNode(n *Node, leads bool, rng *rand.Rand) *injured {
	pid := n.process().Pid()
	n.kill()
	return &injured{
		struck: r.history.now(),
		target: n.ID, leader: leads, hold: between(rng, 200*time.Millisecond, 2*time.Second),
		heal: func(context.Context) (string, error) {
			return fmt.Sprintf("pid %d gone, exit %d", pid, n.process().Cmd.ProcessState.ExitCode()), r.nodes.start(n)
		},
	}
}

func killAll(_ context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	struck := r.history.now()
	for _, n := range r.nodes.All {
		if err := n.process().Signal(syscall.SIGKILL); err != nil {
			return nil, fmt.Errorf("%s: %w", n.ID, err)
		}
	}
	for _, n := range r.nodes.All {
		n.kill()
	}
	return &injured{
		struck: struck,
		target: "all", leader: true, hold: between(rng, 100*time.Millisecond, time.Second),
		heal: func(context.Context) (string, error) {
			for _, n := range r.nodes.All {
				if err := r.nodes.start(n); err != nil {
					return "", err
				}
			}
			return fmt.Sprintf("%d processes gone", len(r.nodes.All)), nil
		},
	}, nil
}

func pauseNode(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	if err := n.process().Signal(syscall.SIGSTOP); err != nil {
		return nil, err
	}
	return &injured{
		target: n.ID, leader: leads, hold: between(rng, 500*time.Millisecond, 3*time.Second),
		heal: func(context.Context) (string, error) {
			state := procState(n.process().Pid())
			proof := ""
			if state == "T" {
				proof = "process state T"
			}
			return proof, n.process().Signal(syscall.SIGCONT)
		},
	}, nil
}

// oversleep pauses a node and then makes it lead. It applies the last entries late,
// and must not take their times for the present.
func oversleep(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	leader, err := r.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}

	followers := slices.DeleteFunc(slices.Clone(r.nodes.All), func(n *Node) bool { return n == leader })
	all := func(s syscall.Signal) (errs error) {
		for _, n := range followers {
			errs = errors.Join(errs, n.process().Signal(s))
		}
		return errs
	}

	struck := r.history.now()
	err = all(syscall.SIGSTOP)
	_ = pause(ctx, between(rng, time.Second, 5*time.Second))
	if err := errors.Join(err, leader.process().Signal(syscall.SIGSTOP), all(syscall.SIGCONT)); err != nil {
		return nil, err
	}

	return &injured{
		struck: struck, target: "all", leader: true, hold: between(rng, 2*time.Second, 3*time.Second),
		heal: func(ctx context.Context) (string, error) {
			proof := ""
			// On a busy host an election can take longer than the fault should
			// last.
			wait, cancel := context.WithTimeout(ctx, recoverTime)
			defer cancel()
			_ = poll(wait, func() (bool, error) {
				next := r.nodes.leader(wait)
				if next == nil || next == leader {
					return false, nil
				}
				proof = next.ID + " stood still and led next"
				return true, nil
			})
			return proof, leader.process().Signal(syscall.SIGCONT)
		},
	}, nil
}

// procState returns the state letter of a process, or "" if it cannot be read.
func procState(pid int) string {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	_, after, ok := strings.Cut(string(b), ") ")
	if !ok || after == "" {
		return ""
	}
	return after[:1]
}

func restart(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	struck := r.history.now()
	n, leads := r.victim(ctx, rng)
	if err := n.stop(ctx); err != nil {
		return nil, err
	}
	return &injured{
		struck: struck,
		target: n.ID, leader: leads, hold: between(rng, 100*time.Millisecond, time.Second),
		heal: func(context.Context) (string, error) { return "exit 0", r.nodes.start(n) },
	}, nil
}

// rolling restarts the nodes as an upgrade does, but with the same program. Each
// node is stopped when the cluster can do without it, and leads once it is back.
func rolling(ctx context.Context, r *rig, _ *rand.Rand) (*injured, error) {
	struck := r.history.now()
	for _, n := range r.nodes.All {
		if err := r.nodes.awaitMaintenance(ctx, n); err != nil {
			return nil, err
		}
		if err := n.stop(ctx); err != nil {
			return nil, err
		}
		if err := r.nodes.start(n); err != nil {
			return nil, err
		}
		if err := r.nodes.awaitReady(ctx, recoverTime, n); err != nil {
			return nil, err
		}
		if err := r.nodes.moveLeader(ctx, n); err != nil {
			return nil, err
		}
	}
	return &injured{
		struck: struck, target: "all", leader: true,
		heal: provedBy(fmt.Sprintf("%d nodes ended with exit 0, came back and led", len(r.nodes.All))),
	}, nil
}

func stopAll(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	struck := r.history.now()
	errs := make(chan error, len(r.nodes.All))
	for _, n := range r.nodes.All {
		go func() { errs <- n.stop(ctx) }()
	}
	for range r.nodes.All {
		if err := <-errs; err != nil {
			return nil, err
		}
	}
	return &injured{
		struck: struck,
		target: "all", leader: true, hold: between(rng, 100*time.Millisecond, time.Second),
		heal: func(context.Context) (string, error) {
			for _, n := range r.nodes.All {
				if err := r.nodes.start(n); err != nil {
					return "", err
				}
			}
			return fmt.Sprintf("%d processes ended with exit 0", len(r.nodes.All)), nil
		},
	}, nil
}

// throttle lets a node run only 5 ms of every 100 ms.
func throttle(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	hurt := slowDown(ctx, n, rng)
	hurt.leader = leads
	return hurt, nil
}

func slowDown(ctx context.Context, n *Node, rng *rand.Rand) *injured {
	p := n.process()
	work, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan int)
	go func() {
		stops := 0
		for work.Err() == nil {
			if p.Signal(syscall.SIGSTOP) != nil {
				break
			}
			_ = pause(work, 95*time.Millisecond)
			if p.Signal(syscall.SIGCONT) != nil {
				break
			}
			stops++
			_ = pause(work, 5*time.Millisecond)
		}
		done <- stops
	}()

	return &injured{
		target: n.ID, hold: between(rng, time.Second, 4*time.Second),
		heal: func(context.Context) (string, error) {
			cancel()
			if stops := <-done; stops > 0 {
				return fmt.Sprintf("stopped %d times for 95 ms", stops), nil
			}
			return "", nil
		},
	}
}

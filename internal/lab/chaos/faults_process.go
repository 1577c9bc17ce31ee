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
	{Name: "kill", About: "kill -9 of one node, started again", Inject: killRandomNode},
	{
		Name: "kill-all", About: "kill -9 of all nodes at once, started again",
		StopsWrites: true, Inject: killAllNodes,
	},
	{Name: "pause", About: "one node stopped (SIGSTOP) and continued", Inject: pauseNode},
	{
		Name: "oversleep", About: "all followers stopped for seconds, then the leader, so that one that stood still leads next",
		StopsWrites: true, Inject: pauseFollowersThenLeader,
	},
	{Name: "restart", About: "one node ended in good order (SIGTERM), started again", Inject: restartNode},
	{
		Name: "rolling", About: "all nodes restarted one after the other, in good order; each leads once it is back",
		Inject: rollingRestart,
	},
	{
		Name: "stop-all", About: "all nodes stopped in good order, then started",
		StopsWrites: true, Inject: stopAllNodes,
	},
	{
		Name: "throttle", About: "one node gets 5 % of the time: stopped and continued in turn",
		Inject: throttleRandomNode,
	},
}

func killRandomNode(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	return env.killNode(n, leads, rng), nil
}

// followerAndLeaderKills are the steps of Config.KillBothRoles.
var followerAndLeaderKills = []*Fault{{Name: "kill", Inject: killFollower}, {Name: "kill", Inject: killLeader}}

func killLeader(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	leader, err := env.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}
	return env.killNode(leader, true, rng), nil
}

func killFollower(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	leader, err := env.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}
	follower := env.nodes.All[(env.nodeIndex(leader)+1)%len(env.nodes.All)]
	return env.killNode(follower, false, rng), nil
}

func (env *faultEnv) killNode(n *Node, leads bool, rng *rand.Rand) *activeFault {
	pid := n.process().Pid()
	n.kill()
	return &activeFault{
		effectiveAt: env.history.now(),
		target:      n.ID, hitLeader: leads, duration: randomDuration(rng, 200*time.Millisecond, 2*time.Second),
		heal: func(context.Context) (string, error) {
			return fmt.Sprintf("pid %d gone, exit %d", pid, n.process().Cmd.ProcessState.ExitCode()), env.nodes.start(n)
		},
	}
}

func killAllNodes(_ context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	effectiveAt := env.history.now()
	for _, n := range env.nodes.All {
		if err := n.process().Signal(syscall.SIGKILL); err != nil {
			return nil, fmt.Errorf("%s: %w", n.ID, err)
		}
	}
	for _, n := range env.nodes.All {
		n.kill()
	}
	return &activeFault{
		effectiveAt: effectiveAt,
		target:      "all", hitLeader: true, duration: randomDuration(rng, 100*time.Millisecond, time.Second),
		heal: func(context.Context) (string, error) {
			for _, n := range env.nodes.All {
				if err := env.nodes.start(n); err != nil {
					return "", err
				}
			}
			return fmt.Sprintf("%d processes gone", len(env.nodes.All)), nil
		},
	}, nil
}

func pauseNode(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	if err := n.process().Signal(syscall.SIGSTOP); err != nil {
		return nil, err
	}
	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, 500*time.Millisecond, 3*time.Second),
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

// pauseFollowersThenLeader pauses a node and then makes it lead. It applies the last entries late,
// and must not take their times for the present.
func pauseFollowersThenLeader(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	leader, err := env.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}

	followers := slices.DeleteFunc(slices.Clone(env.nodes.All), func(n *Node) bool { return n == leader })
	all := func(s syscall.Signal) (errs error) {
		for _, n := range followers {
			errs = errors.Join(errs, n.process().Signal(s))
		}
		return errs
	}

	effectiveAt := env.history.now()
	err = all(syscall.SIGSTOP)
	_ = sleepCtx(ctx, randomDuration(rng, time.Second, 5*time.Second))
	if err := errors.Join(err, leader.process().Signal(syscall.SIGSTOP), all(syscall.SIGCONT)); err != nil {
		return nil, err
	}

	return &activeFault{
		effectiveAt: effectiveAt, target: "all", hitLeader: true, duration: randomDuration(rng, 2*time.Second, 3*time.Second),
		heal: func(ctx context.Context) (string, error) {
			proof := ""
			// On a busy host an election can take longer than the fault should
			// last.
			wait, cancel := context.WithTimeout(ctx, recoveryTimeout)
			defer cancel()
			_ = poll(wait, func() (bool, error) {
				next := env.nodes.leader(wait)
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

func restartNode(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	effectiveAt := env.history.now()
	n, leads := env.pickVictim(ctx, rng)
	if err := n.stop(ctx); err != nil {
		return nil, err
	}
	return &activeFault{
		effectiveAt: effectiveAt,
		target:      n.ID, hitLeader: leads, duration: randomDuration(rng, 100*time.Millisecond, time.Second),
		heal: func(context.Context) (string, error) { return "exit 0", env.nodes.start(n) },
	}, nil
}

// rollingRestart restarts the nodes as an upgrade does, but with the same program. Each
// node is stopped when the cluster can do without it, and leads once it is back.
func rollingRestart(ctx context.Context, env *faultEnv, _ *rand.Rand) (*activeFault, error) {
	effectiveAt := env.history.now()
	for _, n := range env.nodes.All {
		if err := env.nodes.awaitSafeToStop(ctx, n); err != nil {
			return nil, err
		}
		if err := n.stop(ctx); err != nil {
			return nil, err
		}
		if err := env.nodes.start(n); err != nil {
			return nil, err
		}
		if err := env.nodes.awaitReady(ctx, recoveryTimeout, n); err != nil {
			return nil, err
		}
		if err := env.nodes.moveLeader(ctx, n); err != nil {
			return nil, err
		}
	}
	return &activeFault{
		effectiveAt: effectiveAt, target: "all", hitLeader: true,
		heal: noOpHeal(fmt.Sprintf("%d nodes ended with exit 0, came back and led", len(env.nodes.All))),
	}, nil
}

func stopAllNodes(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	effectiveAt := env.history.now()
	errs := make(chan error, len(env.nodes.All))
	for _, n := range env.nodes.All {
		go func() { errs <- n.stop(ctx) }()
	}
	for range env.nodes.All {
		if err := <-errs; err != nil {
			return nil, err
		}
	}
	return &activeFault{
		effectiveAt: effectiveAt,
		target:      "all", hitLeader: true, duration: randomDuration(rng, 100*time.Millisecond, time.Second),
		heal: func(context.Context) (string, error) {
			for _, n := range env.nodes.All {
				if err := env.nodes.start(n); err != nil {
					return "", err
				}
			}
			return fmt.Sprintf("%d processes ended with exit 0", len(env.nodes.All)), nil
		},
	}, nil
}

// throttleRandomNode lets a node run only 5 ms of every 100 ms.
func throttleRandomNode(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	fault := throttleWithSignals(ctx, n, rng)
	fault.hitLeader = leads
	return fault, nil
}

func throttleWithSignals(ctx context.Context, n *Node, rng *rand.Rand) *activeFault {
	p := n.process()
	work, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan int)
	go func() {
		stops := 0
		for work.Err() == nil {
			if p.Signal(syscall.SIGSTOP) != nil {
				break
			}
			_ = sleepCtx(work, 95*time.Millisecond)
			if p.Signal(syscall.SIGCONT) != nil {
				break
			}
			stops++
			_ = sleepCtx(work, 5*time.Millisecond)
		}
		done <- stops
	}()

	return &activeFault{
		target: n.ID, duration: randomDuration(rng, time.Second, 4*time.Second),
		heal: func(context.Context) (string, error) {
			cancel()
			if stops := <-done; stops > 0 {
				return fmt.Sprintf("stopped %d times for 95 ms", stops), nil
			}
			return "", nil
		},
	}
}

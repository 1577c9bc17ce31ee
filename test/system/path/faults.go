package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
)

// faultInjection is a fault with its victims. Each kind waits for a proof of its effect, and
// returns it once the fault is over.
type faultInjection struct {
	*rig
	fault
	victims []*program
}

var injectorsByKind = map[string]func(faultInjection, context.Context) (proof string, err error){
	"kill":    faultInjection.kill,
	"pause":   faultInjection.pause,
	"cut":     faultInjection.cutNetwork,
	"isolate": faultInjection.cutNetwork,
	"reset":   faultInjection.cutNetwork,
	"hangup":  faultInjection.hangUp,
	"outage":  faultInjection.takeClusterDown,
	"deploy":  faultInjection.restartGracefully,
	"replace": faultInjection.replaceNode,
	"upgrade": faultInjection.upgrade,
	"finish":  faultInjection.finishUpgrade,

	killWhileRecordingFault.kind: faultInjection.killWhileRecording,
}

// injectFault runs a fault while its victim is being called, and waits until all is well again.
func (r *rig) injectFault(ctx context.Context, f fault) (proof string, err error) {
	victims, err := r.chooseVictims(ctx, f)
	if err != nil {
		return "", err
	}
	if f.target == consumerTier || f.kind == "outage" {
		if err := r.awaitConsumers(ctx); err != nil {
			return "", err
		}
	}

	inFlight := 0
	err = awaitSuccess(ctx, "calls in flight", func(ctx context.Context) error {
		front, p := r.programsIn("nginx")[0], victims[0]
		placed, calls := front.calls.Load(), p.calls.Load()
		if err := waitUntil(ctx, "a call to "+p.name, func() bool {
			return front.calls.Load() > placed && p.calls.Load() > calls && r.callers.countInFlight() >= len(r.callers.burst)/3
		}); err != nil {
			return err
		}
		sleep(ctx, f.delay)
		if inFlight = r.callers.countInFlight(); inFlight == 0 {
			return errors.New("all were answered")
		}
		return nil
	}, r.programs...)
	if err != nil {
		return "", err
	}

	if proof, err = injectorsByKind[f.kind](faultInjection{r, f, victims}, ctx); err != nil {
		return "", err
	}

	if err := r.callers.awaitProgress(ctx, r.programs...); err != nil {
		return "", err
	}
	return fmt.Sprintf("%3d in flight; %s", inFlight, proof),
		awaitReady(ctx, without(slices.Clone(r.programs), r.programsIn(consumerTier)...)...)
}

// awaitConsumers places no orders while it waits, or a JVM on a starved machine would never start.
func (r *rig) awaitConsumers(ctx context.Context) error {
	r.callers.paused.Store(true)
	defer r.callers.paused.Store(false)
	return awaitReady(ctx, r.programsIn(consumerTier)...)
}

// restart starts the victims again. A JVM takes long, so the faults of other tiers go on meanwhile.
func (f faultInjection) restart(ctx context.Context) error {
	if f.target == consumerTier {
		return launchPrograms(f.victims...)
	}
	return startAndAwaitReady(ctx, f.victims...)
}

func (r *rig) chooseVictims(ctx context.Context, f fault) ([]*program, error) {
	switch f.target {
	case "callers":
		return r.programsIn("nginx"), nil
	case "cluster":
		return r.programsIn("node"), nil
	case "leader", "follower":
		p, err := r.leaderAmong(ctx, r.programsIn("node"))
		if f.target == "follower" {
			p = without(r.programsIn("node"), p)[f.instance]
		}
		return []*program{p}, err
	}
	named := slices.DeleteFunc(slices.Clone(r.programs), func(p *program) bool {
		return p.tier != f.target && p.name != f.target
	})
	return []*program{named[f.instance%len(named)]}, nil
}

func without(all []*program, these ...*program) []*program {
	return slices.DeleteFunc(all, func(p *program) bool { return slices.Contains(these, p) })
}

func (r *rig) leaderAmong(ctx context.Context, nodes []*program) (leader *program, err error) {
	err = awaitSuccess(ctx, "a leader", func(ctx context.Context) error {
		for _, leader = range nodes {
			if r.system.isLeader(ctx, leader) {
				return nil
			}
		}
		return errors.New("no node leads")
	}, nodes...)
	return leader, err
}

// holdFault waits for the fault's duration. A leader stays away until another has taken over.
func (f faultInjection) holdFault(ctx context.Context) (proof string, err error) {
	sleep(ctx, f.duration)
	if f.target != "leader" || f.kind == "reset" {
		return "", ctx.Err()
	}
	next, err := f.leaderAmong(ctx, without(f.programsIn("node"), f.victims[0]))
	return ", " + next.name + " took over", err
}

func (f faultInjection) kill(ctx context.Context) (proof string, err error) {
	for _, p := range f.victims {
		if err := p.kill(); err != nil {
			return "", err
		}
		proof += p.name + " "
	}
	more, err := f.holdFault(ctx)
	if err != nil {
		return "", err
	}
	return proof + "died" + more, f.restart(ctx)
}

func (f faultInjection) pause(ctx context.Context) (string, error) {
	p := f.victims[0]
	if err := p.signalAll(syscall.SIGSTOP); err != nil {
		return "", err
	}
	more, err := f.holdFault(ctx)
	if !p.Paused() {
		err = fmt.Errorf("%s did not stand still", p.name)
	}
	return p.name + " stood still" + more, errors.Join(err, p.signalAll(syscall.SIGCONT))
}

// cutNetwork parts the victim from everybody, or for "isolate" only from the nodes.
func (f faultInjection) cutNetwork(ctx context.Context) (string, error) {
	p := f.victims[0]
	var others *partitionSide
	if f.kind == "isolate" {
		others = newPartitionSide(without(f.programsIn("node", "sentinel"), p)...)
	}
	c := f.network.startPartition(newPartitionSide(p), others, f.kind == "reset")
	defer f.network.heal()
	if err := waitUntil(ctx, "traffic to cut", func() bool { return c.held.Load() > 0 }); err != nil {
		return "", err
	}
	more, err := f.holdFault(ctx)
	return fmt.Sprintf("%d bytes of %s held%s", c.held.Load(), p.name, more), err
}

func (f faultInjection) hangUp(ctx context.Context) (string, error) {
	return "their callers hung up", waitUntil(ctx, "a call to break off", func() bool { return f.callers.hangUp() > 0 })
}

func (f faultInjection) restartGracefully(ctx context.Context) (string, error) {
	p := f.victims[0]
	switch p.tier {
	case "nginx":
		old := p.children()
		if err := p.Signal(syscall.SIGHUP); err != nil {
			return "", err
		}
		return "nginx has a new worker", waitUntil(ctx, "a new worker", func() bool {
			return slices.ContainsFunc(p.children(), func(pid int) bool { return !slices.Contains(old, pid) })
		})
	case "node":
		if err := f.system.handOver(ctx, p); err != nil {
			return "", err
		}
	}
	if err := p.stop(); err != nil {
		return "", err
	}
	return p.name + " stopped and started", f.restart(ctx)
}

func (f faultInjection) replaceNode(ctx context.Context) (string, error) {
	p := f.victims[0]
	if err := p.kill(); err != nil {
		return "", err
	}
	more, err := f.holdFault(ctx)
	if err != nil {
		return "", err
	}
	return p.name + " lost its disk and joined again" + more, f.system.replace(ctx, p)
}

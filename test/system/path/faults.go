package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
)

// strike is a fault with its victims. Each kind waits for a proof of its effect, and
// returns it once the fault is over.
type strike struct {
	*rig
	fault
	victims []*program
}

var kinds = map[string]func(strike, context.Context) (proof string, err error){
	"kill":    strike.kill,
	"pause":   strike.pause,
	"cut":     strike.cut,
	"isolate": strike.cut,
	"reset":   strike.cut,
	"hangup":  strike.hangUp,
	"outage":  strike.outage,
	"deploy":  strike.deploy,
	"replace": strike.replace,
	"upgrade": strike.upgrade,
	"finish":  strike.finish,
}

// inject runs a fault while its victim is being called, and waits until all is well again.
func (r *rig) inject(ctx context.Context, f fault) (proof string, err error) {
	victims, err := r.victims(ctx, f)
	if err != nil {
		return "", err
	}
	if f.target == consumers || f.kind == "outage" {
		if err := r.awaitConsumers(ctx); err != nil {
			return "", err
		}
	}

	flying := 0
	err = await(ctx, "calls in flight", func(ctx context.Context) error {
		front, p := r.tier("nginx")[0], victims[0]
		placed, calls := front.calls.Load(), p.calls.Load()
		if err := until(ctx, "a call to "+p.name, func() bool {
			return front.calls.Load() > placed && p.calls.Load() > calls && r.callers.flying() >= len(r.callers.burst)/3
		}); err != nil {
			return err
		}
		sleep(ctx, f.delay)
		if flying = r.callers.flying(); flying == 0 {
			return errors.New("all were answered")
		}
		return nil
	}, r.programs...)
	if err != nil {
		return "", err
	}

	if proof, err = kinds[f.kind](strike{r, f, victims}, ctx); err != nil {
		return "", err
	}

	if err := r.callers.awaitProgress(ctx, r.programs...); err != nil {
		return "", err
	}
	return fmt.Sprintf("%3d in flight; %s", flying, proof),
		awaitReady(ctx, without(slices.Clone(r.programs), r.tier(consumers)...)...)
}

// awaitConsumers places no orders while it waits, or a JVM on a starved machine would never start.
func (r *rig) awaitConsumers(ctx context.Context) error {
	r.callers.resting.Store(true)
	defer r.callers.resting.Store(false)
	return awaitReady(ctx, r.tier(consumers)...)
}

// restart starts the victims again. A JVM takes long, so the faults of other tiers go on meanwhile.
func (s strike) restart(ctx context.Context) error {
	if s.target == consumers {
		return launch(s.victims...)
	}
	return start(ctx, s.victims...)
}

func (r *rig) victims(ctx context.Context, f fault) ([]*program, error) {
	switch f.target {
	case "callers":
		return r.tier("nginx"), nil
	case "cluster":
		return r.tier("node"), nil
	case "leader", "follower":
		p, err := r.leaderAmong(ctx, r.tier("node"))
		if f.target == "follower" {
			p = without(r.tier("node"), p)[f.instance]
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
	err = await(ctx, "a leader", func(ctx context.Context) error {
		for _, leader = range nodes {
			if r.system.leads(ctx, leader) {
				return nil
			}
		}
		return errors.New("no node leads")
	}, nodes...)
	return leader, err
}

// last waits for the fault's duration. A leader stays away until another has taken over.
func (s strike) last(ctx context.Context) (proof string, err error) {
	sleep(ctx, s.hold)
	if s.target != "leader" || s.kind == "reset" {
		return "", ctx.Err()
	}
	next, err := s.leaderAmong(ctx, without(s.tier("node"), s.victims[0]))
	return ", " + next.name + " took over", err
}

func (s strike) kill(ctx context.Context) (proof string, err error) {
	for _, p := range s.victims {
		if err := p.kill(); err != nil {
			return "", err
		}
		proof += p.name + " "
	}
	more, err := s.last(ctx)
	if err != nil {
		return "", err
	}
	return proof + "died" + more, s.restart(ctx)
}

func (s strike) pause(ctx context.Context) (string, error) {
	p := s.victims[0]
	if err := p.signalAll(syscall.SIGSTOP); err != nil {
		return "", err
	}
	more, err := s.last(ctx)
	if !p.Paused() {
		err = fmt.Errorf("%s did not stand still", p.name)
	}
	return p.name + " stood still" + more, errors.Join(err, p.signalAll(syscall.SIGCONT))
}

// cut parts the victim from everybody, or for "isolate" only from the nodes.
func (s strike) cut(ctx context.Context) (string, error) {
	p := s.victims[0]
	var others *side
	if s.kind == "isolate" {
		others = sideOf(without(s.tier("node", "sentinel"), p)...)
	}
	c := s.network.sever(sideOf(p), others, s.kind == "reset")
	defer s.network.heal()
	if err := until(ctx, "traffic to cut", func() bool { return c.held.Load() > 0 }); err != nil {
		return "", err
	}
	more, err := s.last(ctx)
	return fmt.Sprintf("%d bytes of %s held%s", c.held.Load(), p.name, more), err
}

func (s strike) hangUp(ctx context.Context) (string, error) {
	return "their callers hung up", until(ctx, "a call to break off", func() bool { return s.callers.hangUp() > 0 })
}

func (s strike) deploy(ctx context.Context) (string, error) {
	p := s.victims[0]
	switch p.tier {
	case "nginx":
		old := p.children()
		if err := p.Signal(syscall.SIGHUP); err != nil {
			return "", err
		}
		return "nginx has a new worker", until(ctx, "a new worker", func() bool {
			return slices.ContainsFunc(p.children(), func(pid int) bool { return !slices.Contains(old, pid) })
		})
	case "node":
		if err := s.system.handOver(ctx, p); err != nil {
			return "", err
		}
	}
	if err := p.stop(); err != nil {
		return "", err
	}
	return p.name + " stopped and started", s.restart(ctx)
}

func (s strike) replace(ctx context.Context) (string, error) {
	p := s.victims[0]
	if err := p.kill(); err != nil {
		return "", err
	}
	more, err := s.last(ctx)
	if err != nil {
		return "", err
	}
	return p.name + " lost its disk and joined again" + more, s.system.replace(ctx, p)
}

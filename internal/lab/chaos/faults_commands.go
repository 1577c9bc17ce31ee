package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// An operator's commands, aimed at a node that is sick. Each may fail, but none may stop the
// writes of the other nodes.
var commandFaults = []*Fault{
	{Name: "commands-dead", About: aimedAt + "was killed", Inject: withCommands(kill)},
	{Name: "commands-paused", About: aimedAt + "is stopped (SIGSTOP)", Inject: withCommands(pauseNode)},
	{Name: "commands-behind", About: aimedAt + "was away and now gets 5 % of the time", Inject: withCommands(fallBehind)},
	{Name: "commands-full", About: aimedAt + "has no space left", Root: true, Needs: disks, Inject: withCommands(diskFull)},
}

const aimedAt = "leader move, node drain, backup save and node remove, aimed at a node that "

// writesResume is how long after a command the next write must be acknowledged. It leaves
// time for several elections on a busy host.
const writesResume = 10 * time.Second

type injection = func(context.Context, *rig, *rand.Rand) (*injured, error)

// fallBehind lets a node miss entries, and then lets it catch up only slowly.
func fallBehind(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	struck := r.history.now()
	n.kill()
	if err := errors.Join(pause(ctx, between(rng, time.Second, 2*time.Second)), r.nodes.start(n)); err != nil {
		return nil, err
	}
	hurt := slowDown(ctx, n, rng)
	hurt.leader, hurt.struck = leads, struck
	return hurt, nil
}

// withCommands runs the commands while the fault of inject lasts.
func withCommands(sicken injection) injection {
	return func(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
		if len(r.nodes.All) < 3 {
			return nil, errors.New("it needs at least three nodes")
		}
		hurt, err := sicken(ctx, r, rng)
		if err != nil {
			return nil, err
		}
		if hurt.struck == 0 {
			hurt.struck = r.history.now()
		}

		a := &aim{
			rig: r, rng: rng,
			sick: r.nodes.All[slices.IndexFunc(r.nodes.All, func(n *Node) bool { return n.ID == hurt.target })],
		}
		trouble, cure := a.run(ctx), hurt.heal
		hurt.hold = 0
		hurt.heal = func(ctx context.Context) (string, error) {
			proof, err := cure(ctx)
			if trouble == nil && a.removed {
				// A node that has learned of its removal has ended, and needs no healing.
				if err = a.sick.refused("was removed from the cluster"); err == nil {
					err = r.nodes.admit(ctx, a.sick)
				}
			}
			if proof != "" {
				proof += "; " + strings.Join(a.results, ", ")
			}
			return proof, errors.Join(trouble, err)
		}
		return hurt, nil
	}
}

// aim is one round of commands at a sick node.
type aim struct {
	*rig
	rng     *rand.Rand
	sick    *Node
	results []string // of the commands, for the proof
	removed bool
}

// run gives the commands in a random order. It removes the node in one of three rounds.
func (a *aim) run(ctx context.Context) error {
	if err := a.awaitWrite(ctx, "the fault"); err != nil {
		return err
	}
	steps := []func(context.Context) error{a.moveLeader, a.drain, a.saveBackup}
	a.rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	if a.rng.IntN(3) == 0 {
		steps = append(steps, a.remove)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// endpoints returns the flag that names the other nodes, in a random order.
func (a *aim) endpoints(sickFirst bool) string {
	var urls []string
	if sickFirst {
		urls = append(urls, a.sick.url(""))
	}
	for _, i := range a.rng.Perm(len(a.nodes.All)) {
		if n := a.nodes.All[i]; n != a.sick {
			urls = append(urls, n.url(""))
		}
	}
	return "--endpoints=" + strings.Join(urls, ",")
}

// try runs a command that may fail.
func (a *aim) try(ctx context.Context, args ...string) {
	result := " succeeded"
	if a.nodes.operate(ctx, append(args, a.endpoints(false))...) != nil {
		result = " failed"
	}
	a.results = append(a.results, strings.Join(args, " ")+result)
}

// insist repeats a command until it succeeds, as an operator would during an election.
func (a *aim) insist(ctx context.Context, command func() error) (err error) {
	for began := time.Now(); ; {
		if err = command(); err == nil || time.Since(began) > recoverTime || pause(ctx, 200*time.Millisecond) != nil {
			return err
		}
	}
}

// awaitWrite waits until a write that begins now is acknowledged.
func (a *aim) awaitWrite(ctx context.Context, after string) error {
	from := a.history.now()
	ctx, cancel := context.WithTimeout(ctx, writesResume)
	defer cancel()
	if poll(ctx, func() (bool, error) { return a.history.firstAckAfter(from) > 0, nil }) != nil {
		return fmt.Errorf("no write was acknowledged for %v after %s (%s)", writesResume, after, strings.Join(a.results, ", "))
	}
	return nil
}

func (a *aim) moveLeader(ctx context.Context) error {
	for range 1 + a.rng.IntN(3) {
		a.try(ctx, "leader", "move", a.sick.ID)
	}
	if a.rng.IntN(2) == 0 {
		a.try(ctx, "leader", "move")
	}
	return a.awaitWrite(ctx, "leader move")
}

// drain drains the sick node, or any other, and takes that back.
func (a *aim) drain(ctx context.Context) error {
	n := a.sick
	if a.rng.IntN(2) == 0 {
		n = a.nodes.All[a.rng.IntN(len(a.nodes.All))]
	}
	a.try(ctx, "node", "drain", n.ID)
	return errors.Join(a.awaitWrite(ctx, "node drain"), a.insist(ctx, func() error {
		return a.nodes.operate(ctx, "node", "drain", n.ID, "--undo", a.endpoints(false))
	}))
}

// saveBackup asks the sick node first. The command must get a whole backup all the same.
func (a *aim) saveBackup(ctx context.Context) error {
	file := filepath.Join(a.dir, "backup.onced")
	defer os.Remove(file)
	if err := a.insist(ctx, func() error {
		return a.nodes.operate(ctx, "backup", "save", file, "--timeout=1s", a.endpoints(true))
	}); err != nil {
		return err
	}
	a.results = append(a.results, "backup saved")
	return errors.Join(a.nodes.operate(ctx, "backup", "verify", file), a.awaitWrite(ctx, "backup save"))
}

func (a *aim) remove(ctx context.Context) error {
	err := a.insist(ctx, func() error {
		err := a.nodes.operate(ctx, "node", "remove", a.sick.ID, a.endpoints(false))
		if err != nil && strings.Contains(err.Error(), "there is no") {
			return nil // an earlier try was applied
		}
		return err
	})
	if err != nil {
		return err
	}
	a.removed, a.results = true, append(a.results, "removed")
	return a.awaitWrite(ctx, "node remove")
}

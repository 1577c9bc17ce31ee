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

// An operator's commands, aimed at a node that is unhealthy. Each may fail, but none may stop the
// writes of the other nodes.
var commandFaults = []*Fault{
	{
		Name: "commands-dead", About: commandFaultAbout + "was killed",
		Inject: withOperatorCommands(killRandomNode),
	},
	{
		Name: "commands-paused", About: commandFaultAbout + "is stopped (SIGSTOP)",
		Inject: withOperatorCommands(pauseNode),
	},
	{
		Name: "commands-behind", About: commandFaultAbout + "was away and now gets 5 % of the time",
		Inject: withOperatorCommands(makeNodeLag),
	},
	{
		Name: "commands-full", About: commandFaultAbout + "has no space left",
		Root: true, Needs: needsDisks, Inject: withOperatorCommands(injectFullDisk),
	},
}

const commandFaultAbout = "leader move, node drain, backup save and node remove, aimed at a node that "

// writeAfterCommandTimeout is how long after a command the next write must be acknowledged. It leaves
// time for several elections on a busy host.
const writeAfterCommandTimeout = 10 * time.Second

type injectFunc = func(context.Context, *faultEnv, *rand.Rand) (*activeFault, error)

// makeNodeLag lets a node miss entries, and then lets it catch up only slowly.
func makeNodeLag(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	effectiveAt := env.history.now()
	n.kill()
	if err := errors.Join(sleepCtx(ctx, randomDuration(rng, time.Second, 2*time.Second)), env.nodes.start(n)); err != nil {
		return nil, err
	}
	fault := throttleWithSignals(ctx, n, rng)
	fault.hitLeader, fault.effectiveAt = leads, effectiveAt
	return fault, nil
}

// withOperatorCommands runs the commands while the fault of inject lasts.
func withOperatorCommands(inject injectFunc) injectFunc {
	return func(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
		if len(env.nodes.All) < 3 {
			return nil, errors.New("it needs at least three nodes")
		}
		fault, err := inject(ctx, env, rng)
		if err != nil {
			return nil, err
		}
		if fault.effectiveAt == 0 {
			fault.effectiveAt = env.history.now()
		}

		r := &operatorCommandRound{
			faultEnv: env, rng: rng,
			victim: env.nodes.All[slices.IndexFunc(env.nodes.All, func(n *Node) bool { return n.ID == fault.target })],
		}
		trouble, heal := r.run(ctx), fault.heal
		fault.duration = 0
		fault.heal = func(ctx context.Context) (string, error) {
			proof, err := heal(ctx)
			if trouble == nil && r.removed {
				// A node that has learned of its removal has ended, and needs no healing.
				if err = r.victim.awaitRefusalExit("was removed from the cluster"); err == nil {
					err = env.nodes.addMember(ctx, r.victim)
				}
			}
			if proof != "" {
				proof += "; " + strings.Join(r.results, ", ")
			}
			return proof, errors.Join(trouble, err)
		}
		return fault, nil
	}
}

// operatorCommandRound is one round of commands at an unhealthy node.
type operatorCommandRound struct {
	*faultEnv
	rng     *rand.Rand
	victim  *Node
	results []string // of the commands, for the proof
	removed bool
}

// run gives the commands in a random order. It removes the node in one of three rounds.
func (r *operatorCommandRound) run(ctx context.Context) error {
	if err := r.awaitWrite(ctx, "the fault"); err != nil {
		return err
	}
	steps := []func(context.Context) error{r.moveLeader, r.drainAndUndo, r.saveAndVerifyBackup}
	r.rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	if r.rng.IntN(3) == 0 {
		steps = append(steps, r.removeVictim)
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// endpointsFlag returns the flag that names the other nodes, in a random order.
func (r *operatorCommandRound) endpointsFlag(sickFirst bool) string {
	var urls []string
	if sickFirst {
		urls = append(urls, r.victim.url(""))
	}
	for _, i := range r.rng.Perm(len(r.nodes.All)) {
		if n := r.nodes.All[i]; n != r.victim {
			urls = append(urls, n.url(""))
		}
	}
	return "--endpoints=" + strings.Join(urls, ",")
}

// tryCommand runs a command that may fail.
func (r *operatorCommandRound) tryCommand(ctx context.Context, args ...string) {
	result := " succeeded"
	if r.nodes.runCLI(ctx, append(args, r.endpointsFlag(false))...) != nil {
		result = " failed"
	}
	r.results = append(r.results, strings.Join(args, " ")+result)
}

// retryCommand repeats a command until it succeeds, as an operator would during an election.
func (r *operatorCommandRound) retryCommand(ctx context.Context, command func() error) (err error) {
	for began := time.Now(); ; {
		if err = command(); err == nil || time.Since(began) > recoveryTimeout || sleepCtx(ctx, 200*time.Millisecond) != nil {
			return err
		}
	}
}

// awaitWrite waits until a write that begins now is acknowledged.
func (r *operatorCommandRound) awaitWrite(ctx context.Context, after string) error {
	from := r.history.now()
	ctx, cancel := context.WithTimeout(ctx, writeAfterCommandTimeout)
	defer cancel()
	if poll(ctx, func() (bool, error) { return r.history.firstAckAfter(from) > 0, nil }) != nil {
		return fmt.Errorf("no write was acknowledged for %v after %s (%s)",
			writeAfterCommandTimeout, after, strings.Join(r.results, ", "))
	}
	return nil
}

func (r *operatorCommandRound) moveLeader(ctx context.Context) error {
	for range 1 + r.rng.IntN(3) {
		r.tryCommand(ctx, "leader", "move", r.victim.ID)
	}
	if r.rng.IntN(2) == 0 {
		r.tryCommand(ctx, "leader", "move")
	}
	return r.awaitWrite(ctx, "leader move")
}

// drainAndUndo drains the unhealthy node, or any other, and takes that back.
func (r *operatorCommandRound) drainAndUndo(ctx context.Context) error {
	n := r.victim
	if r.rng.IntN(2) == 0 {
		n = r.nodes.All[r.rng.IntN(len(r.nodes.All))]
	}
	r.tryCommand(ctx, "node", "drain", n.ID)
	return errors.Join(r.awaitWrite(ctx, "node drain"), r.retryCommand(ctx, func() error {
		return r.nodes.runCLI(ctx, "node", "drain", n.ID, "--undo", r.endpointsFlag(false))
	}))
}

// saveAndVerifyBackup asks the unhealthy node first. The command must get a whole backup all the same.
func (r *operatorCommandRound) saveAndVerifyBackup(ctx context.Context) error {
	file := filepath.Join(r.dir, "backup.onced")
	defer os.Remove(file)
	if err := r.retryCommand(ctx, func() error {
		return r.nodes.runCLI(ctx, "backup", "save", file, "--timeout=1s", r.endpointsFlag(true))
	}); err != nil {
		return err
	}
	r.results = append(r.results, "backup saved")
	return errors.Join(r.nodes.runCLI(ctx, "backup", "verify", file), r.awaitWrite(ctx, "backup save"))
}

func (r *operatorCommandRound) removeVictim(ctx context.Context) error {
	err := r.retryCommand(ctx, func() error {
		err := r.nodes.runCLI(ctx, "node", "remove", r.victim.ID, r.endpointsFlag(false))
		if err != nil && strings.Contains(err.Error(), "there is no") {
			return nil // an earlier try was applied
		}
		return err
	})
	if err != nil {
		return err
	}
	r.removed, r.results = true, append(r.results, "removed")
	return r.awaitWrite(ctx, "node remove")
}

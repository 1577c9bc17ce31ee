package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"
)

// Faults of wall clocks. Builds with the tag chaos read their clock from a file.
var clockFaults = []*Fault{
	{
		Name: "clockahead", About: "one node's wall clock a day ahead, and back",
		Needs: needsMovableClock, Inject: clockShiftFault(86400),
	},
	{
		Name: "clockbehind", About: "one node's wall clock a day behind, and back",
		Needs: needsMovableClock, Inject: clockShiftFault(-86400),
	},
	{
		Name: "clockrestart", About: "one node killed, started with its wall clock a day off, and put right",
		Needs: needsMovableClock, Inject: restartWithWrongClock,
	},
	{
		Name: "clockboot", About: "all machines rebooted with most clocks 30 days ahead, and put right",
		Needs: needsMovableClock, StopsWrites: true, Inject: rebootWithWrongClocks(1),
	},
	{
		Name: "clockboot-all", About: "all machines rebooted with all clocks 30 days ahead, and put right",
		Needs: needsMovableClock, StopsWrites: true, Inject: rebootWithWrongClocks(0),
	},
}

func (n *Node) setClockOffset(seconds int64) error {
	return os.WriteFile(n.Clock, []byte(strconv.FormatInt(seconds, 10)), 0o600)
}

// clockOffsetOf returns how far the clock of n is ahead, as another node sees it.
func (env *faultEnv) clockOffsetOf(ctx context.Context, n *Node) int64 {
	for _, other := range env.nodes.All {
		if other == n || !other.running() {
			continue
		}
		s, err := env.nodes.status(ctx, other)
		if err != nil {
			continue
		}
		for _, x := range s.Nodes {
			if x.ID == n.ID && x.ClockOffsetMs != 0 {
				return x.ClockOffsetMs
			}
		}
	}
	return 0
}

func (env *faultEnv) newActiveClockFault(
	ctx context.Context, n *Node, leads bool, seconds int64, rng *rand.Rand,
) *activeFault {
	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, 2*time.Second, 5*time.Second),
		heal: func(context.Context) (string, error) {
			seen := env.clockOffsetOf(ctx, n)
			if err := n.setClockOffset(0); err != nil {
				return "", err
			}
			if off := time.Duration(seen) * time.Millisecond; off.Abs() < time.Duration(seconds).Abs()*time.Second/2 {
				return "", nil
			}
			return fmt.Sprintf("the others saw its clock %d ms off", seen), nil
		},
	}
}

func clockShiftFault(seconds int64) func(context.Context, *faultEnv, *rand.Rand) (*activeFault, error) {
	return func(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
		n, leads := env.pickVictim(ctx, rng)
		if err := n.setClockOffset(seconds); err != nil {
			return nil, err
		}
		return env.newActiveClockFault(ctx, n, leads, seconds, rng), nil
	}
}

func restartWithWrongClock(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	effectiveAt := env.history.now()
	n.kill()
	seconds := []int64{86400, -86400}[rng.IntN(2)]
	if err := n.setClockOffset(seconds); err != nil {
		return nil, err
	}
	if err := env.nodes.start(n); err != nil {
		return nil, err
	}
	if err := env.nodes.awaitReady(ctx, recoveryTimeout, n); err != nil {
		return nil, err
	}
	fault := env.newActiveClockFault(ctx, n, leads, seconds, rng)
	fault.effectiveAt = effectiveAt
	return fault, nil
}

// rebootWithWrongClocks leaves so many clocks right.
func rebootWithWrongClocks(right int) func(context.Context, *faultEnv, *rand.Rand) (*activeFault, error) {
	return func(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
		const ahead = 30 * 86400
		fault, err := killAllNodes(ctx, env, rng)
		if err != nil {
			return nil, err
		}
		for place, i := range rng.Perm(len(env.nodes.All)) {
			n := env.nodes.All[i]
			if place >= right {
				err = errors.Join(err, n.setClockOffset(ahead))
			}
			n.bootedAt = time.Now()
		}
		if _, startErr := fault.heal(ctx); err != nil || startErr != nil {
			return nil, errors.Join(err, startErr)
		}

		fault.duration = randomDuration(rng, 2*time.Second, 4*time.Second) // long enough for a sweep
		fault.heal = func(ctx context.Context) (proof string, err error) {
			proof, fault.violation, err = env.awaitClockWaitOrJump(ctx)
			for _, n := range env.nodes.All {
				err = errors.Join(err, n.setClockOffset(0))
			}
			return proof, err
		}
		return fault, nil
	}
}

// awaitClockWaitOrJump returns what the nodes make of their wrong clocks, once they have a leader.
func (env *faultEnv) awaitClockWaitOrJump(ctx context.Context) (proof, violation string, err error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	n := env.nodes.All[0]
	err = poll(ctx, func() (bool, error) {
		if _, notReady := env.nodes.httpGet(ctx, n, "/readyz"); notReady == nil {
			proof, violation = "the cluster served", "the cluster served with clocks that had just booted 30 days ahead"
		} else if strings.Contains(notReady.Error(), "more for NTP") {
			proof = "the cluster waited for NTP"
		}
		return proof != "", nil
	})
	return proof, violation, err
}

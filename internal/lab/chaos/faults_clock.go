package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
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

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// A run with the fault far has two near nodes and a far one, for its whole length.

const (
	farRoundTrip  = 300 * time.Millisecond
	farMultiplier = "6" // what the manual recommends for that round trip

	steadyOrdersPerSecond = 250
	steadyClients         = 64

	farWaitAfterReset = 30 * time.Second
	farLongestPause   = 10 * farRoundTrip
	// farEntriesPerRoundTrip is what raft alone would send. A lighter load shows nothing.
	farEntriesPerRoundTrip = 64
)

var farNodeFaults = []*Fault{{
	Name: "far", About: "the links of a node 300 ms away reset under steady load; 30 s later the near follower is killed",
	Needs: needsFarNode, Inject: resetFarLinksThenKillNearFollower,
}}

// placeThirdNodeFarAway must be called before the network is made.
func (r *runner) placeThirdNodeFarAway(all []*Node) error {
	if r.Nodes != 3 {
		return fmt.Errorf("the fault far needs three nodes, not %d", r.Nodes)
	}
	all[2].distance = farRoundTrip / 2
	for _, n := range all {
		n.defaultTimeouts, n.flags = true, append(n.flags, "--raft-multiplier", farMultiplier)
	}
	return nil
}

// timeToCountReplaysFromAfar returns for how long the log still grows after a far node has replayed so many keys.
// The node adds their counts to the log, for 200 keys in each round trip.
func (c Config) timeToCountReplaysFromAfar(keys int) time.Duration {
	if !anyFaultNeeds(c.Faults, needsFarNode) {
		return 0
	}
	return time.Duration(keys/200) * farRoundTrip
}

// placeOrdersAtSteadyRate places orders through one node until ctx ends. The other clients soon all wait for the far node.
func (lg *loadGenerator) placeOrdersAtSteadyRate(ctx context.Context, n *Node, firstClient int) {
	due := time.NewTicker(time.Second / steadyOrdersPerSecond)
	defer due.Stop()
	var all sync.WaitGroup
	for client := firstClient; client < firstClient+steadyClients; client++ {
		all.Go(func() {
			rng := rand.New(rand.NewPCG(lg.seed, uint64(client)+1))
			for {
				select {
				case <-due.C:
					lg.placeOneOrderThroughNode(ctx, n, client, rng)
				case <-ctx.Done():
					return
				}
			}
		})
	}
	all.Wait()
}

func resetFarLinksThenKillNearFollower(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	network, ok := env.network.(*proxyNetwork)
	if !ok {
		return nil, errUnsupported
	}
	leader, near, far := env.nodes.All[0], env.nodes.All[1], env.nodes.All[2]
	if err := env.nodes.moveLeader(ctx, leader); err != nil {
		return nil, err
	}

	before, errBefore := env.nodes.status(ctx, leader)
	began, resets := time.Now(), network.ResetConnections(env.nodeIndex(far))
	waited := sleepCtx(ctx, farWaitAfterReset)
	loaded := time.Since(began)
	after, errAfter := env.nodes.status(ctx, leader)
	if err := errors.Join(errBefore, waited, errAfter); err != nil {
		return nil, err
	}
	entries := float64(after.Nodes[0].AppliedIndex-before.Nodes[0].AppliedIndex) * farRoundTrip.Seconds() / loaded.Seconds()
	if resets == 0 || entries <= farEntriesPerRoundTrip {
		return nil, fmt.Errorf("%d connections were reset, and %s made %.0f log entries in a round trip; want some, and over %d. Is the machine busy?",
			resets, leader.ID, entries, farEntriesPerRoundTrip)
	}

	fault := env.killNode(near, false, rng)
	fault.duration = 2 * farLongestPause
	restart := fault.heal
	fault.heal = func(ctx context.Context) (string, error) {
		pause := env.history.longestTimeWithoutAck(fault.effectiveAt, env.history.now()).Round(time.Millisecond)
		if pause > farLongestPause {
			fault.violation = fmt.Sprintf("writes paused for %v, and may for %v: %s has not kept up", pause, farLongestPause, far.ID)
		}
		proof, err := restart(ctx)
		return fmt.Sprintf("%d connections of %s reset, then %.0f entries a round trip; %s; writes paused for %v",
			resets, far.ID, entries, proof, pause), err
	}
	return fault, nil
}

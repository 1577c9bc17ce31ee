package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"
)

// Faults of the links between nodes. The first two work with both networks.
var linkFaults = []*Fault{
	{
		Name: "isolate", About: "one node cut from the others, both ways; clients still reach it",
		Inject: isolateNode,
	},
	{
		Name: "oneway", About: "nothing gets from one node to another; the other way works",
		Inject: cutLinkOneWay,
	},
	{Name: "split", About: "every node cut from every other", StopsWrites: true, Inject: isolateAllNodes},
	{Name: "flap", About: "one node cut and healed every few hundred milliseconds", Inject: flapIsolation},
	{
		Name: "delay", About: "40 to 150 ms more on every link, each way",
		Needs: needsProxies, Inject: delayAllLinks,
	},
	{
		Name: "reset", About: "all connections of one node reset, ten times",
		Needs: needsProxies, Inject: resetNodeConnections,
	},
}

// describeTrafficBlockedSince returns the proof of a link fault: how much the network has blocked
// since its count was before.
func (env *faultEnv) describeTrafficBlockedSince(before int64) (string, error) {
	now, unit, err := env.network.BlockedCount()
	if err != nil || now == before {
		return "", err
	}
	return fmt.Sprintf("%d %s", now-before, unit), nil
}

// startLinkFault makes a disturbance of the network, which Heal ends.
func (env *faultEnv) startLinkFault(
	target string, leader bool, hold time.Duration, disturb func() error,
) (*activeFault, error) {
	before, _, err := env.network.BlockedCount()
	if err != nil {
		return nil, err
	}
	if err := disturb(); err != nil {
		return nil, err
	}
	return &activeFault{
		target: target, hitLeader: leader, duration: hold,
		heal: func(ctx context.Context) (string, error) {
			proof, err := env.describeTrafficBlockedSince(before)
			// Two followers seldom speak to each other.
			for tries := 0; proof == "" && err == nil && tries < 10 && sleepCtx(ctx, 300*time.Millisecond) == nil; tries++ {
				proof, err = env.describeTrafficBlockedSince(before)
			}
			if healed := env.network.Heal(); healed != nil {
				return proof, healed
			}
			return proof, err
		},
	}, nil
}

func isolateNode(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	return env.startLinkFault(n.ID, leads, randomDuration(rng, time.Second, 4*time.Second), func() error {
		return cutAllLinksOf(env.network, len(env.nodes.All), env.nodeIndex(n))
	})
}

func cutLinkOneWay(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	from := env.nodeIndex(n)
	to := (from + 1 + rng.IntN(len(env.nodes.All)-1)) % len(env.nodes.All)
	return env.startLinkFault(n.ID+"->"+env.nodes.All[to].ID, leads,
		randomDuration(rng, time.Second, 4*time.Second), func() error {
			return env.network.Cut(from, to)
		})
}

func isolateAllNodes(_ context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	return env.startLinkFault("all", true, randomDuration(rng, time.Second, 3*time.Second), func() error {
		for i := range env.nodes.All {
			if err := cutAllLinksOf(env.network, len(env.nodes.All), i); err != nil {
				return err
			}
		}
		return nil
	})
}

func flapIsolation(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	place, before := env.nodeIndex(n), int64(0)
	work, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan error)
	var err error
	if before, _, err = env.network.BlockedCount(); err != nil {
		cancel()
		return nil, err
	}

	up, down := randomDuration(rng, 50*time.Millisecond, 300*time.Millisecond),
		randomDuration(rng, 100*time.Millisecond, 500*time.Millisecond)
	go func() {
		for work.Err() == nil {
			if err := cutAllLinksOf(env.network, len(env.nodes.All), place); err != nil {
				done <- err
				return
			}
			_ = sleepCtx(work, down)
			if err := env.network.Heal(); err != nil {
				done <- err
				return
			}
			_ = sleepCtx(work, up)
		}
		done <- nil
	}()

	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, 2*time.Second, 4*time.Second),
		heal: func(context.Context) (string, error) {
			cancel()
			if err := <-done; err != nil {
				return "", err
			}
			return env.describeTrafficBlockedSince(before)
		},
	}, nil
}

func delayAllLinks(_ context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	p, ok := env.network.(*proxyNetwork)
	if !ok {
		return nil, errUnsupported
	}
	d := randomDuration(rng, 40*time.Millisecond, 150*time.Millisecond)
	return env.startLinkFault("all", true, randomDuration(rng, 2*time.Second, 4*time.Second), func() error {
		p.SetDelay(d)
		return nil
	})
}

func resetNodeConnections(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	p, ok := env.network.(*proxyNetwork)
	if !ok {
		return nil, errUnsupported
	}
	n, leads := env.pickVictim(ctx, rng)
	total := 0
	for range 10 {
		total += p.ResetConnections(env.nodeIndex(n))
		if err := sleepCtx(ctx, randomDuration(rng, 20*time.Millisecond, 150*time.Millisecond)); err != nil {
			return nil, err
		}
	}
	return &activeFault{
		target: n.ID, hitLeader: leads,
		heal: func(context.Context) (string, error) {
			if total == 0 {
				return "", nil
			}
			return fmt.Sprintf("%d connections reset", total), nil
		},
	}, nil
}

// recoveryTimeout is how long nodes may take to be ready after a fault.
const recoveryTimeout = 30 * time.Second

// The faults that need nodes in network namespaces.
var networkFaults = []*Fault{
	{
		Name: "loss", About: "20 to 50 % of all packets between nodes dropped",
		Root: true, Needs: needsNetns, Inject: injectPacketLoss,
	},
	{
		Name: "linkdown", About: "one node's network interface down, clients' way too",
		Root: true, Needs: needsNetns, Inject: takeInterfaceDown,
	},
	{
		Name: "linkflap", About: "one node's network interface down and up ten times",
		Root: true, Needs: needsNetns, Inject: flapInterface,
	},
}

func injectPacketLoss(_ context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	nn, ok := env.network.(*netnsNetwork)
	if !ok {
		return nil, errUnsupported
	}
	percent := 20 + rng.IntN(31)
	fault, err := env.startLinkFault("all", true, randomDuration(rng, 3*time.Second, 5*time.Second),
		func() error { return nn.SetPacketLoss(percent) })
	if err != nil {
		return nil, err
	}
	heal := fault.heal
	fault.heal = func(ctx context.Context) (string, error) {
		proof, err := heal(ctx)
		if proof != "" {
			proof += fmt.Sprintf(" of %d %%", percent)
		}
		return proof, err
	}
	return fault, nil
}

// unreachable reports whether a node does not answer clients now.
func (env *faultEnv) unreachable(n *Node) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	_, err := env.nodes.httpGet(ctx, n, "/healthz")
	return err != nil
}

func takeInterfaceDown(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	nn, ok := env.network.(*netnsNetwork)
	if !ok {
		return nil, errUnsupported
	}
	n, leads := env.pickVictim(ctx, rng)
	if err := nn.SetLinkState(env.nodeIndex(n), "down"); err != nil {
		return nil, err
	}
	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, time.Second, 4*time.Second),
		heal: func(context.Context) (string, error) {
			proof := ""
			if env.unreachable(n) {
				proof = "a client got no answer from it"
			}
			return proof, nn.SetLinkState(env.nodeIndex(n), "up")
		},
	}, nil
}

func flapInterface(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	nn, ok := env.network.(*netnsNetwork)
	if !ok {
		return nil, errUnsupported
	}
	n, leads := env.pickVictim(ctx, rng)
	for range 10 {
		for _, state := range []string{"down", "up"} {
			if err := nn.SetLinkState(env.nodeIndex(n), state); err != nil {
				return nil, err
			}
			_ = sleepCtx(ctx, randomDuration(rng, 50*time.Millisecond, 300*time.Millisecond))
		}
	}
	return &activeFault{
		target: n.ID, hitLeader: leads,
		heal: func(context.Context) (string, error) { return "10 times down and up", nil },
	}, nil
}

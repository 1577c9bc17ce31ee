package chaos

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"math/rand/v2"

	"github.com/onced/onced/idem"
)

// upgradeSteps returns the steps of a rolling upgrade from a release. The faultScheduler puts one of
// its faults between each two.
func upgradeSteps(nodes []*Node) (steps []*Fault) {
	for _, n := range nodes {
		steps = append(steps, &Fault{Name: "upgrade", Inject: func(ctx context.Context, env *faultEnv, _ *rand.Rand) (*activeFault, error) {
			return env.stopNodeForUpgrade(ctx, n)
		}})
	}
	return append(steps, &Fault{Name: "finish", Inject: runUpgradeFinish})
}

func (env *faultEnv) stopNodeForUpgrade(ctx context.Context, n *Node) (*activeFault, error) {
	if err := env.nodes.awaitSafeToStop(ctx, n); err != nil {
		return nil, err
	}
	fault := &activeFault{target: n.ID, hitLeader: env.nodes.leads(ctx, n), effectiveAt: env.history.now()}
	fault.heal = func(context.Context) (string, error) { return "it runs this version", env.nodes.start(n) }
	n.releaseBinary = ""
	return fault, n.stop(ctx)
}

func runUpgradeFinish(ctx context.Context, env *faultEnv, _ *rand.Rand) (*activeFault, error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	var before idem.Upgrade
	if err := env.nodes.retryUpgradeCommand(ctx, "status", &before); err != nil {
		return nil, err
	}
	var after idem.Upgrade
	if err := env.nodes.retryUpgradeCommand(ctx, "finish", &after); err != nil {
		return nil, err
	}
	// A release that has the same feature level leaves nothing to finish.
	return &activeFault{
		target: "all",
		heal:   noOpHeal(fmt.Sprintf("the feature level was %d, and is %d", before.Active, after.Active)),
	}, nil
}

// retryUpgradeCommand repeats a command of onced upgrade until it succeeds: the leader may not know
// the version of every node yet.
func (ns *Nodes) retryUpgradeCommand(ctx context.Context, command string, result *idem.Upgrade) error {
	for {
		out, err := ns.cliOutput(ctx, "upgrade", command, "-o", "json")
		if err == nil {
			return json.Unmarshal(out, result)
		}
		if sleepCtx(ctx, statusPollInterval) != nil {
			return err
		}
	}
}

package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
)

// upgradeSteps returns the steps of a rolling upgrade from a release. The nemesis puts one of
// its faults between each two.
func upgradeSteps(nodes []*Node) (steps []*Fault) {
	for _, n := range nodes {
		steps = append(steps, &Fault{Name: "upgrade", Inject: func(ctx context.Context, r *rig, _ *rand.Rand) (*injured, error) {
			return r.upgrade(ctx, n)
		}})
	}
	return append(steps, &Fault{Name: "finish", Inject: finishUpgrade})
}

func (r *rig) upgrade(ctx context.Context, n *Node) (*injured, error) {
	if err := r.nodes.awaitMaintenance(ctx, n); err != nil {
		return nil, err
	}
	hurt := &injured{target: n.ID, leader: r.nodes.leads(ctx, n), struck: r.history.now()}
	hurt.heal = func(context.Context) (string, error) { return "it runs this version", r.nodes.start(n) }
	n.release = ""
	return hurt, n.stop(ctx)
}

func finishUpgrade(ctx context.Context, r *rig, _ *rand.Rand) (*injured, error) {
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	var before idem.Upgrade
	if err := r.nodes.upgradeCommand(ctx, "status", &before); err != nil {
		return nil, err
	}
	var after idem.Upgrade
	if err := r.nodes.upgradeCommand(ctx, "finish", &after); err != nil {
		return nil, err
	}
	// A release that has the same feature level leaves nothing to finish.
	return &injured{
		target: "all",
		heal:   provedBy(fmt.Sprintf("the feature level was %d, and is %d", before.Active, after.Active)),
	}, nil
}

// upgradeCommand repeats a command of onced upgrade until it succeeds: the leader may not know
// the version of every node yet.
func (c *Nodes) upgradeCommand(ctx context.Context, command string, result *idem.Upgrade) error {
	for {
		out, err := c.outputOf(ctx, "upgrade", command, "-o", "json")
		if err == nil {
			return json.Unmarshal(out, result)
		}
		if pause(ctx, statusRest) != nil {
			return err
		}
	}
}

package main

import (
	"context"
	"fmt"
	"regexp"

	"github.com/onced/onced/internal/lab/docblock"
)

// contender is one way to guard keys, with the results of its runs.
type contender struct {
	name      string
	newSystem func(*rig) system
	accept    func(judgement) bool
	runs      []runResult
}

// isAcceptableForLock accepts what a lock cannot prevent. Anything else would be a fault of our
// lockGuard, and must not be published as one of Valkey or etcd.
func isAcceptableForLock(j judgement) bool {
	return j.paid > 0 && len(j.found[lostEffect])+len(j.found[wrongResponse])+len(j.found[stuckKey]) == 0
}

// findContenders fails at once if a server is missing.
func findContenders(ctx context.Context) ([]*contender, error) {
	all := []*contender{{name: "onced", newSystem: newOnced, accept: judgement.passed}}
	for _, store := range []struct {
		name, server string
		newSystem    func(*rig, claimKind) system
	}{{"Valkey", valkeyServer, newRedis}, {"etcd", "etcd", newEtcd}} {
		said, err := new(program).output(ctx, store.server, "--version")
		if err != nil {
			return nil, fmt.Errorf("the comparison needs %s in PATH: %w", store.server, err)
		}
		for _, kind := range []claimKind{expiringLock, permanentClaim} {
			all = append(all, &contender{
				name:      fmt.Sprintf("%s %s, %s", store.name, regexp.MustCompile(`\d+\.\d+\.\d+`).Find(said), kind),
				newSystem: func(r *rig) system { return store.newSystem(r, kind) },
				accept:    isAcceptableForLock,
			})
		}
	}
	return all, nil
}

// compareSystems makes the same runs with each contender, and writes one table. They take turns,
// so that a busy spell of the machine does not hit one alone.
func compareSystems(ctx context.Context, o options) error {
	contenders, err := findContenders(ctx)
	if err != nil {
		return err
	}
	for range o.seeds {
		for _, c := range contenders {
			res, err := runAndReport(ctx, o, c.name, c.newSystem, c.accept)
			if err != nil {
				return err
			}
			c.runs = append(c.runs, res)
		}
		o.seed++
	}

	table := fmt.Sprintf("`%s` at commit %s. Runs of each system: %d, with %d faults in each.\n\n",
		o.command, o.commit, o.seeds, o.rounds*len(o.faults)) + comparisonTable(contenders)
	fmt.Print("\n", table)

	if o.document == "" {
		return nil
	}
	return docblock.Chaos.Write(o.document, "path-compare", table)
}

package main

import (
	"context"
	"fmt"
	"regexp"

	"github.com/onced/onced/internal/lab/docblock"
)

// isAcceptableForLock accepts what a lock cannot prevent. Anything else would be a fault of our
// lockGuard, and must not be published as one of Redis or etcd.
func isAcceptableForLock(j judgement) bool {
	return j.paid > 0 && len(j.found[lostEffect])+len(j.found[wrongResponse])+len(j.found[stuckKey]) == 0
}

// compareSystems makes the same run with each system, and writes one table.
func compareSystems(ctx context.Context, o options) error {
	rows := map[string]string{}
	for _, s := range []struct {
		name, server string
		newSystem    func(*rig) system
		accept       func(judgement) bool
	}{
		{"onced", "", newOnced, judgement.passed},
		{"Redis", "redis-server", newRedis, isAcceptableForLock},
		{"etcd", "etcd", newEtcd, isAcceptableForLock},
	} {
		if s.server != "" {
			said, err := new(program).output(ctx, s.server, "--version")
			if err != nil {
				return err
			}
			s.name += " " + string(regexp.MustCompile(`\d+\.\d+\.\d+`).Find(said))
		}

		res, err := runAndReport(ctx, o, s.name, s.newSystem, s.accept)
		if err != nil {
			return err
		}
		for path, receiver := range map[string]string{plainPath: "takes no id", redrivenPath: "honours ids"} {
			j := judgeOrders(res.orders, res.ledger, path)
			rows[path] += fmt.Sprintf("| %s | %s | %d | %d | %d | %d | %d | %.1f s |\n",
				receiver, s.name, j.orders, len(j.found[doubleRun]), j.lostResponses, j.omitted, j.listed, res.outage.Seconds())
		}
	}

	table := fmt.Sprintf("`%s` at commit %s, with %d faults for each system:\n\n", o.command, o.commit, o.rounds*len(o.faults)) +
		"| the receiver | keys in | operations | double runs | lost answers | " +
		"replayed without body | keys for an operator | longest outage |\n" +
		"|---|---|--:|--:|--:|--:|--:|--:|\n" + rows[plainPath] + rows[redrivenPath]
	fmt.Print("\n", table)

	if o.document == "" {
		return nil
	}
	return docblock.Chaos.Write(o.document, "path-compare", table)
}
